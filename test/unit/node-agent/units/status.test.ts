import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Unit } from '../../../../crds/unit/unit.ts'
import type { InactiveReason, ObservedUnit } from '../../../../lib/domain/agent-api/observed-unit.ts'
import { claimPatch, releasePatch } from '../../../../node-agent/units/claims.ts'
import { eventForTransition, report, type UnitReportInput } from '../../../../node-agent/units/status.ts'
import { statusPatch } from '../../../../node-agent/units/status-writer.ts'

const test = suite('agent: unit status')

const NOW = new Date('2026-01-02T03:04:05Z')
const desired: UnitReportInput['unit'] = {
  uid: 'u1',
  name: 'web.service',
  unitName: 'web.service',
  hash: 'h1',
  file: undefined,
  filesHash: 'h1',
  contentHash: 'h1',
  desiredState: 'launched',
  createdAt: '',
  generation: 3,
  holder: 'm1',
  deleting: false,
  isCached: true,
  unsupported: undefined,
  missing: undefined,
  startable: true,
}
const observed: ObservedUnit = {
  name: 'web.service',
  loadState: 'loaded',
  activeState: 'active',
  subState: 'running',
  result: 'success',
  mainPID: 42,
  restarts: 0,
  activeEnterTimestampUs: 1,
  exitStatus: 0,
}
const base: UnitReportInput = {
  unit: desired,
  observed,
  record: { uid: 'u1', name: 'web.service', unitName: 'web.service', hash: 'h1', epoch: 'e', started: true },
  installedHash: 'h1',
  refusal: undefined,
  conflictingUnit: undefined,
}
const at = (change: Partial<ObservedUnit>): UnitReportInput => ({
  ...base,
  observed: { ...observed, mainPID: 0, ...change },
})

const atRest = (rest: InactiveReason): UnitReportInput => at({ activeState: 'inactive', subState: 'dead', rest })

const GONE = { message: 'environment A comes from ConfigMap default/a, which does not exist', isPending: false }

const TABLE: readonly (readonly [title: string, facts: UnitReportInput, expected: string, currentState: string])[] = [
  ['running', base, 'True Running', 'launched'],
  ['a oneshot that stays active is done and active', at({ subState: 'exited' }), 'True Completed', 'launched'],
  ['a successful oneshot', atRest({ how: 'done' }), 'False Completed', 'launched'],
  ['a service that exited on its own', atRest({ how: 'exited' }), 'False Exited', 'launched'],
  ['a service that was stopped manually', atRest({ how: 'stopped' }), 'False Stopped', 'launched'],
  ['an unmet condition', atRest({ how: 'skipped', unmet: 'ConditionPathExists=/x' }), 'False Skipped', 'launched'],
  ['starting', at({ activeState: 'activating', subState: 'start' }), 'False Starting', 'launched'],
  [
    'between restarts',
    at({ activeState: 'activating', subState: 'auto-restart', result: 'exit-code' }),
    'False Starting',
    'launched',
  ],
  [
    'failed',
    at({ activeState: 'failed', subState: 'failed', result: 'exit-code', exitStatus: 3 }),
    'False Failed',
    'launched',
  ],
  ['stopping', at({ activeState: 'deactivating', subState: 'stop-sigterm' }), 'False Stopped', 'launched'],
  ['a bad unit file', at({ activeState: 'inactive', loadState: 'bad-setting' }), 'False Refused', 'launched'],
  ['refused', { ...base, refusal: 'Unit is masked' }, 'False Refused', 'launched'],
  [
    'a failed job that left no result on the unit',
    at({ activeState: 'inactive', subState: 'dead', jobResult: 'unsupported' }),
    'False Failed',
    'launched',
  ],
  [
    'a mount that was too busy to be replaced',
    at({ subState: 'mounted', result: 'exit-code' }),
    'True Running',
    'launched',
  ],
  ['a name that is taken', { ...base, conflictingUnit: 'old' }, 'False Refused', 'inactive'],
  [
    'not supported',
    { ...base, unit: { ...desired, unsupported: 'no sockets' }, installedHash: undefined },
    'False NotSupported',
    'inactive',
  ],
  [
    'a ConfigMap is missing',
    {
      ...base,
      unit: { ...desired, missing: GONE },
      observed: undefined,
      record: undefined,
      installedHash: undefined,
    },
    'False ConfigMissing',
    'inactive',
  ],
  [
    'a ConfigMap is deleted while the unit runs',
    { ...base, unit: { ...desired, missing: GONE } },
    'True Running',
    'launched',
  ],
  [
    'a ConfigMap of the new spec is missing',
    { ...base, unit: { ...desired, hash: 'h2', missing: GONE } },
    'False ConfigMissing',
    'launched',
  ],
  [
    'a ConfigMap that has not been read yet',
    { ...atRest({ how: 'done' }), unit: { ...desired, missing: { ...GONE, isPending: true } } },
    'False Completed',
    'launched',
  ],
  [
    'loaded',
    {
      ...at({ activeState: 'inactive', subState: 'dead' }),
      unit: { ...desired, desiredState: 'loaded' },
      record: base.record && { ...base.record, started: false },
    },
    'False Stopped',
    'loaded',
  ],
  [
    'a timer that was stopped manually',
    { ...at({ activeState: 'inactive', subState: 'dead', result: '' }), unit: { ...desired, unitName: 'web.timer' } },
    'False Stopped',
    'launched',
  ],
]

