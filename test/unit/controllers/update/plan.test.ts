/** What the update controller decides, rule by rule, on fleets in memory. Longer than 400 lines: it is one list of rules. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { describeUpdate } from '../../../../api-server/notifications/message.ts'
import { POSTPONED_ANNOTATION, REBOOT_BLOCKED, REBOOT_REQUEST } from '../../../../crds/keys/machines.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { failuresApproval, rollbackApproval, stageApproval } from '../../../../lib/domain/update/approvals.ts'
import { Fleet, machineOf, policyOf, START } from './fleet.ts'

const test = suite('update plan')

const release = { version: '2.0' }
const ALL = [{ name: 'all' }]
const MINUTE_MS = 60_000

function fleetOf(spec: Partial<UpdatePolicy['spec']>, machines: string[] | Machine[] = ['a', 'b', 'c']): Fleet {
  const all = machines.map((each) => (typeof each === 'string' ? machineOf(each) : each))
  return new Fleet([policyOf({ release, stages: ALL, ...spec })], all)
}

const get = (fleet: Fleet, name: string): Machine => fleet.machines.get(name) as Machine
const condition = (fleet: Fleet, type: string) => fleet.policy.status?.conditions?.find((each) => each.type === type)
const lockHolders = (fleet: Fleet) => (fleet.policy.status?.grants ?? []).map(({ machine }) => machine)
const progressMessage = (fleet: Fleet) => condition(fleet, 'Progressing')?.message ?? ''

function edit(fleet: Fleet, spec: Partial<UpdatePolicy['spec']>): void {
  const { metadata, spec: before, ...rest } = fleet.policy
  const { resourceVersion, generation = 1 } = metadata
  fleet.policies.set(metadata.name, {
    ...rest,
    metadata: { ...metadata, resourceVersion: `${Number(resourceVersion) + 1}`, generation: generation + 1 },
    spec: { ...before, ...spec },
  })
}

/** Runs until every machine has staged the release and reboot locks are granted. */
function stage(fleet: Fleet): Fleet {
  for (let round = 0; round < 2; round++) {
    fleet.control()
    for (const name of fleet.machines.keys()) fleet.play(name)
  }
  fleet.control()
  return fleet
}

/** Returns the machine with the first reboot lock, just after it is allowed to reboot. */
function allow(fleet: Fleet): string {
  if (lockHolders(fleet).length === 0) stage(fleet)
  const [name = ''] = lockHolders(fleet)
  fleet.control()
  fleet.drain(name)
  fleet.control()
  assert.is(get(fleet, name).spec?.desiredUpdate?.allowReboot, true, progressMessage(fleet))
  return name
}

test('releases are staged at any time, but booted only in a window', () => {
  const fleet = fleetOf({ windows: [{ start: '04:00', length: '1h' }], maxUnavailable: 3 })
  fleet.settle()
  const { spec, status } = get(fleet, 'a')
  assert.equal(spec?.desiredUpdate, { version: '2.0', policy: 'base' })
  assert.is(status?.update?.phase, 'Staged')
  assert.equal(
    [condition(fleet, 'WindowOpen')?.message, fleet.policy.status?.phase],
    ['the next one opens at 2026-05-02T04:00:00Z', 'WindowClosed'],
  )
  fleet.pass(16 * 60 * MINUTE_MS)
  fleet.settle()
  assert.equal(fleet.versions(), { '2.0': 3 })
})

test('concurrent downloads are limited', () => {
  const fleet = fleetOf({ limits: { concurrentDownloads: 2 } }, ['a', 'b', 'c', 'd'])
  fleet.control()
  const reported = () => [...fleet.machines.values()].filter(({ spec }) => spec?.desiredUpdate).length
  assert.is(reported(), 2)
  fleet.control()
  assert.is(reported(), 2)
  for (const name of fleet.machines.keys()) fleet.play(name)
  fleet.control()
  assert.is(reported(), 4)
})

