import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Action, type Observed, plan } from '../../../../controllers/machine-lifecycle/plan.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { machine, unit } from '../../../support/objects/objects.ts'

const test = suite('machine lifecycle plan')

const held = (name: string, machineName: string, spec: Partial<Unit['spec']> = {}) =>
  unit(name, { spec: { machineName, ...spec }, status: { machineName } })
/** A unit held by m1, which has reported whether it is active. */
const unitWithStatus = (name: string, status: 'True' | 'False' | 'Unknown', spec: Partial<Unit['spec']>) => {
  const active = { type: 'Active', status, reason: 'Running', message: '', lastTransitionTime: '2026-01-01T00:00:00Z' }
  return unit(name, { spec: { machineName: 'm1', ...spec }, status: { machineName: 'm1', conditions: [active] } })
}
const SINGLE = { failover: 'exclusive' as const }
const KEPT = { finalizers: ['flotilla.dev/stopped'] }
const OWNER = { apiVersion: 'flotilla.dev/v1', kind: 'Unit', name: 'g.service', uid: 'u', controller: true }
const single = (name: string, machineName: string, status: Unit['status'] = { fencingToken: '5' }) =>
  unit(name, { spec: { machineName, ...SINGLE }, status: { machineName, ...status }, metadata: KEPT })
const deleted = (name: string, machineName?: string) =>
  unit(name, {
    spec: SINGLE,
    metadata: { ...KEPT, deletionTimestamp: '2026-01-01T00:00:00Z' },
    status: machineName === undefined ? {} : { machineName, fencingToken: '5' },
  })
const marked = (name: string) => machine(name, { ready: 'Unknown', reason: 'LeaseExpired' })
const brief = (action: Action): string =>
  action.do === 'mark' || action.do === 'report'
    ? `${action.do} ${action.machine.metadata.name}`
    : `${action.do} ${action.unit.metadata.name} from ${action.machine}`

interface Row {
  readonly title: string
  readonly machines?: Observed['machines']
  readonly units?: Observed['units']
  readonly stale?: readonly string[]
  readonly trusted?: boolean
  readonly expect: readonly string[]
}