for (const [title, facts, expected, currentState] of TABLE)
  test(title, () => {
    const { active, currentState: current } = report(facts)
    assert.is(`${active.status} ${active.reason}`, expected)
    assert.is(current, currentState)
    assert.ok(active.message !== '')
  })

const unit: Unit = {
  apiVersion: 'flotilla.dev/v1',
  kind: 'Unit',
  metadata: { name: 'web.service', uid: 'u1', resourceVersion: '7', generation: 3 },
  spec: { desiredState: 'launched', content: '', failover: 'reschedule', machineName: 'm1' },
}

test('a claim is conditional on the unit being unclaimed, whichever status fields are absent', () => {
  const proof = (status: Unit['status']): unknown =>
    claimPatch(status ? { ...unit, status } : unit, 'm1', NOW).filter(({ op }) => op === 'test')
  const placed = { op: 'test', path: '/spec/machineName', value: 'm1' }
  const version = { op: 'test', path: '/metadata/resourceVersion', value: '7' }
  assert.equal(proof(undefined), [placed, version])
  assert.equal(proof({ currentState: 'inactive' }), [placed, version])
  assert.equal(proof({ machineName: '' }), [placed, { op: 'test', path: '/status/machineName', value: '' }])
})

test('an exclusive claim is conditional on the resourceVersion and uses it as the fencing token', () => {
  const single: Unit = { ...unit, spec: { ...unit.spec, failover: 'exclusive' } }
  for (const status of [undefined, { machineName: '' }, { machineName: 'm1', fencingToken: '5' }]) {
    const patch = claimPatch(status ? { ...single, status } : single, 'm1', NOW)
    assert.equal(patch[1], { op: 'test', path: '/metadata/resourceVersion', value: '7' })
    const [whole] = patch.filter(({ path }) => path === '/status')
    const token = whole ? (whole.value as { fencingToken: string }).fencingToken : patch.at(-1)?.value
    assert.is(token, '7')
  }
})

test('clearing the fencing token is conditional on the resourceVersion', () => {
  const freed: Unit = { ...unit, status: { machineName: 'm1', fencingToken: '5' } }
  const reported = report({
    unit: desired,
    observed,
    record: undefined,
    installedHash: 'h1',
    refusal: undefined,
    conflictingUnit: undefined,
  })
  const [holder, seen, first] = statusPatch(freed, reported, 'm1', NOW) ?? []
  assert.equal(holder, { op: 'test', path: '/status/machineName', value: 'm1' })
  assert.equal(seen, { op: 'test', path: '/metadata/resourceVersion', value: '7' })
  assert.equal(first, { op: 'remove', path: '/status/fencingToken' })
})

