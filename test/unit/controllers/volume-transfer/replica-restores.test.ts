import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { describeSharedMachines } from '../../../../bin/cli/volumes/shared-machines.ts'
import { Machine, Pod, StatefulSet, VolumeTransfer } from '../../../../crds/index.ts'
import { CLAIMS_ANNOTATION } from '../../../../crds/keys/backups.ts'
import { ofReplicas } from '../../../support/backups/backup-records.ts'
import { buildPodSpec, Simulation } from './simulation.ts'

const test = suite('replacing the data of replicas')
const CLAIMS = [0, 1, 2].flatMap((ordinal) => [`data-pg-${ordinal}`, `wal-pg-${ordinal}`])
const ORIGINALS = CLAIMS.map((name) => `old-${name}`)
const HOMES = ['m1', 'm1', 'm2', 'm2', 'm3', 'm3']
const SAVED = ['data-pg-2', 'wal-pg-2']
const RESTORE = { claimName: 'data-pg-0', backupName: 'data-pg-2' }

function addBackups(fleet: Simulation): Simulation {
  const status = { ...ofReplicas(), setID: 'standby', setMembers: SAVED }
  for (const name of SAVED) fleet.addBackup(name, 'PersistentVolumeClaim', status)
  return fleet
}

function createFleet(annotations: object = { [CLAIMS_ANNOTATION]: 'replicas' }): Simulation {
  const fleet = new Simulation()
  const volumeClaimTemplates = [{ metadata: { name: 'data' } }, { metadata: { name: 'wal' } }]
  const spec = { replicas: 0, volumeClaimTemplates, template: { spec: buildPodSpec([]) } }
  fleet.put(StatefulSet, 'pg', { metadata: { annotations }, spec })
  for (const [index, name] of CLAIMS.entries()) fleet.addClaim(name, HOMES[index])
  return addBackups(fleet)
}

async function succeed(fleet: Simulation, name: string, spec: object): Promise<void> {
  await fleet.transfer(name, spec)
  await fleet.advance(6_000)
  assert.is(fleet.status(name).phase, 'Succeeded', fleet.status(name).message)
}

const listVolumes = (fleet: Simulation) => CLAIMS.map((claim) => fleet.mountable(claim))
const listMachines = (fleet: Simulation) => CLAIMS.map((claim) => fleet.locate(claim))
const listEmptied = (fleet: Simulation) =>
  fleet.list(VolumeTransfer).flatMap(({ spec }) => (spec.empty ? spec.claimName : []))

test('all members get the same backup on their own machines, and are reverted together', async () => {
  const fleet = createFleet()
  await succeed(fleet, 't', RESTORE)
  const backups = fleet.list(VolumeTransfer).map(({ spec }) => spec.backupName)
  assert.equal(backups, [...SAVED, ...SAVED, ...SAVED])
  assert.equal(listMachines(fleet), HOMES)
  assert.equal(describeSharedMachines(fleet.list(VolumeTransfer)), [])
  await succeed(fleet, 'back', { claimName: 'data-pg-1', copyName: 'old-data-pg-1' })
  assert.equal(listVolumes(fleet), ORIGINALS)
})

test('old and restored data are never mountable at the same time', async () => {
  const fleet = createFleet()
  await fleet.transfer('t', RESTORE)
  fleet.nowMs += 6_000
  await fleet.run(() => {
    const prefixes = listVolumes(fleet).flatMap((name) => name?.slice(0, 3) ?? [])
    assert.ok(new Set(prefixes).size <= 1)
  }, 7)
  assert.is(fleet.status('t').phase, 'Succeeded')
})

test('the member of a lost machine is restored elsewhere, and emptied by a revert', async () => {
  const fleet = createFleet()
  fleet.setReady('m3', false)
  await succeed(fleet, 't', RESTORE)
  assert.not.ok(listMachines(fleet).includes('m3'))
  fleet.delete(Machine, 'm3')
  await succeed(fleet, 'back', { claimName: 'data-pg-0', revertTransferName: 't' })
  assert.equal([listVolumes(fleet).slice(0, 4), listEmptied(fleet)], [ORIGINALS.slice(0, 4), SAVED])
})

test('a restore that puts two members on one machine names the move that separates them', async () => {
  const fleet = createFleet()
  fleet.setReady('m3', false)
  await succeed(fleet, 't', RESTORE)
  const [warning = '', ...others] = describeSharedMachines(fleet.list(VolumeTransfer))
  assert.match(warning, '"flotilla volume move pvc/shop/data-pg-2"')
  assert.equal(others, [])
  fleet.setReady('m3', true)
  await succeed(fleet, 'move', { claimName: 'data-pg-2' })
  assert.equal(listMachines(fleet), HOMES)
})

function startPod(fleet: Simulation, ordinal: number): void {
  fleet.put(Pod, `pg-${ordinal}`, {
    metadata: { ownerReferences: [{ kind: 'StatefulSet', name: 'pg', controller: true }] },
    spec: buildPodSpec([`data-pg-${ordinal}`, `wal-pg-${ordinal}`], { nodeName: `m${ordinal + 1}` }),
    status: { phase: 'Running' },
  })
}

test('a pod that remains on a lost machine does not block the restore of its own claim', async () => {
  const fleet = createFleet()
  startPod(fleet, 0)
  fleet.setReady('m1', false)
  await succeed(fleet, 't', RESTORE)
  assert.not.ok(listMachines(fleet).includes('m1'))
  assert.equal([listMachines(fleet).slice(2), fleet.stoppedPods], [HOMES.slice(2), ['pg-0']])
})

test('members that start during a restore are stopped before any gets the restored data', async () => {
  const fleet = createFleet()
  await fleet.transfer('t', RESTORE)
  fleet.nowMs += 6_000
  await fleet.run(() => {
    if (fleet.status('t').machineName && fleet.get(StatefulSet, 'pg')?.spec.replicas === 0) {
      fleet.put(StatefulSet, 'pg', { spec: { replicas: 3 } })
      for (const ordinal of [0, 1, 2]) startPod(fleet, ordinal)
    }
    if (listVolumes(fleet).some((name) => name && !ORIGINALS.includes(name))) assert.is(fleet.stoppedPods.length, 3)
  })
  assert.equal([fleet.status('t').phase, listMachines(fleet)], ['Succeeded', HOMES])
})

test('a new fleet gets the claims of all members, on different machines', async () => {
  const fleet = addBackups(new Simulation())
  await succeed(fleet, 't', RESTORE)
  assert.equal(listMachines(fleet).sort(), HOMES)
  assert.is(fleet.locate('data-pg-1'), fleet.locate('wal-pg-1'))
})

test('an import empties the corresponding claims of the other members', async () => {
  const fleet = createFleet()
  await succeed(fleet, 't', { claimName: 'data-pg-0', import: {} })
  assert.equal(listEmptied(fleet), ['data-pg-1', 'data-pg-2'])
})

test('an explicit group cannot leave out a member', async () => {
  const fleet = createFleet()
  fleet.addGroup('g', SAVED, (backupName) => ({ backupName }))
  await fleet.run()
  assert.match(fleet.status('g-data-pg-2').message ?? '', 'pvc/data-pg-0 would keep data from another time')
})

test('without the annotation, the other members keep their data', async () => {
  const fleet = createFleet({})
  await succeed(fleet, 't', RESTORE)
  assert.equal(listVolumes(fleet).slice(2), ORIGINALS.slice(2))
})

test.run()
