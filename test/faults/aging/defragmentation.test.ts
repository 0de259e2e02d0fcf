// deadline: 400 s
/** Managed etcd members near their quota, while clients write. */
import * as assert from 'uvu/assert'
import { ConfigMap } from '../../../crds/index.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { recentKubectl } from '../../support/clients/kubectl.ts'
import { joinArguments, restartFromDataDir, startFirst, startWriters } from '../../support/etcd/managed-etcd.ts'
import { startReceiver } from '../../support/network/receiver.ts'
import { type Product, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('automatic defragmentation', { needs: ['etcd', 'kubectl 1.34'] })

const FLAGS = ['--etcd-quota-bytes', String(32 * 2 ** 20), '--log-level', 'info']
const IN = { namespace: 'default' }
const PATIENCE = { timeoutMs: 45_000 }

const hasCompacted = ({ process }: Product) => process.lines.some((line) => line.includes('history compacted'))

function listPauses({ process }: Product): { startMs: number; endMs: number }[] {
  return process.lines
    .filter((line) => line.includes('etcd maintenance finished'))
    .map((line) => JSON.parse(line) as { time: string; durationMs: number })
    .map(({ time, durationMs }) => ({
      startMs: new Date(time).getTime() - durationMs,
      endMs: new Date(time).getTime(),
    }))
}

test('a filling store is announced, and is defragmented one member at a time once all are healthy', async () => {
  await using receiver = await startReceiver()
  await using first = await startFirst(FLAGS, { requestTimeoutMs: 60_000 })
  await using second = await startProduct([...joinArguments(first.kubeconfig), ...FLAGS])
  await using third = await startProduct([...joinArguments(first.kubeconfig), ...FLAGS])
  await receiver.addTo(first, 'owner', '--after', '1s')
  const names = Array.from({ length: 230 }, (_, index) => `big-${index}`)
  for (const name of names)
    await first.admin.create(ConfigMap, { metadata: { name }, data: { text: 'x'.repeat(100_000) } }, IN)
  const isAnnounced = () => receiver.messages().some(({ text }) => text.includes('of its quota of 32 MiB'))
  await until(isAnnounced, { what: 'the warning', ...PATIENCE })

  // In one batch, this compaction would double the file and exceed the quota.
  await until(() => [first, second, third].some(hasCompacted), { what: 'a compaction', ...PATIENCE })

  await third.stop()
  for (const name of names) await first.admin.delete(ConfigMap, name, IN)
  const deletedMs = Date.now()
  const hasPausedSince = (server: Product) => listPauses(server).some(({ startMs }) => startMs > deletedMs)
  for (const { process } of [first, second])
    await process.waitForLine(/unreachable.*maintenance is postponed/, PATIENCE)
  assert.not.ok([first, second].some(hasPausedSince))

  await using restarted = await restartFromDataDir(third.dataDir, FLAGS)
  const servers = [first, second, restarted]
  const writers = startWriters(servers.map(({ admin }) => admin))
  await until(() => servers.every(hasPausedSince), { what: 'each member', ...PATIENCE }).finally(writers.stop)
  console.log(`${writers.acknowledged} writes; the longest gap was ${writers.takeLongestGapMs()} ms`)
  for (const { admin } of servers) await writers.check(admin)
  const pauses = servers.flatMap(listPauses).sort((a, b) => a.startMs - b.startMs)
  assert.ok(pauses.every(({ startMs }, index) => startMs >= (pauses[index - 1]?.endMs ?? 0)))
  const hasRoom = async () => (await runCommand(['why', 'controlplane/store'], first)).stdout.includes('is available')
  await until(hasRoom, { what: 'the warning to end', ...PATIENCE })
})

test('the history of deleted objects does not fill a small store', async () => {
  await using server = await startFirst(FLAGS, { requestTimeoutMs: 60_000 })
  const create = (name: string) =>
    server.admin.create(ConfigMap, { metadata: { name }, data: { text: 'x'.repeat(100_000) } }, IN)
  const names = Array.from({ length: 230 }, (_, index) => `big-${index}`)
  for (const name of names) await create(name)
  // One command per object is slow enough for the server to evict history, and to replace it.
  for (const name of names) {
    const deleted = await recentKubectl().run(['delete', 'configmap', name], { kubeconfig: server.kubeconfig })
    assert.is(deleted.code, 0, deleted.stderr)
  }
  await create('afterward')
  const { stdout } = await runCommand(['etcd', 'members', '-o', 'json'], server)
  const [{ alarms, dbBytes }] = JSON.parse(stdout)
  console.log(`the database has ${(dbBytes / 2 ** 20).toFixed(1)} MiB`)
  assert.equal(alarms, [])
})

test.run()
