// deadline: 120 s
/** The main flows that replace an application's data. test/faults/data has their failures. */
import { type BackupLab, DATA_REQUIREMENTS, startBackupLab } from '../faults/data/lab.ts'
import { formatManifest, StatefulWorkload, type WorkloadKind } from '../support/lab/stateful-workload.ts'
import { suiteOf } from '../support/requirements.ts'

const test = suiteOf('restoring and moving data', { needs: DATA_REQUIREMENTS })
let fleet: BackupLab

test.before(async () => {
  fleet = await startBackupLab()
})
test.after(() => fleet?.[Symbol.asyncDispose]())

async function startOnFirstMachine(kind: WorkloadKind, name: string): Promise<StatefulWorkload> {
  const workload = new StatefulWorkload(fleet, kind, name)
  await fleet.kubectl('cordon', 'm2')
  await fleet.kubectl.given(formatManifest([workload]), 'apply', '-f', '-')
  await workload.write('old')
  await fleet.kubectl('uncordon', 'm2')
  return workload
}

test('a running application restarts on a restored backup, and its newer data is kept', async () => {
  const workload = await startOnFirstMachine('claim', 'database')
  await fleet.backUp(workload.volume)
  await workload.write('new')
  await fleet.run('volume restore', workload.volume)
  await workload.expectRunning('m1: old')
  await workload.expectStored('m1: old', 'm1: new')
})

test('a Unit moves with its state, and the source is kept until it is discarded', async () => {
  const workload = await startOnFirstMachine('unit', 'ledger')
  await fleet.run(`volume move ${workload.volume} --to m2`)
  await workload.expectRunning('m2: old')
  await workload.write('new')
  await workload.expectStored('m1: old', 'm2: new')
  await fleet.run('volume discard', workload.volume)
  await workload.expectStored('m2: new')
})

test.run()
