import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  DataCopy,
  Machine,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  VolumeBackup,
  VolumeTransfer,
} from '../../../../crds/index.ts'
import { KEEP_UNTIL, PREVIOUS_RECLAIM_POLICY, RELEASE_TIME, SOLE_REQUEST } from '../../../../crds/keys/volumes.ts'
import { UNDO_PERIODS } from '../../../../crds/machine/agent-features.ts'
import { isFinished, type TransferStatus } from '../../../../crds/machine/volume-transfer.ts'
import { INPUT_STRIDE } from '../../../support/inputs/input-counts.ts'
import { Simulation } from './simulation.ts'

const test = suite('one transfer for a whole application')
const CLAIMS = ['data', 'wal', 'logs']
const ORIGINALS = CLAIMS.map((name) => `old-${name}`)
const AT_ONCE = { annotations: { [SOLE_REQUEST]: 'true' } }
const RESTORE = { claimName: 'data', backupName: 'data' }
const RESET = { claimName: 'data', empty: true }
const REVERT = { claimName: 'data', copyName: 'old-data' }

function createFleet(): Simulation {
  const fleet = new Simulation().addApplication(CLAIMS)
  for (const name of CLAIMS) fleet.addBackup(name, 'PersistentVolumeClaim', { setMembers: CLAIMS })
  return fleet
}

/** Records the original volumes as kept copies. */
function recordKeptCopies(fleet: Simulation, reason: string): void {
  const status = { role: 'Kept', state: 'Present', reason, lastUsedTime: new Date(fleet.nowMs).toISOString() }
  for (const name of CLAIMS) {
    const owner = { kind: 'PersistentVolumeClaim', namespace: 'shop', name }
    fleet.put(DataCopy, `old-${name}`, { spec: { owner, machineName: 'm1', volumeName: `old-${name}` }, status })
  }
}

async function request(fleet: Simulation, name: string, spec: object): Promise<TransferStatus> {
  await fleet.transfer(name, spec)
  await fleet.advance(6_000)
  return fleet.status(name)
}

function listSwitched(fleet: Simulation): string[] {
  return CLAIMS.filter((claim) => fleet.mountable(claim)?.startsWith('pvc-'))
}

for (const [operation, spec] of Object.entries({ restore: RESTORE, move: { claimName: 'data' } })) {
  test(`a ${operation} of one claim includes the others, and stops the pod once`, async () => {
    const fleet = createFleet()
    const { members } = await request(fleet, 't', spec)
    assert.equal([members?.length, listSwitched(fleet), fleet.stoppedPods], [3, CLAIMS, ['db-0']])
  })

  test(`a ${operation} that is canceled at any step switches all claims or none`, async () => {
    const outcomes = new Set<number>()
    for (let faultStep = 0, lastStep = 0; faultStep <= lastStep; faultStep += INPUT_STRIDE) {
      const fleet = createFleet()
      fleet.put(VolumeTransfer, 't', { metadata: AT_ONCE, spec })
      const steps = await fleet.run((step) => step === faultStep && fleet.delete(VolumeTransfer, 't'), faultStep)
      lastStep = steps + INPUT_STRIDE
      await fleet.advance(60_000)
      assert.ok(fleet.list(VolumeTransfer).every(isFinished))
      outcomes.add(listSwitched(fleet).length)
    }
    assert.equal([...outcomes], [0, 3])
  })
}

test('only the members that the client has not created are added', async () => {
  const fleet = createFleet()
  await fleet.transfer('first', RESTORE)
  await request(fleet, 'second', { claimName: 'wal', backupName: 'wal' })
  assert.equal([listSwitched(fleet), fleet.list(VolumeTransfer).length], [CLAIMS, 3])
})

test('a restore into a new claim leaves the application unchanged', async () => {
  const fleet = createFleet()
  const { phase } = await request(fleet, 't', { ...RESTORE, claimName: 'copy' })
  assert.equal([phase, listSwitched(fleet), fleet.stoppedPods], ['Succeeded', [], []])
})

test('a move of a claim that is in place brings the others to it', async () => {
  const fleet = createFleet()
  fleet.addClaim('data', 'm2')
  await request(fleet, 't', { claimName: 'data', machineName: 'm2' })
  assert.equal(
    CLAIMS.map((claim) => fleet.locate(claim)),
    ['m2', 'm2', 'm2'],
  )
})