test('a reboot lock covers one boot and one release, and expires with the window', () => {
  const sha256 = 'a'.repeat(64)
  const fleet = fleetOf({ release: { ...release, sha256 }, windows: [{ start: '11:00', length: '65m' }] })
  const name = allow(fleet)
  const [grant] = fleet.policy.status?.grants ?? []
  assert.equal(
    [grant?.holder, grant?.bootID, grant?.version, grant?.sha256],
    [`id-${name}`, `${name}-1`, '2.0', sha256],
  )
  assert.equal(fleet.policy.status?.holders, [`id-${name}`])
  const { allowReboot, bootID, until } = get(fleet, name).spec?.desiredUpdate ?? {}
  assert.equal([allowReboot, bootID, until], [true, `${name}-1`, '2026-05-01T12:05:00.000Z'])
})

test('a window that closes during the drain revokes the reboot lock', () => {
  const fleet = stage(fleetOf({ windows: [{ start: '11:00', length: '65m' }] }))
  const [name = ''] = lockHolders(fleet)
  fleet.control()
  assert.is(get(fleet, name).spec?.unschedulable, true)
  fleet.pass(5 * MINUTE_MS)
  fleet.settle()
  assert.equal([lockHolders(fleet), get(fleet, name).spec?.unschedulable, fleet.versions()], [[], false, { '1.0': 3 }])
})

test('no machine reboots too late to return before the window closes', () => {
  const fleet = fleetOf({ windows: [{ start: '11:00', length: '2h' }] })
  const first = allow(fleet)
  fleet.pass(10 * MINUTE_MS)
  while (lockHolders(fleet).includes(first)) {
    fleet.play(first)
    fleet.control()
  }
  assert.equal(fleet.policy.status?.turnSeconds, [600])
  edit(fleet, { paused: true })
  fleet.settle()
  fleet.pass(41 * MINUTE_MS)
  edit(fleet, { paused: false })
  fleet.settle()
  assert.equal([lockHolders(fleet), fleet.versions()], [[], { '1.0': 2, '2.0': 1 }])
  assert.match(progressMessage(fleet), /closes before another machine would be back/)
  fleet.pass(24 * 60 * MINUTE_MS - 30 * MINUTE_MS)
  fleet.settle()
  assert.equal(fleet.versions(), { '2.0': 3 })
})

test('a revoked reboot lock is released when the machine acknowledges the revocation', () => {
  const fleet = fleetOf({})
  const name = allow(fleet)
  edit(fleet, { paused: true })
  for (let round = 0; round < 3; round++) fleet.control()
  assert.equal([lockHolders(fleet), get(fleet, name).spec?.desiredUpdate?.allowReboot], [[name], false])
  fleet.settle()
  assert.equal([lockHolders(fleet), fleet.policy.status?.phase, fleet.versions()], [[], 'Paused', { '1.0': 3 }])
})

test('an unreachable machine keeps its reboot lock until the grant expires', () => {
  const fleet = fleetOf({})
  const name = allow(fleet)
  edit(fleet, { strategy: 'off' })
  fleet.control()
  fleet.pass(15 * MINUTE_MS)
  fleet.control()
  assert.equal(lockHolders(fleet), [name])
  fleet.pass(MINUTE_MS)
  for (let round = 0; round < 2; round++) fleet.control()
  assert.equal([lockHolders(fleet), fleet.policy.status?.phase], [[], 'Off'])
})

test('a machine that does not return keeps its reboot lock and halts the rollout until it is deleted', () => {
  const fleet = fleetOf({})
  const name = allow(fleet)
  fleet.play(name)
  fleet.setReady(name, false)
  fleet.pass(30 * MINUTE_MS)
  fleet.control()
  assert.equal([lockHolders(fleet), fleet.policy.status?.phase], [[name], 'RollingOut'])
  fleet.pass(60 * MINUTE_MS)
  fleet.control()
  assert.equal([lockHolders(fleet), fleet.policy.status?.phase, fleet.policy.status?.failed], [[name], 'Halted', 1])
  assert.match(fleet.policy.status?.haltedReason ?? '', /: it did not become healthy in time$/)

  fleet.machines.delete(name)
  fleet.settle()
  assert.equal([lockHolders(fleet), fleet.policy.status?.phase], [[], 'Halted'])
  edit(fleet, { approvals: [fleet.policy.status?.awaiting?.approval ?? ''] })
  fleet.settle()
  assert.equal([fleet.policy.status?.phase, fleet.policy.status?.blocked], ['Complete', []])
})

