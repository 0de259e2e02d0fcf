import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { approvedFailures, failuresApproval, stageApproval } from '../../../../lib/domain/update/approvals.ts'
import { failedBootsApproval } from '../../../../lib/domain/update/failed-boots-approval.ts'
import { strategyOf } from '../../../../lib/domain/update/reboot-locks.ts'

const test = suite('UpdatePolicy validation')

const policy = (spec: object) =>
  ({ apiVersion: 'flotilla.dev/v1', kind: 'UpdatePolicy', metadata: { name: 'base' }, spec }) as ApiObject
const faults = (spec: object, before?: object) =>
  (UpdatePolicy.check?.(policy(spec), before && policy(before)) ?? []).map(
    ({ path, message }) => `${path.join('.')}: ${message}`,
  )

const release = { version: '2.0' }

const REFUSED: readonly (readonly [spec: object, fault: RegExp])[] = [
  [
    {
      windows: [
        { start: '04:00', length: '1h' },
        { start: '4 am', length: '1h' },
      ],
    },
    /^spec\.windows\.1: .* is not a valid time/,
  ],
  [{ windows: [{ start: '04:00', length: '25h' }] }, /must not exceed one day/],
  [{ blackouts: [{ start: '2026-12-24', end: '2026-12-20' }] }, /^spec\.blackouts\.0: end must be after start/],
  [{ soak: 'a while' }, /^spec\.soak: "a while" is not a valid duration/],
  [{ drain: { timeout: '-5m' } }, /^spec\.drain\.timeout: /],
  [{ healthGates: [{ timeout: '5m' }] }, /^spec\.healthGates\.0: must specify at least one check/],
  [{ healthGates: [{ unit: 'web.service', timeout: 'soon' }] }, /^spec\.healthGates\.0\.timeout: /],
  [{ limits: { bandwidth: 'fast' } }, /^spec\.limits\.bandwidth: must be a positive number/],
  [
    { groups: ['rack', 'rack'].map((label) => ({ label, maxUnavailable: 1 })) },
    /^spec\.groups\.1\.label: rack is specified more than once/,
  ],
  [{ stages: [{ name: 'canary', machines: 1 }] }, /^spec\.stages: stages require spec\.release/],
  [
    { release, stages: ['a', 'b', 'a'].map((name) => ({ name })) },
    /^spec\.stages\.2\.name: a is specified more than once/,
  ],
  [{ release, stages: [{ name: 'a', percent: 10, machines: 3 }] }, /percent and machines are mutually exclusive/],
  [
    { release, stages: [50, 10].map((percent) => ({ name: `${percent}`, percent })) },
    /^spec\.stages\.1\.percent: 10 would cover 10% of the machines, fewer than the stages before it \(50%\)/,
  ],
  [{ release, stages: [{ name: 'a', pause: 'long' }] }, /^spec\.stages\.0\.pause: /],
]

for (const [spec, fault] of REFUSED)
  test(`refused: ${JSON.stringify(spec)}`, () => {
    const [first = '', ...others] = faults(spec)
    assert.match(first, fault)
    assert.equal(others, [])
  })

test('valid policies are accepted', () => {
  const stages = [
    { name: 'canary', machines: 1, pause: '1h' },
    { name: 'lab', machineSelector: { matchLabels: { zone: 'lab' } }, percent: 5 },
    { name: 'half', percent: 50, approval: true },
    { name: 'all' },
  ]
  const healthGates = [{ http: { port: 80 }, timeout: '2m' }, { noFailedUnits: true }]
  assert.equal(faults({ release, stages, healthGates, soak: '1h30m', limits: { bandwidth: '8M' } }), [])
  assert.equal(faults({}), [])
})

test('a stored invalid policy can be updated unless the update adds an error', () => {
  const stored = { windows: [{ start: 'noon', length: '1h' }] }
  assert.equal(faults({ ...stored, paused: true }, stored), [])
  assert.is(faults({ ...stored, soak: 'x' }, stored).length, 1)
})

test("locksmith's reboot strategies map to those of an UpdatePolicy", () => {
  for (const [strategy, ours] of [
    ['coordinated', 'coordinated'],
    ['etcd-lock', 'coordinated'],
    ['best-effort', 'coordinated'],
    ['immediate', 'immediate'],
    ['reboot', 'immediate'],
    ['off', 'off'],
  ] as const)
    assert.is(strategyOf({ spec: { strategy, maxUnavailable: 1, failureAction: 'halt' } }), ours)
})

test('an approval covers the stated number of failures of one release', () => {
  const approvals = [
    failuresApproval('2.0', 1),
    failuresApproval('2.0', 3),
    failuresApproval('2.1', 9),
    'x',
    stageApproval('2.0', '5'),
  ]
  assert.is(approvedFailures(approvals, '2.0'), 3)
  assert.is(approvedFailures(approvals, '3.0'), 0)
})

test('an approval of failed boots covers only those boots', () => {
  assert.is(failedBootsApproval(['a', 'b']), failedBootsApproval(['b', 'a']))
  assert.is.not(failedBootsApproval(['a']), failedBootsApproval(['a', 'b']))
})

test.run()
