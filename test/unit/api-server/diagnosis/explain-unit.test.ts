import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { explainMachine } from '../../../../api-server/diagnosis/explain/machine.ts'
import { explainUnit } from '../../../../api-server/diagnosis/explain/unit.ts'
import type { Condition } from '../../../../crds/kind/metadata.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'

const test = suite('why')
const NOW = new Date('2026-01-01T00:01:00Z')

function condition(type: string, status: Condition['status'], reason: string, message = ''): Condition {
  return { type, status, reason, message, lastTransitionTime: '2026-01-01T00:00:00Z' }
}

function unit(spec: Partial<Unit['spec']> = {}, status: Unit['status'] = undefined, metadata = {}): Unit {
  return {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Unit',
    metadata: { name: 'web.service', creationTimestamp: '2026-01-01T00:00:00Z', ...metadata },
    spec: { desiredState: 'launched', content: '[Service]', failover: 'reschedule', ...spec },
    status,
  }
}

function machine(ready: Condition | undefined, spec: Machine['spec'] = {}): Machine {
  return {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Machine',
    metadata: { name: 'm1' },
    spec,
    status: { conditions: ready ? [ready] : [] },
  }
}

const READY = machine(condition('Ready', 'True', 'AgentReady', 'answers'))
const LOST = machine(condition('Ready', 'Unknown', 'LeaseExpired', 'stopped renewing its lease'))
const onM1 = (reason: string, status: Condition['status'] = 'False', message = 'words'): Unit =>
  unit({ machineName: 'm1' }, { machineName: 'm1', conditions: [condition('Active', status, reason, message)] })

const CASES: readonly (readonly [
  title: string,
  unit: Unit,
  machine: Machine | undefined,
  verdict: RegExp,
  next: RegExp,
])[] = [
  [
    'deleted',
    unit({}, undefined, { deletionTimestamp: 'T', finalizers: ['f/x'] }),
    undefined,
    /is being deleted since T/,
    /^$/,
  ],
  ['not wanted', unit({ desiredState: 'inactive' }), undefined, /it is set to inactive/, /desiredState to launched/],
  [
    'a template',
    unit({ desiredState: 'inactive', unitName: 'web@.service' }),
    undefined,
    /is a template/,
    /spec.replicas/,
  ],
  ['no scheduler', unit(), undefined, /not scheduled/, /flotilla-controllers/],
  [
    'no machine fits',
    unit(
      {},
      {
        conditions: [
          condition(
            'Scheduled',
            'False',
            'NoMachineFits',
            '0 of 1 machines are available: m1: not ready (LeaseExpired)',
          ),
        ],
      },
    ),
    undefined,
    /not scheduled/,
    /flotilla why machine\/m1/,
  ],
  ['its machine does not exist', unit({ machineName: 'm9' }), undefined, /m9 does not exist/, /flotilla get machines/],
  ['its machine is lost', unit({ machineName: 'm1' }), LOST, /m1 is not ready/, /why machine\/m1/],
  ['it is in progress', unit({ machineName: 'm1' }), READY, /moving to m1/, /watch unit\/web\.service/],
  ['failed', onM1('Failed'), READY, /^has failed on m1/, /flotilla journal web\.service -n 50/],
  ['refused', onM1('Refused'), READY, /refused by systemd/, /fix the reported error in spec\.content/],
  [
    'a required unit is on another machine',
    onM1('Refused', 'False', 'Unit db.service not found here: if the fleet has it, …'),
    READY,
    /refused/,
    /^put MachineOf=db\.service under \[X-Fleet\]/,
  ],
  [
    'its name is taken',
    onM1('Refused', 'False', 'the name web.service belongs to the older Unit old here'),
    READY,
    /refused/,
    /^delete one of the two: flotilla delete unit old, or flotilla delete unit web\.service/,
  ],
  ['skipped', onM1('Skipped'), READY, /^was skipped on m1/, /satisfy the condition on m1.*flotilla start web/],
  ['stopped', onM1('Stopped'), READY, /^is stopped on m1/, /^flotilla start web\.service$/],
  ['running', onM1('Running', 'True'), READY, /^runs on m1/, /^$/],
  ['an unknown reason from a newer agent', onM1('Meditating', 'True'), READY, / on m1/, /^$/],
]

for (const [title, subject, host, verdict, next] of CASES)
  test(`a unit: ${title}`, () => {
    const found = explainUnit({ unit: subject, machine: host, now: NOW })
    assert.match(found.verdict, verdict)
    assert.match(found.next.join('\n'), next)
  })

test('the explanation has one line for each machine that cannot run a unit', () => {
  const message = '0 of 2 machines are available: m1: not ready (X); m2: tainted gpu:NoSchedule'
  const subject = unit({}, { conditions: [condition('Scheduled', 'False', 'NoMachineFits', message)] })
  const { because } = explainUnit({ unit: subject, machine: undefined, now: NOW })
  assert.equal(because, ['0 of 2 machines are available', '  m1: not ready (X)', '  m2: tainted gpu:NoSchedule'])
})

test('machines are explained as ready, cordoned, unresponsive or never seen', () => {
  assert.is(explainMachine({ machine: READY, units: [] }).verdict, 'is ready')
  const cordoned = machine(condition('Ready', 'True', 'AgentReady'), { unschedulable: true })
  assert.match(explainMachine({ machine: cordoned, units: [] }).verdict, /takes no new units/)
  const taints = [{ key: 'flotilla.dev/drain', effect: 'NoSchedule' as const }]
  const draining = machine(condition('Ready', 'True', 'AgentReady'), { unschedulable: true, taints })
  assert.equal(explainMachine({ machine: draining, units: [] }), {
    verdict: 'is ready, and being drained',
    tone: 'warn',
    because: [
      'AgentReady: ',
      'cordoned: spec.unschedulable is true',
      'tainted flotilla.dev/drain:NoSchedule',
      'no units are placed on it',
    ],
    next: ['flotilla uncordon m1'],
  })
  const inTurn = { ...draining, metadata: { name: 'm1', annotations: { 'flotilla.dev/update-turn': 'now' } } }
  const { verdict, next } = explainMachine({ machine: inTurn, units: [] })
  assert.equal([verdict, next], ['is ready, and being drained for its update', []])
  const held = condition('Drained', 'False', 'Held', 'waiting: pod/default/a (The disruption budget b needs 2 …)')
  const waiting = { ...draining, status: { conditions: [...(draining.status?.conditions ?? []), held] } }
  assert.match(explainMachine({ machine: waiting, units: [] }).next[0] ?? '', /relax its disruption budget/)
  assert.match(explainMachine({ machine: LOST, units: [] }).verdict, /stopped sending heartbeats/)
  assert.match(explainMachine({ machine: LOST, units: [] }).next[1] ?? '', /machine remove \S+ --force$/)
  assert.match(explainMachine({ machine: machine(undefined), units: [] }).verdict, /never reported/)
})

test.run()