test('another machine with the same name does not inherit a reboot lock', () => {
  const fleet = fleetOf({})
  const name = allow(fleet)
  fleet.change(name, (machine) => ({ ...machine, status: { ...machine.status, machineID: 'new' } }))
  fleet.control()
  fleet.control()
  assert.is(fleet.policy.status?.holders?.includes(`id-${name}`), false)
})

test('a drain timeout revokes the reboot lock or forces the reboot, depending on the policy', () => {
  for (const [onTimeout, versions] of [
    ['abort', { '1.0': 1 }],
    ['force', { '2.0': 1 }],
  ] as const) {
    const fleet = stage(fleetOf({ drain: { timeout: '5m', onTimeout } }, ['a']))
    fleet.control()
    fleet.pass(5 * MINUTE_MS)
    for (let round = 0; round < 10; round++) {
      fleet.control()
      fleet.play('a')
    }
    assert.equal([fleet.versions(), lockHolders(fleet)], [versions, []], onTimeout)
    const { metadata, spec } = get(fleet, 'a')
    assert.equal(
      [spec?.unschedulable, POSTPONED_ANNOTATION in (metadata.annotations ?? {})],
      [false, onTimeout === 'abort'],
    )
    fleet.pass(5 * MINUTE_MS)
    fleet.settle()
    assert.equal(fleet.versions(), { '2.0': 1 })
  }
})

test('a machine that lost its reboot lock in a brief outage is updated soon after it returns', () => {
  const fleet = stage(fleetOf({}, ['a']))
  fleet.control()
  assert.equal(lockHolders(fleet), ['a'])
  fleet.setReady('a', false)
  for (let round = 0; round < 5; round++) fleet.control()
  assert.equal(lockHolders(fleet), [])
  fleet.setReady('a', true)
  fleet.pass(30_000)
  for (let round = 0; round < 3; round++) fleet.control()
  assert.equal(lockHolders(fleet), ['a'])
})

test('a manually cordoned machine stays cordoned', () => {
  const fleet = fleetOf({}, ['a'])
  fleet.change('a', (machine) => ({ ...machine, spec: { unschedulable: true } }))
  fleet.settle()
  const { metadata, spec } = get(fleet, 'a')
  assert.equal(
    [fleet.versions(), spec?.unschedulable, spec?.taints, metadata.annotations],
    [{ '2.0': 1 }, true, undefined, {}],
  )
})

test('unplanned outages and lock holders without a Machine count as unavailable', () => {
  const fleet = fleetOf({ maxUnavailable: 2 }, ['a', 'b', 'c', 'd'])
  fleet.setReady('a', false)
  assert.is(lockHolders(stage(fleet)).length, 1)
  const held = fleetOf({ maxUnavailable: 2 })
  const status = { holders: ['stranger'] }
  held.policies.set('base', { ...held.policy, status })
  assert.is(lockHolders(stage(held)).length, 1)
  held.settle()
  assert.equal([held.versions(), held.policy.status?.holders], [{ '2.0': 3 }, ['stranger']])
  const full = fleetOf({})
  full.policies.set('base', { ...full.policy, status })
  full.settle()
  assert.equal(full.versions(), { '1.0': 3 })
  assert.match(progressMessage(full), /\w waits: 1 may be down and 1 is$/)
})