const rows: readonly Row[] = [
  { title: 'no action is taken while all machines renew their leases', units: [held('a.service', 'm1')], expect: [] },
  {
    title: 'the units of a lost machine move only after it shows Ready=Unknown',
    stale: ['m1'],
    units: [held('a.service', 'm1')],
    expect: ['mark m1'],
  },
  {
    title: 'units of a lost machine are released, those of others stay',
    machines: [marked('m1'), machine('m2')],
    stale: ['m1'],
    units: [held('b.service', 'm1'), held('a.service', 'm1'), held('c.service', 'm2')],
    expect: ['release a.service from m1', 'release b.service from m1'],
  },
  {
    title: 'when no machine renews, machines are marked but no unit moves',
    machines: [marked('m1'), machine('m2')],
    stale: ['m1', 'm2'],
    trusted: false,
    units: [held('a.service', 'm1'), held('b.service', 'm2')],
    expect: ['mark m2'],
  },
  {
    title: 'a machine that renews again keeps its units before its agent reports Ready',
    machines: [marked('m1'), machine('m2')],
    units: [held('a.service', 'm1')],
    expect: [],
  },
  {
    title: 'unmovable and unfenced exclusive units stay, with an Event when the machine is marked',
    stale: ['m1'],
    units: [single('a.service', 'm1', {}), held('b.service', 'm1', { failover: 'none' }), single('c.service', 'm1')],
    expect: ['mark m1', 'keep a.service from m1', 'keep b.service from m1'],
  },
  {
    title: 'unmovable and unfenced units still stay when fenced units move',
    machines: [marked('m1'), machine('m2')],
    stale: ['m1'],
    units: [single('a.service', 'm1', {}), held('b.service', 'm1', { failover: 'none' }), single('c.service', 'm1')],
    expect: ['release c.service from m1'],
  },
  {
    title: 'an exclusive unit that was never claimed leaves a lost machine',
    machines: [marked('m1'), machine('m2')],
    stale: ['m1'],
    units: [unit('a.service', { spec: { machineName: 'm1', failover: 'exclusive' }, metadata: KEPT })],
    expect: ['release a.service from m1'],
  },
  {
    title: 'the state of a unit that stays on a lost machine becomes unknown',
    machines: [marked('m1'), machine('m2')],
    stale: ['m1'],
    units: [
      unitWithStatus('a.service', 'True', { failover: 'none' }),
      unitWithStatus('b.service', 'False', { failover: 'none' }),
    ],
    expect: ['doubt a.service from m1', 'doubt b.service from m1'],
  },
  {
    title: 'the unknown state is written once',
    machines: [marked('m1'), machine('m2')],
    stale: ['m1'],
    units: [unitWithStatus('a.service', 'Unknown', { failover: 'none' })],
    expect: [],
  },
  {
    title: 'no state becomes unknown when no machine renews, because the control plane is the one cut off',
    machines: [marked('m1')],
    stale: ['m1'],
    trusted: false,
    units: [unitWithStatus('a.service', 'True', { failover: 'none' })],
    expect: [],
  },
  {
    title:
      'units of a machine that was removed are released at once, only exclusive ones wait for its lease to run out',
    units: [held('a.service', 'gone'), held('b.service', 'gone', { failover: 'none' }), single('c.service', 'gone')],
    trusted: false,
    expect: ['release a.service from gone', 'release b.service from gone'],
  },
  {
    title: 'units of a removed machine move even if no machine renews',
    units: [single('c.service', 'gone')],
    stale: ['gone'],
    trusted: false,
    expect: ['release c.service from gone'],
  },
  {
    title: 'instances of a Global unit stay on their machine without an Event',
    stale: ['m1'],
    units: [
      unit('g.m1.service', {
        spec: { machineName: 'm1', failover: 'none', placement: { global: true } },
        status: { machineName: 'm1' },
        metadata: { ownerReferences: [OWNER] },
      }),
    ],
    expect: ['mark m1'],
  },
  {
    title: 'a manually bound exclusive unit gets its finalizer before it is claimed',
    units: [
      unit('a.service', { spec: { machineName: 'm1', failover: 'exclusive' } }),
      unit('b.service', { spec: SINGLE }),
    ],
    expect: ['guard a.service from m1'],
  },
  {
    title: 'a deleted exclusive unit is removed when no machine holds it',
    units: [deleted('a.service', 'm1'), deleted('b.service')],
    expect: ['unguard b.service from '],
  },
  {
    title: 'a deleted exclusive unit is released from a lost holder',
    machines: [marked('m1'), machine('m2')],
    stale: ['m1'],
    units: [deleted('a.service', 'm1')],
    expect: ['release a.service from m1'],
  },
  {
    title: 'a unit that is no longer exclusive keeps its finalizer until its holder confirms',
    units: [
      unit('a.service', { spec: { machineName: 'm1' }, metadata: KEPT, status: { machineName: 'm1' } }),
      unit('b.service', {
        spec: { machineName: 'm1' },
        metadata: KEPT,
        status: { machineName: 'm1', fencingToken: '5' },
      }),
    ],
    expect: ['unguard a.service from m1'],
  },
  {
    title: 'a lost holder is cleared from a unit that is bound elsewhere already',
    machines: [marked('m1'), machine('m2')],
    stale: ['m1'],
    units: [unit('a.service', { spec: { machineName: 'm2' }, status: { machineName: 'm1' } })],
    expect: ['release a.service from m1'],
  },
]

for (const { title, machines = [machine('m1'), machine('m2')], units = [], stale = [], trusted = true, expect } of rows)
  test(title, () => {
    const actions = plan({ machines, units, verdict: { expired: new Set(stale), isReliable: trusted } })
    assert.equal(actions.map(brief), expect)
    for (const { reason } of actions) assert.ok(reason)
  })

test.run()
