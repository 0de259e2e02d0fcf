// extended, deadline: 120 s
/** Recovery from a lost quorum from the files of the surviving server. */
import * as assert from 'uvu/assert'
import { ConfigMap } from '../../../crds/index.ts'
import { joinServer, memberNotes, restartFromDataDir, startFirst } from '../../support/etcd/managed-etcd.ts'
import { runProcess } from '../../support/processes/process.ts'
import { BUNDLE, flotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'

const IN = { namespace: 'default' }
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

test.run()