test('unused reboot locks are revoked when other machines go down', () => {
  const fleet = stage(fleetOf({ maxUnavailable: 2 }, ['a', 'b', 'c', 'd']))
  const [first, second] = lockHolders(fleet)
  const other = ['a', 'b', 'c', 'd'].find((name) => name !== first && name !== second) ?? ''
  fleet.setReady(other, false)
  for (let round = 0; round < 3; round++) fleet.control()
  assert.equal(lockHolders(fleet), [first])
})

const inRack = (rack: string) => (name: string) => machineOf(`${rack}${name}`, { rack })

test('one update group proceeds while another waits', () => {
  const machines = [...['1', '2', '3', '4'].map(inRack('a')), ...['1', '2'].map(inRack('b'))]
  const fleet = fleetOf({ maxUnavailable: 4, groups: [{ label: 'rack', maxUnavailable: 1 }] }, machines)
  assert.equal(
    lockHolders(stage(fleet))
      .map((name) => name?.[0])
      .toSorted(),
    ['a', 'b'],
  )
  fleet.setReady('a1', false)
  fleet.settle()
  assert.equal([fleet.versions(), fleet.policy.status?.updated], [{ '1.0': 4, '2.0': 2 }, 2])
})

test('machines with different values of the spread key are never down together', () => {
  const machines = [...['1', '2'].map(inRack('a')), ...['1', '2'].map(inRack('b'))]
  const fleet = fleetOf({ maxUnavailable: 4, spreadKey: 'rack' }, machines)
  const racks = lockHolders(stage(fleet)).map((name) => name?.[0])
  assert.equal([racks.length, new Set(racks).size], [2, 1])
  fleet.settle()
  assert.equal(fleet.versions(), { '2.0': 4 })
})

test('API servers go last, one at a time, and never at the cost of quorum', () => {
  for (const [servers, versions] of [
    [1, { '2.0': 5 }],
    [2, { '2.0': 3, '1.0': 2 }],
    [3, { '2.0': 5 }],
  ] as const) {
    const fleet = fleetOf({ maxUnavailable: 5 }, ['a', 'b', 'c', 'd', 'e'])
    for (const name of ['a', 'b', 'c'].slice(0, servers)) {
      fleet.servers.add(`10.0.0.${name}`)
      const addresses = [{ type: 'InternalIP' as const, address: `10.0.0.${name}` }]
      fleet.change(name, (machine) => ({ ...machine, status: { ...machine.status, addresses } }))
    }
    const first = lockHolders(stage(fleet)).filter((name) => fleet.servers.has(`10.0.0.${name}`))
    assert.is(first.length, servers === 2 ? 0 : 1)
    fleet.settle()
    assert.equal(fleet.versions(), versions)
  }
})

test('a rollout stage starts after the pause of the previous one and an approval', () => {
  const stages = [
    { name: 'lab', machineSelector: { matchLabels: { rack: 'a' } }, pause: '1h' },
    { name: 'half', percent: 50, approval: true },
  ]
  const machines = [inRack('a')('1'), ...['1', '2', '3'].map(inRack('b'))]
  const fleet = fleetOf({ stages, maxUnavailable: 4 }, machines)
  fleet.settle()
  assert.equal([fleet.versions(), fleet.policy.status?.stage], [{ '2.0': 1, '1.0': 3 }, 'lab'])
  assert.match(progressMessage(fleet), /stage half opens at 2026-05-01T13:00:00/)
  fleet.pass(60 * MINUTE_MS)
  fleet.settle()
  const approval = stageApproval('2.0', 'half')
  assert.equal([fleet.versions()['2.0'], fleet.policy.status?.awaiting?.approval], [1, approval])
  edit(fleet, { approvals: [approval] })
  fleet.settle()
  assert.equal(
    [fleet.versions(), fleet.policy.status?.stage, fleet.policy.status?.phase],
    [{ '2.0': 4 }, 'others', 'Complete'],
  )
})

