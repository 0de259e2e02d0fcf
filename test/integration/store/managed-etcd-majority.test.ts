// extended, deadline: 180 s
/** Recovery from a lost quorum from the files of the surviving server. */
import * as assert from 'uvu/assert'
import { ConfigMap } from '../../../crds/index.ts'
import {
  crashServers,
  joinServer,
  memberNotes,
  restartFromDataDir,
  startFirst,
} from '../../support/etcd/managed-etcd.ts'
import { runProcess } from '../../support/processes/process.ts'
import { BUNDLE, flotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'

const IN = { namespace: 'default' }
const QUEUED_WRITES = 6
const test = suiteOf('managed etcd: majority lost', { needs: ['etcd'] })

const run = (args: readonly string[]) => runProcess([process.execPath, BUNDLE, ...args], { timeoutMs: 90_000 })

test('a stopped member is backed up without a quorum and restored as a new cluster with all acknowledged writes', async () => {
  const first = await startFirst()
  const { dataDir } = first
  const second = await joinServer(first.kubeconfig)
  await first.admin.create(ConfigMap, { metadata: { name: 'kept' }, data: { a: '1' } }, IN)
  await second.admin.close()
  await second.process.crash()

  const backup = ['backup', `${dataDir}/f`, '--data-dir', dataDir]
  const restore = ['restore', ...backup.slice(1), '--store', 'etcd', '--cluster-init', '--force']
  const running = await run(backup)
  assert.is(running.code, 1)
  assert.match(running.stderr, /Stop that server and run this again/)
  await first.admin.close()
  await first.process.crash()
  const before = memberNotes(dataDir)
  for (const words of [backup, restore]) {
    const { code, stderr } = await run(words)
    assert.is(code, 0, `${words.join(' ')}: ${stderr}`)
  }
  await using again = await restartFromDataDir(dataDir)
  assert.is.not(memberNotes(dataDir).name, before.name)
  assert.equal((await again.admin.get(ConfigMap, 'kept', IN)).data, { a: '1' })
  await again.admin.create(ConfigMap, { metadata: { name: 'goes-on' } }, IN)
  assert.is(JSON.parse((await flotilla(['cluster', 'members', '-o', 'json'], again)).stdout).length, 1)
})

test('a server without a quorum stops without waiting out a timeout for each queued write', async () => {
  const first = await startFirst()
  await crashServers([await joinServer(first.kubeconfig)])
  // Writes of flannel's keys fail one at a time, and the shutdown waits for all of them.
  const writes = Array.from({ length: QUEUED_WRITES }, async (_, at) => {
    const url = `${first.endpoints.etcdV2}/v2/keys/coreos.com/network/subnets/10.1.${at}.0-24`
    const body = new URLSearchParams({ value: '{"PublicIP":"127.0.0.1"}' })
    return (await fetch(url, { method: 'PUT', body })).status
  })
  await first.process.waitForLine(/etcd v2 writes could not be committed/, { timeoutMs: 30_000 })
  await first.admin.close()
  const { code } = await first.process.stop('SIGTERM', { timeoutMs: 90_000 })
  assert.is(code, 0)
  assert.equal(await Promise.all(writes), Array(QUEUED_WRITES).fill(500))
  const timeouts = first.process.lines.filter((line) => /request timed out.*etcd v2 writes/.test(line))
  assert.ok(timeouts.length <= QUEUED_WRITES / 2, `${timeouts.length} writes timed out`)
})

test.run()