function recordMissingWal(fleet: Simulation, isDiskAbsent: boolean): Simulation {
  const owner = { kind: 'PersistentVolumeClaim', namespace: 'shop', name: 'wal' }
  const status = { role: 'Current', state: 'Missing', report: { state: 'Missing', isDiskAbsent } }
  fleet.put(DataCopy, 'old-wal', { spec: { owner, machineName: 'm1', volumeName: 'old-wal' }, status })
  return fleet
}

test('a move leaves a claim whose directory was deleted', async () => {
  const fleet = recordMissingWal(createFleet(), false)
  await request(fleet, 't', { claimName: 'data' })
  assert.equal(listSwitched(fleet), ['data', 'logs'])
})

test('a single claim can be restored off a machine that is not ready', async () => {
  const fleet = new Simulation().addApplication(CLAIMS)
  fleet.addBackup('data', 'PersistentVolumeClaim')
  fleet.setReady('m1', false)
  await request(fleet, 't', RESTORE)
  assert.equal([listSwitched(fleet), fleet.locate('data')], [['data'], 'm2'])
})

const LOCAL = { spec: { csi: null, local: { path: '/mnt' } } }
const ALONE = { group: { name: 'g', claimNames: ['data'] } }
const REFUSALS: readonly (readonly [string, object, ((fleet: Simulation) => unknown)?])[] = [
  ['pvc/wal from the same instant is missing', RESTORE, (fleet) => fleet.delete(VolumeBackup, 'wal')],
  ['pvc/wal would keep data from another time', { ...RESTORE, ...ALONE }],
  ['which would stay behind', { claimName: 'data', ...ALONE }],
  ['flotilla volume reset pvc/shop/data pvc/shop/logs pvc/shop/wal', RESET],
  ['which has data', RESET, (fleet) => fleet.setReady('m1', false)],
  ['its disk is not mounted on m1', { claimName: 'data' }, (fleet) => recordMissingWal(fleet, true)],
  [
    'tied to its machine',
    { claimName: 'data' },
    (fleet) => recordMissingWal(fleet, true).put(PersistentVolume, 'old-wal', LOCAL),
  ],
  ['has no kept copy old-wal', { ...REVERT, copyName: 'old-wal' }, (fleet) => recordKeptCopies(fleet, 'Moved')],
]

for (const [message, spec, prepare] of REFUSALS)
  test(`refuses, and adds no member: ${message}`, async () => {
    const fleet = createFleet()
    prepare?.(fleet)
    assert.match((await request(fleet, 't', spec)).message ?? '', message)
    assert.equal([listSwitched(fleet), fleet.list(VolumeTransfer).length], [[], 1])
  })

test('a reset includes the claims that were lost with it', async () => {
  const fleet = createFleet()
  fleet.delete(Machine, 'm1')
  await request(fleet, 't', RESET)
  assert.equal([listSwitched(fleet), fleet.locate('data')], [CLAIMS, 'm2'])
})

test('a group resets exactly its claims', async () => {
  const fleet = createFleet()
  await request(fleet, 't', { ...RESET, ...ALONE })
  assert.equal(listSwitched(fleet), ['data'])
})

test('a revert to a copy includes the claims that switched with it, also without their transfers', async () => {
  const fleet = createFleet()
  await request(fleet, 't', RESTORE)
  for (const { metadata } of fleet.list(VolumeTransfer)) fleet.delete(VolumeTransfer, metadata.name)
  await fleet.run()
  recordKeptCopies(fleet, 'Replaced')
  await request(fleet, 'back', REVERT)
  assert.equal(
    CLAIMS.map((claim) => fleet.mountable(claim)),
    ORIGINALS,
  )
})

function deleteClaimsInUse(): Simulation {
  const fleet = createFleet()
  fleet.delete(Pod, 'db-0')
  for (const name of CLAIMS) {
    fleet.delete(PersistentVolumeClaim, name)
    fleet.put(PersistentVolume, `old-${name}`, {
      metadata: { annotations: { [PREVIOUS_RECLAIM_POLICY]: 'Delete' } },
      spec: { persistentVolumeReclaimPolicy: 'Retain', claimRef: { uid: 'deleted' }, capacity: { storage: '3Gi' } },
    })
  }
  recordKeptCopies(fleet, 'DeletedInUse')
  return fleet
}