test('a claim sets Scheduled in the same write', () => {
  const [, , status] = claimPatch(unit, 'm1', NOW)
  const { machineName, conditions } = (status ?? { value: {} }).value as NonNullable<Unit['status']>
  assert.is(machineName, 'm1')
  assert.equal(conditions, [
    {
      type: 'Scheduled',
      status: 'True',
      reason: 'Bound',
      message: 'placed on m1',
      lastTransitionTime: '2026-01-02T03:04:05Z',
      observedGeneration: 3,
    },
  ])
})

test('a release clears the holder last, and only if it is this machine', () => {
  const patch = releasePatch({ ...unit, status: { machineName: 'm1', hash: 'h', systemd: {} } }, 'm1', NOW)
  assert.equal(patch[0], { op: 'test', path: '/status/machineName', value: 'm1' })
  assert.equal(patch.at(-1), { op: 'remove', path: '/status/machineName' })
  assert.equal(
    patch.filter(({ op }) => op === 'remove').map(({ path }) => path),
    ['/status/systemd', '/status/hash', '/status/machineName'],
  )
})

test('an up-to-date status is not written again', () => {
  const reported = report(base)
  const status: NonNullable<Unit['status']> = {
    machineName: 'm1',
    currentState: 'launched',
    hash: 'h1',
    observedGeneration: 3,
    systemd: { ...reported.systemd },
    conditions: [
      { type: 'Active', ...reported.active, lastTransitionTime: '2025-01-01T00:00:00Z', observedGeneration: 3 },
    ],
  }
  assert.is(statusPatch({ ...unit, status }, reported, 'm1', NOW), undefined)
  const restarted = report({ ...base, observed: { ...observed, mainPID: 43, restarts: 1 } })
  const paths = statusPatch({ ...unit, status }, restarted, 'm1', NOW)?.map(({ op, path }) => `${op} ${path}`)
  assert.equal(paths, ['test /status/machineName', 'add /status/systemd', 'add /status/conditions'])
})

test('the reason for an inactive unit is kept after the agent and systemd lose it', () => {
  const status: NonNullable<Unit['status']> = {
    machineName: 'm1',
    conditions: [
      {
        type: 'Active',
        status: 'False',
        reason: 'Skipped',
        message: 'words',
        lastTransitionTime: '2025-01-01T00:00:00Z',
        observedGeneration: 3,
      },
    ],
  }
  const reportedStatus = (facts: UnitReportInput) => {
    const patch = statusPatch({ ...unit, status }, report(facts), 'm1', NOW) ?? []
    const conditions = patch.find(({ path }) => path === '/status/conditions')?.value as typeof status.conditions
    return (conditions ?? status.conditions)?.[0]?.reason
  }
  assert.is(reportedStatus(atRest({ how: 'stopped', isGuess: true })), 'Skipped')
  assert.is(reportedStatus(atRest({ how: 'stopped' })), 'Stopped')
})

test('no status is written for a unit that another machine holds', () => {
  assert.is(statusPatch({ ...unit, status: { machineName: 'm2' } }, report(base), 'm1', NOW), undefined)
})

test('events report transitions, not states', () => {
  assert.is(eventForTransition('Running', 'Running'), undefined)
  assert.equal(eventForTransition('Starting', 'Running'), { type: 'Normal', reason: 'Started' })
  assert.equal(eventForTransition('Running', 'Stopped'), { type: 'Normal', reason: 'Stopped' })
  assert.is(eventForTransition(undefined, 'Stopped'), undefined)
  assert.equal(eventForTransition('Running', 'Failed'), { type: 'Warning', reason: 'UnitFailed' })
  assert.equal(eventForTransition(undefined, 'NotSupported'), { type: 'Warning', reason: 'NotSupported' })
})

test('a rejected update reports that the previous version is still running', () => {
  const { active } = report({ ...base, refusal: 'Unit web.service has a bad unit file setting.' })
  assert.is(
    active.message,
    'Unit web.service has a bad unit file setting; the previous version is still running as process 42',
  )
})

test.run()