test('a stage that selects no machine blocks the rollout', () => {
  const stages = [{ name: 'canary', machineSelector: { matchLabels: { canray: 'yes' } } }]
  const fleet = fleetOf({ stages })
  fleet.settle()
  assert.equal(fleet.versions(), { '1.0': 3 })
  assert.match(progressMessage(fleet), /stage canary selects no machine/)
})

test('failures within the budget are tolerated, and one more halts the rollout until it is approved', () => {
  const fleet = fleetOf({ failureBudget: 1 }, ['a', 'b', 'c', 'd'])
  fleet.settle({ bad: ['2.0'] })
  assert.equal([fleet.policy.status?.phase, fleet.policy.status?.failed], ['Halted', 2])
  assert.is(fleet.policy.status?.awaiting?.approval, failuresApproval('2.0', 2))
  edit(fleet, { approvals: [failuresApproval('2.0', 2)] })
  fleet.settle()
  assert.equal([fleet.versions(), fleet.policy.status?.phase], [{ '1.0': 2, '2.0': 2 }, 'Incomplete'])
})

test('another release is rolled out in spite of a blocked one', () => {
  const fleet = fleetOf({})
  fleet.settle({ bad: ['2.0'] })
  edit(fleet, { release: { version: '2.1' } })
  fleet.settle({ bad: ['2.0'] })
  assert.equal([fleet.versions(), fleet.policy.status?.phase], [{ '2.1': 3 }, 'Complete'])
  assert.equal(
    fleet.policy.status?.blocked?.map(({ version }) => version),
    ['2.0'],
  )
})

test('a rollback uses the same reboot locks as an update', () => {
  const fleet = fleetOf({}, ['a', 'b', 'c', 'd'])
  fleet.settle()
  edit(fleet, { approvals: [rollbackApproval('2.0')] })
  let most = 0
  for (let round = 0; round < 200; round++) {
    fleet.control()
    for (const name of fleet.machines.keys()) {
      fleet.drain(name)
      fleet.play(name)
    }
    most = Math.max(most, fleet.down.length)
  }
  assert.equal([fleet.versions(), fleet.policy.status?.phase, most], [{ '1.0': 4 }, 'RolledBack', 1])
})

test('a rollback skips machines whose probation has ended', () => {
  const fleet = fleetOf({ failureAction: 'rollback', probation: '1h', maxUnavailable: 1 }, ['a', 'b', 'c'])
  while ((fleet.versions()['2.0'] ?? 0) < 1 || fleet.down.length > 0) {
    fleet.control()
    for (const name of fleet.machines.keys()) {
      fleet.drain(name)
      fleet.play(name)
    }
  }
  fleet.pass(61 * MINUTE_MS)
  fleet.settle({ bad: ['2.0'] })
  assert.equal([fleet.versions(), fleet.policy.status?.failed], [{ '1.0': 2, '2.0': 1 }, 1])
})

test('without a release, machines reboot when their packages require it', () => {
  const { release: _, stages: __, ...spec } = policyOf({}).spec
  const fleet = new Fleet(
    [policyOf(spec)],
    ['a', 'b'].map((name) => machineOf(name)),
  )
  const packages = { phase: 'Staged', engine: 'packages', version: '6.1.1', staged: { version: '6.1.2' } } as const
  fleet.change('a', (machine) => ({ ...machine, status: { ...machine.status, update: packages } }))
  fleet.control()
  assert.equal([lockHolders(fleet), get(fleet, 'b').spec], [['a'], undefined])
  const more = { ...packages, staged: { version: '6.1.2, libc6' } }
  fleet.change('a', (machine) => ({ ...machine, status: { ...machine.status, update: more } }))
  fleet.control()
  assert.equal([lockHolders(fleet), get(fleet, 'a').spec?.desiredUpdate?.version], [['a'], '6.1.2, libc6'])
  fleet.settle()
  assert.equal([get(fleet, 'a').status?.bootID, get(fleet, 'a').spec?.desiredUpdate], ['a-2', undefined])
  assert.equal([get(fleet, 'b').status?.bootID, fleet.policy.status?.phase], ['b-1', 'Complete'])
})

