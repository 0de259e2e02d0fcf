import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { explainMachine } from '../../../../api-server/diagnosis/explain/machine.ts'
import { REBOOT_REQUEST } from '../../../../crds/keys/machines.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import {
  explainUpdate,
  findUpdatePolicy,
  suggestUpdateSteps,
  summarizeUpdate,
} from '../../../../lib/domain/diagnosis/update.ts'

const test = suite('why for pending updates')
const NOW = new Date('2026-05-01T10:00:00Z')

type Update = NonNullable<NonNullable<Machine['status']>['update']>

function machine(update?: Update, annotations = {}): Machine {
  const metadata = { name: 'm1', labels: { rack: 'a' }, annotations }
  return {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Machine',
    metadata,
    status: { bootID: 'b1', machineID: 'id1', update },
  }
}

function policy(
  spec: Partial<UpdatePolicy['spec']> = {},
  status: UpdatePolicy['status'] = {},
  name = 'all',
): UpdatePolicy {
  return {
    apiVersion: 'flotilla.dev/v1',
    kind: 'UpdatePolicy',
    metadata: { name, creationTimestamp: '2026-01-01T00:00:00Z' },
    spec: { strategy: 'coordinated', maxUnavailable: 1, failureAction: 'halt', ...spec },
    status,
  }
}

const STAGED = machine({ phase: 'Staged', staged: { version: '2.0' } })
const REBOOT_REQUESTED = machine({ phase: 'Idle' }, { [REBOOT_REQUEST]: 'b1' })
const AWAITING = { awaiting: { approval: '2.0/stage/half', message: 'stage half of 2.0' } }
const SECOND = { holder: 'id2', machine: 'm2', grantedAt: NOW.toISOString() }
const WINDOW = { start: '04:00', length: '1h' }

const CASES: readonly (readonly [
  what: string,
  machine: Machine,
  policy: UpdatePolicy | undefined,
  response: RegExp,
  next: RegExp,
])[] = [
  ['nothing to do', machine({ phase: 'Confirmed' }), policy(), /^$/, /^$/],
  ['an agent that reports no update status', machine(), undefined, /^$/, /^$/],
  ['an unused update engine', machine({ phase: 'Unable', message: 'no RAUC' }), undefined, /^$/, /^$/],
  ['an older reboot', machine(undefined, { [REBOOT_REQUEST]: 'b0' }), policy(), /^$/, /^$/],
  [
    'no policy',
    STAGED,
    undefined,
    /^update: Staged 2\.0; no UpdatePolicy selects it/,
    /systemctl reboot, then flotilla uncordon \S+$/,
  ],
  ['another machine', STAGED, policy({}, { holders: ['id2'], grants: [SECOND] }), /all, held by m2$/, /^$/],
  [
    'a holder without a Machine',
    STAGED,
    policy({}, { holders: ['id2'] }),
    /waiting for a reboot lock .* all, held by id2$/,
    /^$/,
  ],
  ['its reboot lock', STAGED, policy({}, { holders: ['id1'] }), /it holds a reboot lock of UpdatePolicy all$/, /^$/],
  ['the controller', STAGED, policy(), /it is waiting for a reboot lock of UpdatePolicy all$/, /^$/],
  [
    'a pause',
    STAGED,
    policy({ paused: true }),
    /all grants no reboot locks: the policy is paused$/,
    /^flotilla update resume all$/,
  ],
  ['a window', STAGED, policy({ windows: [WINDOW] }), /no window is open before 2026-05-02T04:00/, /^$/],
  [
    'an approval',
    STAGED,
    policy({}, AWAITING),
    /is waiting for approval: stage half of 2\.0$/,
    /^flotilla update approve all$/,
  ],
  [
    'a policy that is off',
    STAGED,
    policy({ strategy: 'off' }),
    /all is off: its machines are rebooted manually$/,
    /^$/,
  ],
  ['a requested reboot', REBOOT_REQUESTED, policy(), /^a reboot was requested; it is waiting for a reboot lock/, /^$/],
  [
    'a requested reboot despite a halted rollout',
    REBOOT_REQUESTED,
    policy({}, { haltedReason: 'm2' }),
    /it is waiting for a reboot lock/,
    /^$/,
  ],
  [
    'nothing: it has failed',
    machine({ phase: 'FellBack', message: 'no boot' }),
    policy(),
    /^update: FellBack: no boot$/,
    /^$/,
  ],
]

for (const [what, request, known, response, next] of CASES)
  test(`an update waits for ${what}`, () => {
    assert.match(explainUpdate(request, known, NOW).join('; '), response)
    assert.match(suggestUpdateSteps(request, known).join('; '), next)
  })

test('a machine that holds a reboot lock shows its own reason', () => {
  const held = machine({ phase: 'Staged', message: 'anna logged in, and given 10 minutes' })
  assert.is(summarizeUpdate(held, policy({}, { holders: ['id1'] }), NOW), 'anna logged in, and given 10 minutes')
  assert.is(
    summarizeUpdate(held, policy({ paused: true }), NOW),
    'UpdatePolicy all grants no reboot locks: the policy is paused',
  )
  assert.is(summarizeUpdate(machine({ phase: 'Idle', message: '1.0 runs' }), policy(), NOW), '')
})

test('a machine belongs to the oldest matching policy, or to the one that granted its reboot lock', () => {
  const select = (rack: string) => ({ machineSelector: { matchLabels: { rack } } })
  const [other, own, late] = [policy(select('b'), {}, 'a'), policy(select('a'), {}, 'b'), policy({}, {}, 'c')]
  assert.is(findUpdatePolicy(STAGED, [late, own, other])?.metadata.name, 'b')
  const grants = [{ holder: 'id1', machine: 'm1', grantedAt: 'now' }]
  assert.is(findUpdatePolicy(STAGED, [own, policy({}, { holders: ['id1'], grants }, 'c')])?.metadata.name, 'c')
  assert.is(findUpdatePolicy(STAGED, [other]), undefined)
})

test('the explanation of a machine includes its update and the next command', () => {
  const ready = { type: 'Ready', status: 'True', reason: 'AgentReady', message: '', lastTransitionTime: '' } as const
  const up = { ...STAGED, status: { ...STAGED.status, conditions: [ready] } }
  const { because, next } = explainMachine({ machine: up, units: [], policy: policy({ paused: true }) })
  assert.ok(because.includes('UpdatePolicy all grants no reboot locks: the policy is paused'), because.join('; '))
  assert.equal(next, ['flotilla update resume all'])
})

test.run()
