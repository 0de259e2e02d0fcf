/** Readiness, the progress deadline and restarts in the plan of a set. */

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Observed, plan } from '../../../../controllers/unit-set/plan.ts'
import { INSTANCE_OF, PROBE_CHANGED_ANNOTATION } from '../../../../crds/keys/workloads.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { type Restart, withRestartStamp } from '../../../../lib/domain/workloads/unit-restart-request.ts'
import { unit } from '../../../support/objects/objects.ts'

const test = suite('availability in a unit set')
const at = (seconds: number): string => new Date(seconds * 1_000).toISOString()
const SPEC = { content: 'new', readinessProbe: { exec: { command: ['true'] } }, failover: 'none' } satisfies Partial<
  Unit['spec']
>
const STAMP = at(50)

interface InstanceState {
  readonly spec?: Partial<Unit['spec']>
  readonly unreadySince?: number
  readonly stamp?: string
  readonly generation?: number
  readonly annotations?: Record<string, string>
}

function instance({ spec, unreadySince, stamp, generation = 1, annotations }: InstanceState, index: number): Unit {
  const machineName = spec?.machineName ?? `m${index + 1}`
  const common = { reason: 'Running', message: '', observedGeneration: 1, lastTransitionTime: at(unreadySince ?? 0) }
  const active = { ...common, type: 'Active', status: 'True' } as const
  const ready = { ...common, type: 'Ready', status: unreadySince === undefined ? 'True' : 'False' } as const
  const conditions = machineName ? [active, ready] : [{ ...common, type: 'Scheduled', status: 'False' } as const]
  const child = unit(`web@${index + 1}.service`, {
    metadata: { generation, annotations: { ...annotations, [INSTANCE_OF]: 'web@.service' } },
    spec: { ...SPEC, machineName, ...spec },
    status: { machineName, conditions },
  })
  return { ...child, spec: withRestartStamp(child.spec, stamp) }
}

type Context = Partial<Observed> & { readonly status?: Unit['status'] }

/** The updated instances, the reason of Progressing, and the phase of the restart. */
function summarize(instances: readonly InstanceState[], { status, ...observed }: Context): string {
  const parent = unit('web@.service', {
    metadata: { generation: 1 },
    spec: { ...SPEC, replicas: 3 },
    status: { observedGeneration: 1, desiredReplicas: 3, ...status },
  })
  const defaults = {
    machines: [],
    now: new Date(at(200)),
    isReachable: () => true,
    isNameTaken: () => false,
    healthyForMs: () => 5_000,
  }
  const words = plan({ ...defaults, parent, children: instances.map(instance), ...observed }).flatMap((action) => {
    if (action.do === 'report') return [action.report.condition?.reason, action.report.restart?.phase]
    return action.do === 'update' ? action.child.metadata.name.replace('.service', '') : action.do
  })
  return words.join(' ').trim()
}

const NEW = {}
const OLD = { spec: { content: 'old' } }
const UNREADY = { unreadySince: 100 }
const OLD_PORTS: InstanceState = { spec: { ports: [{ port: 80, protocol: 'TCP' }] } }
const RESTARTED = { stamp: STAMP }
const ROLLING = { status: { rollout: { lastProgressTime: at(100), steps: 1, isUpdate: true } } }
const OVERDUE = { ...ROLLING, now: new Date(at(700)) }
const restart = (phase: Restart['phase'], context: Context = {}): Context => ({
  ...context,
  status: { ...context.status, restart: { requestedAt: STAMP, phase, restartedReplicas: 0, message: '' } },
})

// biome-ignore format: one row per case
const ROWS: readonly (readonly [string, readonly InstanceState[], Context, string])[] = [
  ['an unready instance holds the rollout', [UNREADY, OLD, OLD], ROLLING, 'RollingOut'],
  ['an unready outdated instance is updated first', [OLD, { ...OLD, ...UNREADY }, OLD], {}, 'web@2 RollingOut'],
  ['a failed probe does not spread an unproven version', [UNREADY, { ...OLD, unreadySince: 150 }, OLD], ROLLING, 'RollingOut'],
  ['an instance that was already down gets an unproven version', [UNREADY, { ...OLD, unreadySince: 10 }, OLD], ROLLING, 'web@2 RollingOut'],
  ['an instance with an unreported change uses the budget', [OLD, { ...OLD, generation: 2 }, OLD], {}, 'RollingOut'],
  ['an instance that an update made unschedulable goes first', [OLD, OLD, { spec: { machineName: '', placement: { machineOf: ['x.service'] } } }], {}, 'web@3 RollingOut'],
  ['ports are rolled out', [OLD_PORTS, OLD_PORTS, OLD_PORTS], {}, 'web@1 RollingOut'],
  ['a changed probe gets the time to fail', [{ annotations: { [PROBE_CHANGED_ANNOTATION]: 'true' } }, OLD, OLD], {}, 'RollingOut'],
  ['the last instance must stay available too', [NEW, NEW, NEW], { ...ROLLING, healthyForMs: () => 0 }, 'RollingOut'],
  ['a rollout without progress exceeds its deadline', [UNREADY, OLD, OLD], OVERDUE, 'ProgressDeadlineExceeded'],
  ['an instance that is ready late continues the rollout', [NEW, OLD, OLD], OVERDUE, 'web@2 RollingOut'],
  ['a new generation gets a new deadline', [UNREADY, OLD, OLD], { ...OVERDUE, status: { ...ROLLING.status, observedGeneration: 0 } }, 'RollingOut'],
  ['a finished rollout has no deadline', [UNREADY, NEW, NEW], { now: OVERDUE.now }, 'RollingOut'],
  ['a restart proceeds like a rollout', [RESTARTED, NEW, NEW], restart('Running'), 'web@2 RollingOut Running'],
  ['a restart stalls at the deadline', [{ ...RESTARTED, ...UNREADY }, NEW, NEW], restart('Running', OVERDUE), 'ProgressDeadlineExceeded Stalled'],
  ['a restart stalls on an unreachable machine', [NEW, RESTARTED, RESTARTED], restart('Running', { isReachable: (name) => name !== 'm1' }), 'RollingOut Stalled'],
  ['a restart completes without an unschedulable instance', [RESTARTED, RESTARTED, { ...RESTARTED, spec: { machineName: '' } }], restart('Running'), 'RollingOut Complete'],
  ['a canceled restart changes no instance', [RESTARTED, NEW, NEW], restart('Canceled'), 'Complete Canceled'],
]

for (const [title, instances, context, expected] of ROWS)
  test(title, () => assert.is(summarize(instances, context), expected))

test('an instance on an isolated machine goes first, and is no substitute for the others', () => {
  const isolated = { status: { conditions: [{ type: 'NetworkUnavailable', status: 'True' }] } } as Machine
  const routing = { findMachine: (name: string) => (name === 'm2' ? isolated : undefined), listServices: () => [] }
  const buildContext = (maxUnavailable: number): Context => ({
    routing,
    parent: unit('web@.service', { spec: { ...SPEC, ...OLD_PORTS.spec, replicas: 3, maxUnavailable } }),
  })
  const outdated: InstanceState = { spec: { ...OLD_PORTS.spec, content: 'old' } }
  assert.is(summarize([outdated, outdated, outdated], buildContext(1)), 'web@2 RollingOut')
  assert.is(summarize([outdated, OLD_PORTS, outdated], buildContext(1)), 'Blocked')
  assert.is(summarize([outdated, OLD_PORTS, outdated], buildContext(2)), 'web@1 RollingOut')
})

test.run()
