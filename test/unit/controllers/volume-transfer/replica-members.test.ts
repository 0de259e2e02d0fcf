import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan as planDrain } from '../../../../controllers/drain/requests/plan.ts'
import { plan as schedule } from '../../../../controllers/scheduler/plan.ts'
import { asUnits } from '../../../../controllers/scheduler/pods.ts'
import { planRebuild, type Rebuild } from '../../../../controllers/volume-transfer/rebuild.ts'
import { planSeparation } from '../../../../controllers/volume-transfer/separation.ts'
import { newPod } from '../../../../controllers/workloads/stateful-set/pod.ts'
import { DataCopy, Machine, PersistentVolume, Pod, StatefulSet, VolumeTransfer } from '../../../../crds/index.ts'
import { CLAIMS_ANNOTATION } from '../../../../crds/keys/backups.ts'
import { RESTORED_FROM } from '../../../../crds/keys/volumes.ts'
import { withDrain } from '../../../../crds/machine/drain.ts'
import { directoryMachine } from '../../../../crds/machine/volume-directories.ts'
import { isDiverged, isKept } from '../../../../lib/domain/data-copies/copies.ts'
import { describeMachineData } from '../../../../lib/domain/data-copies/on-machine.ts'
import { buildPodSpec, DAY_MS, Simulation } from './simulation.ts'

const test = suite('members of a replicated StatefulSet')
const LABELS = { app: 'db' }
const UNDECLARED = { metadata: { annotations: { [CLAIMS_ANNOTATION]: null } } }

function startPod(fleet: Simulation, ordinal: number, nodeName: string | undefined): void {
  const state = { running: { startedAt: new Date(fleet.nowMs).toISOString() } }
  fleet.put(Pod, `db-${ordinal}`, {
    metadata: { labels: LABELS, ownerReferences: [{ kind: 'StatefulSet', name: 'db', uid: 'db', controller: true }] },
    spec: buildPodSpec([`data-db-${ordinal}`], { nodeName }),
    status: { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }], containerStatuses: [{ state }] },
  })
}

/** db-0 is on m1, db-1 on m2, and so on. */
async function start(replicas: number, machines = 3): Promise<Simulation> {
  const fleet = new Simulation()
  for (let number = 1; number <= machines; number++) fleet.setReady(`m${number}`, true)
  const template = { metadata: { labels: LABELS }, spec: buildPodSpec([]) }
  fleet.put(StatefulSet, 'db', {
    metadata: { annotations: { [CLAIMS_ANNOTATION]: 'replicas' } },
    spec: {
      replicas,
      selector: { matchLabels: LABELS },
      template,
      volumeClaimTemplates: [{ metadata: { name: 'data' } }],
    },
  })
  for (let ordinal = 0; ordinal < replicas; ordinal++) {
    fleet.addClaim(`data-db-${ordinal}`, `m${ordinal + 1}`)
    startPod(fleet, ordinal, `m${ordinal + 1}`)
  }
  await fleet.advance(60_000)
  return fleet
}

async function removeMachineOf(fleet: Simulation, ordinal: number): Promise<void> {
  fleet.delete(Machine, `m${ordinal + 1}`)
  fleet.delete(Pod, `db-${ordinal}`)
  await fleet.run()
  await fleet.advance(60_000)
}

function firstCopy(fleet: Simulation, ordinal = 0): DataCopy {
  return fleet.get(DataCopy, `old-data-db-${ordinal}`) as DataCopy
}

function planFor(fleet: Simulation, ordinal: number): Rebuild | undefined {
  return planRebuild(firstCopy(fleet, ordinal), fleet.observe())
}

function addLoad(fleet: Simulation, nodeName: string): void {
  for (const name of ['a', 'b']) fleet.put(Pod, name, { spec: buildPodSpec([], { nodeName }) })
}

test('a new member prefers a busy machine to that of another member', async () => {
  const fleet = await start(2)
  addLoad(fleet, 'm3')
  const set = fleet.get(StatefulSet, 'db') as StatefulSet
  fleet.put(Pod, 'db-2', newPod(set, { ordinal: 2, revision: 'r' }, set.spec.template))
  const actions = schedule({ units: asUnits(fleet.list(Pod)), machines: fleet.list(Machine), assumed: new Map() })
  const chosen = actions.flatMap((action) => (action.do === 'bind' ? action.machine : []))
  assert.equal(chosen, ['m3'])
})

