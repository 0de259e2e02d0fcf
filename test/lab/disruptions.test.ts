// extended, deadline: 300 s
/** A Job that ignores disruptions survives the operations that stop its pod on a real machine. */
import * as assert from 'uvu/assert'
import { Job, UpdatePolicy } from '../../crds/index.ts'
import { buildClaimPod, claimWorkloads } from '../support/lab/claim-workloads.ts'
import { labFaults } from '../support/lab/lab-faults.ts'
import { createDisruptedJob } from '../support/objects/disrupted-job.ts'
import { flotilla, type Product, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'

const test = suiteOf('disrupted Jobs', { needs: ['lab', 'nftables', 'docker', 'rsync'] })
const FAILS_WHEN_STOPPED = 'trap "exit 1" TERM; /usr/bin/sleep 10000 & wait'
let product: Product

test.before(async () => {
  // A machine that reboots must not count as lost.
  product = await startProduct(['up', '--machines', '2', '--lease-duration', '120s'])
  await product.admin.create(UpdatePolicy, { metadata: { name: 'all' }, spec: { soak: '1s' } as UpdatePolicy['spec'] })
})
test.after.each(async () => {
  for (const { metadata } of (await product.admin.list(Job)).items) await run('delete', `job/${metadata.name}`)
})
test.after(async () => void (await product?.stop()))

async function run(...args: string[]): Promise<void> {
  const { code, stderr } = await flotilla(args, { ...product, timeoutMs: 120_000 })
  assert.is(code, 0, stderr)
}

test('a volume move and its revert', async () => {
  await claimWorkloads(product.admin).createClaim('data')
  const job = await createDisruptedJob(product.admin, 'volume', buildClaimPod(FAILS_WHEN_STOPPED, ['data']))
  const original = await job.runningPod()
  await run('volume', 'move', 'pvc/data', '--to', original.spec.nodeName === 'm1' ? 'm2' : 'm1')
  await job.assertReplaced(original, 'EvictionByEvictionAPI')
  const moved = await job.runningPod()
  await run('volume', 'revert', 'pvc/data')
  await job.assertReplaced(moved, 'DeletionByVolumeReplacement')
})

const REBOOTS: [name: string, reason: string, reboot: (machine: string) => Promise<void>][] = [
  ['systemctl', 'TerminationByKubelet', (machine) => labFaults(product).reboot(machine)],
  ['flotilla', 'EvictionByEvictionAPI', (machine) => run('reboot', machine)],
]

for (const [name, reason, reboot] of REBOOTS)
  test(`${name} reboot`, async () => {
    const job = await createDisruptedJob(product.admin, name, buildClaimPod(FAILS_WHEN_STOPPED, []))
    const pod = await job.runningPod()
    await reboot(pod.spec.nodeName ?? '')
    await job.assertReplaced(pod, reason)
  })

test.run()
