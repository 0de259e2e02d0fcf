// deadline: 900 s
/** Release 0.4.0 has no records of copies. An upgrade adopts its directories, first with mixed agents. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { Lab, Machine } from '../../../../bin/lab/index.ts'
import { type Copy, copiesOf } from '../../../../lib/domain/data-copies/copies.ts'
import type { FleetReport } from '../../../../lib/domain/diagnosis/report.ts'
import {
  installHosts,
  on,
  openSilentLab,
  untilSucceeds,
  untilUpgraded,
  upgradeHost,
} from '../../../support/lab/release-hosts.ts'
import { formatManifest, type Shells, StatefulWorkload } from '../../../support/lab/stateful-workload.ts'
import { suiteOf } from '../../../support/requirements.ts'
import { scenario } from '../../../support/scenario.ts'
import { removeTempDirs, tempDir } from '../../../support/temp-dir.ts'
import { DATA_REQUIREMENTS } from '../lab.ts'
import { eventually } from './clients.ts'

const test = suiteOf('copies of data from 0.4.0', { needs: [...DATA_REQUIREMENTS, 'git history'] })
const step = scenario(test)
let lab: Lab
/** Also the server, and so the first to be upgraded. */
let m1: Machine
let m2: Machine
let processesBefore: string[][]

const shells: Shells = { machines: ['m1', 'm2'], on: (name, script) => on(name === 'm1' ? m1 : m2, script) }
const movedClaim = new StatefulWorkload(shells, 'claim', 'moved-claim')
const movedUnit = new StatefulWorkload(shells, 'unit', 'moved-unit')
const restoredClaim = new StatefulWorkload(shells, 'claim', 'restored-claim')
const restoredUnit = new StatefulWorkload(shells, 'unit', 'restored-unit')
const unloaded = new StatefulWorkload(shells, 'unit', 'unloaded')
/** These two have run on both machines without a transfer. The second is unloaded. */
const failedOver = new StatefulWorkload(shells, 'unit', 'failed-over', { unitSpec: {} })
const ambiguous = new StatefulWorkload(shells, 'unit', 'ambiguous')
/** Moves while the agents are mixed. */
const traveler = new StatefulWorkload(shells, 'unit', 'traveler')
const MOVED = [movedClaim, movedUnit]
const RESTORED = [restoredClaim, restoredUnit]
const UNDISTURBED = [...MOVED, ...RESTORED, failedOver]
const ALL = [...UNDISTURBED, unloaded, ambiguous, traveler]

const flotilla = (line: string): Promise<string> => on(m1, `flotilla ${line}`)
const listProcesses = (): Promise<string[][]> => Promise.all(UNDISTURBED.map((workload) => workload.listProcesses()))

async function expectList(what: string, read: () => Promise<string[]>, expected: readonly string[]): Promise<void> {
  await eventually(`${what} are ${expected.join(', ')}`, async () => {
    const actual = (await read()).sort()
    assert.equal(actual, expected.toSorted(), actual.join(', '))
    return true
  })
}

async function listCopies({ owner }: StatefulWorkload): Promise<Copy[]> {
  return copiesOf(JSON.parse(await on(m1, 'kubectl get --raw /apis/flotilla.dev/v1/datacopies')).items, owner)
}

/** Each record is `MACHINE: Current`, or has the reason why it is kept. */
function expectRecords(workload: StatefulWorkload, ...expected: string[]): Promise<void> {
  const describe = ({ spec, status }: Copy): string => `${spec.machineName}: ${status?.reason ?? status?.role}`
  return expectList(`the records of ${workload.name}`, async () => (await listCopies(workload)).map(describe), expected)
}

function expectProblems(...expected: StatefulWorkload[]): Promise<void> {
  const listReported = async (): Promise<string[]> => {
    const { problems }: FleetReport = JSON.parse(await flotilla('status --all -o json'))
    const reported = ALL.filter(({ owner }) => problems.some(({ object }) => object.name === owner.name))
    return reported.map(({ name }) => name)
  }
  const names = expected.map(({ name }) => name)
  return expectList('the problems', listReported, names)
}

async function expectTransfersAdopted(): Promise<void> {
  for (const workload of MOVED) {
    await expectRecords(workload, 'm1: Current', 'm2: Moved')
    await workload.expectStored('m1: new', 'm2: old')
  }
  for (const workload of RESTORED) {
    await expectRecords(workload, 'm2: Current', 'm2: Replaced')
    await workload.expectStored('m2: old', 'm2: new')
  }
}