/** db-0 runs on m1, and db-1 and db-2 are Pending with their volumes there. */
async function startCrowded(templates = ['data']): Promise<Simulation> {
  const fleet = await start(1)
  const term = { topologyKey: 'name', labelSelector: { matchLabels: LABELS } }
  const affinity = { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [term] } }
  const volumeClaimTemplates = templates.map((name) => ({ metadata: { name } }))
  fleet.put(StatefulSet, 'db', { spec: { replicas: 3, volumeClaimTemplates, template: { spec: { affinity } } } })
  const conditions = [{ type: 'PodScheduled', status: 'False', reason: 'Unschedulable' }]
  for (const ordinal of [1, 2]) {
    const claims = templates.map((name) => `${name}-db-${ordinal}`)
    for (const name of claims) fleet.addClaim(name, 'm1')
    startPod(fleet, ordinal, undefined)
    const status = { phase: 'Pending', conditions, containerStatuses: [] }
    fleet.put(Pod, `db-${ordinal}`, { spec: buildPodSpec(claims, { affinity }), status })
  }
  await fleet.run()
  return fleet
}

const separationOf = (fleet: Simulation, ordinal: number) =>
  planSeparation(fleet.get(Pod, `db-${ordinal}`) as Pod, fleet.observe())

function requestSeparation(fleet: Simulation, ordinal: number): string {
  const move = separationOf(fleet, ordinal).create
  assert.ok(move)
  fleet.put(VolumeTransfer, move.metadata.name, move)
  return move.metadata.name
}

test('Pending members move away one at a time as machines return, and the running one is left alone', async () => {
  const fleet = await startCrowded(['data', 'wal'])
  const running = fleet.get(Pod, 'db-0')
  for (const name of ['m2', 'm3']) fleet.setReady(name, false)
  for (const ordinal of [1, 2]) {
    const machine = `m${ordinal + 1}`
    assert.equal(separationOf(fleet, ordinal), {})
    fleet.setReady(machine, true)
    requestSeparation(fleet, ordinal)
    assert.equal(separationOf(fleet, 2), {})
    await fleet.run()
    assert.equal([fleet.locate(`data-db-${ordinal}`), fleet.locate(`wal-db-${ordinal}`)], [machine, machine])
  }
  assert.equal(fleet.get(Pod, 'db-0'), running)
  await fleet.advance(60_000)
  assert.equal(fleet.list(DataCopy).filter(isKept), [], 'a revert would choose the source of a move')
})

test('a separation is canceled if the member starts meanwhile', async () => {
  const fleet = await startCrowded()
  const name = requestSeparation(fleet, 1)
  fleet.delete(Pod, 'db-0')
  startPod(fleet, 1, 'm1')
  const running = fleet.get(Pod, 'db-1')
  await fleet.run()
  assert.equal([fleet.get(Pod, 'db-1'), fleet.locate('data-db-1')], [running, 'm1'])
  assert.is(fleet.get(VolumeTransfer, name), undefined)
})

test('a failed separation is retried after five minutes', async () => {
  const fleet = await startCrowded()
  const name = requestSeparation(fleet, 1)
  fleet.setReady('m1', false)
  await fleet.run()
  fleet.setReady('m1', true)
  assert.equal(separationOf(fleet, 1), {})
  await fleet.advance(301_000)
  assert.is(separationOf(fleet, 1).delete?.metadata.name, name)
})

const STAYING: Record<string, (fleet: Simulation) => unknown> = {
  'that runs': (fleet) => startPod(fleet, 1, 'm1'),
  'without the annotation': (fleet) => fleet.put(StatefulSet, 'db', UNDECLARED),
  'without a neighbor': (fleet) => fleet.delete(Pod, 'db-0'),
  'on a lost machine': (fleet) => fleet.setReady('m1', false),
  'whose claim another pod uses': (fleet) =>
    fleet.put(Pod, 'debug', { spec: buildPodSpec(['data-db-1'], { nodeName: 'm1' }) }),
}
for (const [situation, prepare] of Object.entries(STAYING))
  test(`a member ${situation} is not moved`, async () => {
    const fleet = await startCrowded()
    assert.ok(separationOf(fleet, 1).create)
    prepare(fleet)
    assert.equal(separationOf(fleet, 1), {})
  })