test('a revert recreates the claims that were deleted in use', async () => {
  const fleet = deleteClaimsInUse()
  await request(fleet, 'back', REVERT)
  assert.equal(
    CLAIMS.map((claim) => fleet.mountable(claim)),
    ORIGINALS,
  )
  assert.is(fleet.get(PersistentVolumeClaim, 'wal')?.spec.resources?.requests?.storage, '3Gi')
  assert.is(fleet.get(PersistentVolume, 'old-wal')?.spec.persistentVolumeReclaimPolicy, 'Delete')
})

for (const late of ['old-data', 'old-wal'])
  test(`a revert waits for the record of ${late}, and then includes every claim`, async () => {
    const fleet = deleteClaimsInUse()
    const record = fleet.get(DataCopy, late) ?? {}
    fleet.delete(DataCopy, late)
    await request(fleet, 'back', REVERT)
    fleet.put(DataCopy, late, record)
    await fleet.advance(6_000)
    const volumes = CLAIMS.map((claim) => fleet.mountable(claim))
    assert.equal([fleet.status('back').phase, volumes], ['Succeeded', ORIGINALS])
  })

test('a revert fails if the record of its copy never appears, and at once if the copy is unknown', async () => {
  const fleet = deleteClaimsInUse()
  fleet.delete(DataCopy, 'old-data')
  const unknown = await request(fleet, 'typo', { ...REVERT, copyName: 'odl-data' })
  assert.match(unknown.message ?? '', 'has no kept copy odl-data')
  await request(fleet, 'back', REVERT)
  await fleet.advance(30_000)
  assert.match(fleet.status('back').message ?? '', 'has no kept copy old-data')
})

const DIRECTORY = 'pvc-4c1eb615-658a-482f-b151-874f487191a9'
const UNDELETE = { claimName: 'data', copyName: DIRECTORY }

/** Leaves the volume as it is until its machine has set the directory aside. */
async function deleteUnusedClaim(): Promise<Simulation> {
  const fleet = new Simulation()
  fleet.addClaim('data', 'm1', DIRECTORY)
  fleet.put(Machine, 'm1', { status: { agentFeatures: { version: '1', names: [UNDO_PERIODS] } } })
  await fleet.run()
  fleet.isRemovalDelayed = true
  fleet.delete(PersistentVolumeClaim, 'data')
  await fleet.run()
  return fleet
}

test('a revert waits until the machine has deleted and reported the volume of a deleted claim', async () => {
  const fleet = await deleteUnusedClaim()
  await request(fleet, 'back', UNDELETE)
  fleet.isRemovalDelayed = false
  await fleet.advance(2_000)
  fleet.put(DataCopy, DIRECTORY, { status: { report: { volume: { state: 'Deleted' } } } })
  await fleet.advance(6_000)
  assert.equal([fleet.status('back').phase, fleet.mountable('data')], ['Succeeded', DIRECTORY])
})

test('a revert names the machine that has yet to report the data of a deleted claim', async () => {
  const fleet = await deleteUnusedClaim()
  await request(fleet, 'slow', UNDELETE)
  await fleet.advance(30_000)
  assert.match(fleet.status('slow').message ?? '', 'm1 has not yet reported the deleted data')
  fleet.setReady('m1', false)
  await fleet.run()
  assert.match((await request(fleet, 'down', UNDELETE)).message ?? '', 'on m1, which is not ready; start that machine')
})

test('claims that were deleted with their namespace are reverted together, although their records are new', async () => {
  const fleet = createFleet()
  for (const [prefix, ageMs] of [
    ['earlier', 3_600_000],
    ['gone', 1_000],
  ] as const) {
    const annotations = {
      [RELEASE_TIME]: new Date(fleet.nowMs - ageMs).toISOString(),
      [KEEP_UNTIL]: new Date(fleet.nowMs + 3_600_000).toISOString(),
    }
    for (const claim of CLAIMS) {
      const name = `${prefix}-${claim}`
      fleet.put(PersistentVolume, name, fleet.get(PersistentVolume, `old-${claim}`) ?? {})
      const spec = { persistentVolumeReclaimPolicy: 'Retain', claimRef: { uid: 'deleted' } }
      fleet.put(PersistentVolume, name, { metadata: { name, annotations }, spec })
    }
  }
  await fleet.run()
  await request(fleet, 'back', { claimName: 'data', copyName: 'gone-data' })
  for (const claim of CLAIMS) assert.is(fleet.mountable(claim), `gone-${claim}`)
})

test.run()