async function enableBackups(): Promise<void> {
  const address = `${m1.address}:8000`
  await on(m1, `systemd-run rclone serve restic --config '' --addr ${address} /var/repository`)
  await untilSucceeds(m1, 'the storage server', `exec 3<>/dev/tcp/${address.replace(':', '/')}`)
  const spec = { claims: {}, units: {}, suspend: true }
  const policy = { apiVersion: 'flotilla.dev/v1', kind: 'BackupPolicy', metadata: { name: 'default' }, spec }
  await on(m1, `echo '${JSON.stringify(policy)}' | kubectl create -f -`)
  await flotilla(`backups enable --repository rest:http://${address}/`)
}

test.after(async () => {
  await lab?.close({ removeData: true })
  removeTempDirs()
})

step('release 0.4.0 moves, restores, unloads and leaves state behind', async () => {
  const shared = tempDir()
  writeFileSync(join(shared, 'workloads.json'), formatManifest(ALL))
  lab = await openSilentLab()
  const hosts = await installHosts(lab, shared, '0.4.0', { hostNames: shells.machines, isPackaged: false })
  m1 = hosts[0] as Machine
  m2 = hosts[1] as Machine
  await on(m1, 'kubectl cordon m1; kubectl apply -f /opt/shared/workloads.json')
  await enableBackups()
  for (const workload of ALL) await workload.write('old')
  await flotilla('uncordon m1')

  const moves = MOVED.map(async (workload) => {
    await flotilla(`volume move ${workload.volume} --to m1`)
    await workload.write('new')
  })
  const restores = RESTORED.map(async (workload) => {
    await flotilla(`volume backup ${workload.volume}`)
    await workload.write('new')
    await flotilla(`volume restore ${workload.volume}`)
    await workload.expectRunning('m2: old')
  })
  await Promise.all([...moves, ...restores])
  for (const workload of [failedOver, ambiguous]) {
    await on(m1, `kubectl patch ${workload.volume} --type merge -p '{"spec":{"machineName":"m1"}}'`)
    await workload.expectRunning('m1: empty')
    await workload.write('new')
  }
  await flotilla(`unload ${unloaded.owner.name} ${ambiguous.owner.name}`)
  processesBefore = await listProcesses()
})

step('the upgraded server records the copies, also those of an older agent', async () => {
  await upgradeHost(m1)
  await untilUpgraded(m1, m1)
  await expectTransfersAdopted()
  for (const workload of [traveler, unloaded]) await expectRecords(workload, 'm2: Current')
})

step('a Unit moves from and to the older agent, and each source is discarded', async () => {
  for (const [source, target] of [
    ['m2', 'm1'],
    ['m1', 'm2'],
  ]) {
    await flotilla(`volume move ${traveler.volume} --to ${target}`)
    await traveler.expectRunning(`${target}: old`)
    await expectRecords(traveler, `${target}: Current`, `${source}: Moved`)
    await flotilla(`volume discard ${traveler.volume}`)
    await traveler.expectStored(`${target}: old`)
  }
  assert.equal(await listProcesses(), processesBefore)
})

step('the last agent adopts its directories, and nothing has restarted', async () => {
  const travelerBefore = await traveler.listProcesses()
  await upgradeHost(m2)
  await untilUpgraded(m1, m2)
  await expectRecords(unloaded, 'm2: Current')
  for (const workload of ALL) {
    const isReported = async (): Promise<boolean> =>
      (await listCopies(workload)).every(({ status }) => status?.report?.state === 'Present')
    await eventually(`the agents report each copy of ${workload.name}`, isReported)
  }
  await expectTransfersAdopted()
  await expectRecords(traveler, 'm2: Current')
  assert.equal(await listProcesses(), processesBefore)
  assert.equal(await traveler.listProcesses(), travelerBefore)
})

step('two candidates are both kept and reported', async () => {
  for (const workload of [failedOver, ambiguous]) await expectRecords(workload, 'm1: Current', 'm2: LeftBehind')
  await expectProblems(failedOver, ambiguous)
  for (const workload of [failedOver, ambiguous]) {
    await on(m1, `! flotilla volume discard ${workload.volume}`)
    await workload.expectStored('m1: new', 'm2: old')
  }
})

step('the unloaded Unit starts on its state, and each adopted copy can be brought back', async () => {
  await flotilla(`start ${unloaded.owner.name}`)
  await unloaded.expectRunning('m2: old')
  for (const { volume } of RESTORED) assert.match(await on(m1, `! flotilla volume discard ${volume} 2>&1`), 'only copy')
  await Promise.all(UNDISTURBED.map(({ volume }) => flotilla(`volume revert ${volume}`)))
  for (const workload of [...MOVED, failedOver]) await workload.expectRunning('m2: old')
  for (const workload of RESTORED) await workload.expectRunning('m2: new')
  await expectProblems(ambiguous)
})

test.run()