test('a move follows the load, unless the pod prefers otherwise or is a declared replica', async () => {
  const podAffinityTerm = { topologyKey: 'name', labelSelector: { matchLabels: LABELS } }
  const podAntiAffinity = { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 1, podAffinityTerm }] }
  const preferring = { ...UNDECLARED, spec: { template: { spec: { affinity: { podAntiAffinity } } } } }
  for (const [change, expected] of [
    [UNDECLARED, 'm2'],
    [preferring, 'm3'],
    [{}, 'm3'],
  ] as const) {
    const fleet = await start(2)
    addLoad(fleet, 'm3')
    fleet.put(StatefulSet, 'db', change)
    assert.is((await fleet.transfer('move', { claimName: 'data-db-0' })).machineName, expected)
  }
})

test('a move joins two replicas only on a machine that the user names', async () => {
  const fleet = await start(3)
  assert.match((await fleet.transfer('any', { claimName: 'data-db-0' })).message ?? '', 'other replicas are on m2, m3')
  assert.is((await fleet.transfer('named', { claimName: 'data-db-0', machineName: 'm2' })).phase, 'Succeeded')
})

test('the members of removed machines are rebuilt one at a time, apart, and keep their old volumes', async () => {
  const fleet = await start(5, 7)
  for (const ordinal of [0, 1]) await removeMachineOf(fleet, ordinal)
  assert.match(planFor(fleet, 1)?.message ?? '', 'waiting for the rebuild of db-0')
  await fleet.transfer('first', planFor(fleet, 0)?.create?.spec ?? {})
  assert.is(planFor(fleet, 0), undefined)
  assert.match(planFor(fleet, 1)?.message ?? '', 'waiting for db-0 to be healthy')
  startPod(fleet, 0, fleet.locate('data-db-0'))
  await fleet.transfer('second', planFor(fleet, 1)?.create?.spec ?? {})
  await fleet.advance(8 * DAY_MS)
  assert.equal([fleet.locate('data-db-0'), fleet.locate('data-db-1')], ['m6', 'm7'])
  assert.is(fleet.get(PersistentVolume, 'old-data-db-0')?.spec.persistentVolumeReclaimPolicy, 'Retain')
})

test('a member with a recorded survivor is rebuilt after a rolling reboot', async () => {
  const fleet = await start(3)
  await removeMachineOf(fleet, 0)
  fleet.put(DataCopy, 'old-data-db-0', { status: { hasSurvivor: true } })
  await fleet.advance(7 * DAY_MS)
  for (const ordinal of [1, 2]) startPod(fleet, ordinal, `m${ordinal + 1}`)
  assert.is(planFor(fleet, 0)?.reason, 'NoSuitableMachine')
  fleet.setReady('m4', true)
  assert.ok(planFor(fleet, 0)?.create)
})

test('a member is rebuilt on an empty machine that has the name of the removed one', async () => {
  const fleet = await start(3)
  const report = async (state: string): Promise<void> => {
    fleet.put(DataCopy, 'old-data-db-0', { status: { report: { state } } })
    await fleet.run()
  }
  await report('Missing')
  assert.is(planFor(fleet, 0), undefined)
  await removeMachineOf(fleet, 0)
  fleet.setReady('m1', true)
  startPod(fleet, 0, 'm1')
  await report('Present')
  assert.is(planFor(fleet, 0), undefined)
  await report('Missing')
  const { phase, machineName } = await fleet.transfer('rebuild', planFor(fleet, 0)?.create?.spec ?? {})
  assert.equal([phase, machineName], ['Succeeded', 'm1'])
})

test('the reset of an unreachable member has a second writer only without the annotation', async () => {
  for (const isShard of [true, false]) {
    const fleet = await start(2)
    if (isShard) fleet.put(StatefulSet, 'db', UNDECLARED)
    fleet.setReady('m1', false)
    await fleet.run()
    const { message = '' } = await fleet.transfer('reset', { claimName: 'data-db-0', empty: true })
    fleet.put(DataCopy, 'old-data-db-0', { status: { report: { lateWriteTime: new Date(fleet.nowMs).toISOString() } } })
    assert.equal([message.includes('may still be written'), isDiverged(firstCopy(fleet))], [isShard, isShard])
  }
})