test('a failed package update halts the rollout until the machine is repaired or the failure is approved', () => {
  const { release: _, stages: __, ...spec } = policyOf({}).spec
  const fleet = new Fleet(
    [policyOf(spec)],
    ['a', 'b'].map((name) => machineOf(name)),
  )
  const report = (name: string, update: object) =>
    fleet.change(name, (machine) => {
      const { bootID = '' } = machine.status ?? {}
      const reported = { phase: 'Staged', engine: 'packages', version: '6.1.1', bootID, ...update } as const
      return { ...machine, status: { ...machine.status, update: reported } }
    })
  for (const name of ['a', 'b']) report(name, { staged: { version: '6.1.2' } })
  fleet.control()
  const name = allow(fleet)
  fleet.play(name)
  fleet.play(name)
  report(name, { phase: 'Failed', message: 'web.service has failed' })
  fleet.control()
  assert.equal([fleet.policy.status?.phase, lockHolders(fleet)], ['Halted', [name]])
  assert.match(fleet.policy.status?.haltedReason ?? '', /its update failed: web\.service has failed$/)
  edit(fleet, { maxUnavailable: 2, approvals: [fleet.policy.status?.awaiting?.approval ?? ''] })
  fleet.control()
  assert.is(lockHolders(fleet).length, 2)
  edit(fleet, { maxUnavailable: 1, approvals: [] })
  report(name, { phase: 'Confirmed' })
  fleet.settle()
  fleet.pass(MINUTE_MS)
  fleet.settle()
  const boots = [...fleet.machines.values()].map(({ status }) => status?.bootID)
  assert.equal([fleet.policy.status?.phase, boots], ['Complete', ['a-2', 'b-2']])
})

test('a manually requested reboot waits for a reboot lock', () => {
  const fleet = fleetOf({})
  fleet.settle()
  for (const name of ['a', 'b'])
    fleet.change(name, (machine) => {
      const { annotations, ...metadata } = machine.metadata
      return { ...machine, metadata: { ...metadata, annotations: { ...annotations, [REBOOT_REQUEST]: `${name}-2` } } }
    })
  for (const name of ['a', 'b']) fleet.play(name)
  fleet.control()
  assert.is(lockHolders(fleet).length, 1)
  fleet.settle()
  const boots = [...fleet.machines.values()].map(({ status }) => status?.bootID)
  assert.equal([boots, fleet.versions(), fleet.policy.status?.phase], [['a-3', 'b-3', 'c-2'], { '2.0': 3 }, 'Complete'])
})

test('the messages about a requested reboot do not call it an update', () => {
  const fleet = new Fleet([policyOf({})], [machineOf('a'), machineOf('b')])
  const progress = () => fleet.policy.status?.conditions?.find(({ type }) => type === 'Progressing')?.message
  fleet.settle()
  fleet.change('a', (machine) => ({
    ...machine,
    metadata: { ...machine.metadata, annotations: { [REBOOT_REQUEST]: machine.status?.bootID ?? '' } },
  }))
  fleet.play('a')
  fleet.control()
  assert.is(progress(), '1 of 2 need no reboot; rebooting: a')
  fleet.settle()
  assert.is(describeUpdate(fleet.policy).summary, 'has completed its reboots: no further reboot is pending')
})

test('a requested reboot whose drain times out is recorded, and the policy is not complete until it succeeds', () => {
  const fleet = fleetOf({})
  fleet.settle()
  fleet.change('a', (machine) => ({
    ...machine,
    metadata: { ...machine.metadata, annotations: { [REBOOT_REQUEST]: 'a-2' } },
  }))
  fleet.play('a')
  for (let minute = 0; minute < 15; minute++) {
    fleet.control()
    fleet.pass(MINUTE_MS)
  }
  const obstacle = () => get(fleet, 'a').metadata.annotations?.[REBOOT_BLOCKED]
  assert.match(obstacle() ?? '', 'the drain timed out')
  assert.equal([lockHolders(fleet), fleet.policy.status?.phase], [[], 'RollingOut'])
  fleet.pass(10 * MINUTE_MS)
  fleet.settle()
  assert.equal([obstacle(), fleet.policy.status?.phase], [undefined, 'Complete'])
})