test('a drain leaves and names a member that has no free machine, and a removal does not', async () => {
  const fleet = await start(3)
  const describeDrain = (remove = false): string => {
    const machine = fleet.put(Machine, 'm1', {
      spec: { unschedulable: true, taints: withDrain({}), drain: { id: 'a', moveVolumes: true, remove } },
      status: { conditions: ['Ready', 'Drained'].map((type) => ({ type, status: 'True' })) },
    }) as Machine
    const observed = fleet.observe()
    const action = planDrain({
      ...observed,
      machine,
      others: [],
      copies: [],
      residentUnits: [],
      getClaim: (_, name) => observed.getClaim(name),
      listVolumesOn: (name) => fleet.list(PersistentVolume).filter((volume) => directoryMachine(volume) === name),
      listSets: () => fleet.list(StatefulSet),
      listMachines: () => observed.machines,
    })
    return action?.do === 'report' ? action.progress.message : ''
  }
  assert.match(describeDrain(), 'pvc/shop/data-db-0 stays on m1')
  assert.is(describeDrain(true), 'moving pvc/shop/data-db-0')
  fleet.addClaim('files')
  assert.is(describeDrain(), 'moving pvc/shop/files')
  fleet.setReady('m4', true)
  assert.is(describeDrain(), 'moving pvc/shop/data-db-0')
})

const RESTORED = { metadata: { annotations: { [RESTORED_FROM]: '1@then' } } }
const OBSTACLES: Record<string, [(fleet: Simulation) => unknown, RegExp]> = {
  'without the annotation': [(fleet) => fleet.put(StatefulSet, 'db', UNDECLARED), /^$/],
  'whose machine is only lost': [(fleet) => fleet.setReady('m1', false), /^$/],
  'beside an unhealthy one': [(fleet) => fleet.setReady('m2', false), /db-1 to be healthy/],
  'without a majority': [(fleet) => removeMachineOf(fleet, 1), /half or more/],
  'without a free machine': [(fleet) => fleet.delete(Machine, 'm4'), /add a machine/],
  'after a site-wide outage': [(fleet) => [startPod(fleet, 1, 'm2'), startPod(fleet, 2, 'm3')], /have restarted/],
  'in a restored store': [(fleet) => fleet.put(PersistentVolume, 'old-data-db-0', RESTORED), /restored backup/],
}
for (const [situation, [prepare, message]] of Object.entries(OBSTACLES))
  test(`a member ${situation} is not rebuilt`, async () => {
    const fleet = await start(3, 4)
    await removeMachineOf(fleet, 0)
    assert.ok(planFor(fleet, 0)?.create)
    await prepare(fleet)
    assert.not.ok(planFor(fleet, 0)?.create)
    assert.match(planFor(fleet, 0)?.message ?? '', message)
  })

test('a claim is the only copy only without other members and backups', async () => {
  const fleet = await start(2)
  const describe = (hasBackups: boolean): string =>
    describeMachineData('m1', fleet.list(DataCopy), {
      listSets: () => fleet.list(StatefulSet),
      listBackups: () => (hasBackups ? fleet.observe().listBackups() : []),
      findPod: (_, name) => fleet.get(Pod, name),
      findMachine: (name) => fleet.get(Machine, name),
    }).join()
  assert.is(describe(false), 'm1 stores claim shop/data-db-0; it is replicated to db-1 (healthy)')
  fleet.put(StatefulSet, 'db', UNDECLARED)
  assert.match(describe(false), /^m1 stores claim .*db-1.*claims=replicas/)
  startPod(fleet, 1, 'm1')
  assert.match(describe(false), 'the only copy')
  assert.match(describe(true), /^m1 stores claim .*its backup of/)
})

test('a restore names the second writer, and keeps its late writes until they are reverted', async () => {
  const fleet = await start(1)
  fleet.put(StatefulSet, 'db', UNDECLARED)
  fleet.setReady('m1', false)
  await fleet.run()
  const claimName = 'data-db-0'
  const { message = '' } = await fleet.transfer('restore', { claimName, backupName: claimName })
  assert.match(message, /may still be written to .* m1/)
  fleet.setReady('m1', true)
  await fleet.advance(60_000)
  assert.not.ok(isDiverged(firstCopy(fleet)))

  fleet.put(DataCopy, 'old-data-db-0', { status: { report: { lateWriteTime: new Date(fleet.nowMs).toISOString() } } })
  await fleet.transfer('restore', { discardReplaced: true })
  await fleet.advance(30 * DAY_MS)
  assert.ok(isDiverged(firstCopy(fleet)))
  await fleet.transfer('revert', { claimName, copyName: 'old-data-db-0' })
  await fleet.transfer('again', { claimName, backupName: claimName })
  assert.equal(fleet.list(DataCopy).filter(isDiverged), [])
})

test.run()