test('strategy immediate skips limits and drains, and strategy off reboots nothing', () => {
  const fleet = stage(fleetOf({ strategy: 'reboot' }))
  assert.is(lockHolders(fleet).length, 3)
  fleet.control()
  assert.is(get(fleet, 'a').spec?.unschedulable, undefined)
  fleet.settle()
  assert.equal(fleet.versions(), { '2.0': 3 })
  const off = fleetOf({ strategy: 'off' })
  off.settle()
  assert.equal([off.versions(), get(off, 'a').status?.update?.phase], [{ '1.0': 3 }, 'Staged'])
})

test('a machine follows the oldest policy that selects it, and the other policy reports the overlap', () => {
  const old = policyOf({ release, stages: ALL, machineSelector: { matchLabels: { rack: 'a' } } }, 'old')
  const young = policyOf({ release: { version: '3.0' }, stages: ALL }, 'young')
  young.metadata.creationTimestamp = new Date(START.getTime() + 1).toISOString()
  const fleet = new Fleet([young, old], [inRack('a')('1'), inRack('b')('1')])
  fleet.settle()
  assert.equal(fleet.versions(), { '2.0': 1, '3.0': 1 })
  const accepted = fleet.policy.status?.conditions?.find(({ type }) => type === 'Accepted')
  assert.equal([accepted?.reason, accepted?.message], ['Overlapping', 'a1 follows old'])
  fleet.machines.delete('b1')
  fleet.settle()
  assert.is(progressMessage(fleet), 'a1 follows old')
})

test('an invalid policy grants no reboot lock and reports why', () => {
  const fleet = fleetOf({ soak: 'a while' })
  fleet.settle()
  assert.equal([fleet.versions(), fleet.policy.status?.phase], [{ '1.0': 3 }, 'Invalid'])
  assert.match(condition(fleet, 'Accepted')?.message ?? '', /^spec\.soak: "a while" is not a valid duration/)
})

test('the machines of a deleted policy are uncordoned', () => {
  const fleet = stage(fleetOf({}))
  const [name = ''] = lockHolders(fleet)
  fleet.control()
  assert.is(get(fleet, name).spec?.unschedulable, true)
  fleet.policies.clear()
  fleet.control()
  const { metadata, spec } = get(fleet, name)
  assert.equal([metadata.annotations, spec], [{}, { unschedulable: false }])
})

test('a manually revoked reboot lock is not used', () => {
  const fleet = fleetOf({ maxUnavailable: 0 })
  const { policy } = fleet
  edit(fleet, { maxUnavailable: 1 })
  const name = allow(fleet)
  edit(fleet, { maxUnavailable: policy.spec.maxUnavailable })
  fleet.policies.set('base', { ...fleet.policy, status: { ...fleet.policy.status, holders: [] } })
  fleet.settle()
  assert.equal([fleet.versions(), get(fleet, name).spec?.unschedulable], [{ '1.0': 3 }, false])
})

test('a machine whose volumes are to move loses an unused reboot lock, stays cordoned, and gets no other', () => {
  const fleet = stage(fleetOf({}, ['a']))
  fleet.control()
  assert.equal(lockHolders(fleet), ['a'])
  fleet.change('a', (machine) => ({ ...machine, spec: { ...machine.spec, drain: { id: 'x', moveVolumes: true } } }))
  fleet.settle()
  fleet.pass(60 * MINUTE_MS)
  fleet.settle()
  assert.equal([lockHolders(fleet), get(fleet, 'a').spec?.unschedulable], [[], true])
  assert.not.ok(fleet.versions()[release.version])
})

test.run()
