// deadline: 280 s
/** Debian 12's etcd 3.4 and Debian 13's etcd 3.5 in one cluster: joins, a rolling upgrade and downgrades. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { readDatabaseSummary } from '../../api-server/managed-etcd/database.ts'
import { ConfigMap } from '../../crds/index.ts'
import { failedStart, joinArguments, PORTS, restartFromDataDir, startFirst } from '../support/etcd/managed-etcd.ts'
import { rootOf, unpack } from '../support/lab/debian-packages.ts'
import { runProcess } from '../support/processes/process.ts'
import { BUNDLE, flotilla, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

const test = suiteOf('managed etcd: versions', { needs: ['etcd'] })
const RELEASES = ['bookworm', 'trixie'].map((suite) => ({ name: `etcd-${suite}`, suite, packages: ['etcd-server'] }))
const [OLD = [], NEW = []] = RELEASES.map((release) => ['--etcd-binary', join(rootOf(release), 'usr/bin/etcd')])
const IN = { namespace: 'default' }

test.before(() => {
  for (const release of RELEASES) unpack(release)
})

test('an older etcd is refused before it becomes a member', async () => {
  await using first = await startFirst(NEW)
  const dataDir = tempDir()
  const error = await failedStart(dataDir, ['--join', first.kubeconfig, ...PORTS, ...OLD])
  assert.match(error, /etcd 3\.4\.\d+ cannot join servers with etcd 3\.5\.\d+: .*install etcd 3\.5/)
  assert.is(JSON.parse((await flotilla(['cluster', 'members', '-o', 'json'], first)).stdout).length, 1)
  await using _corrected = await startProduct([...joinArguments(first.kubeconfig), ...NEW], { dataDir })
})

test('an etcd upgrade can be rolled back until the last member is upgraded, then only from a backup', async () => {
  await using first = await startFirst(OLD)
  const { dataDir } = first
  await first.admin.create(ConfigMap, { metadata: { name: 'kept' } }, IN)
  await using second = await startProduct([...joinArguments(first.kubeconfig), ...NEW])
  await second.stop()
  await using undone = await restartFromDataDir(second.dataDir, OLD)
  await Promise.all([first.stop(), undone.stop()])

  const upgraded = await Promise.all([first, second].map((each) => restartFromDataDir(each.dataDir, NEW)))
  const isUpgraded = async () => (await readDatabaseSummary({ path: join(dataDir, 'etcd') })).clusterVersion === '3.5'
  // A running member commits its database file every 30 s.
  await until(isUpgraded, { what: 'cluster version 3.5', timeoutMs: 50_000 })
  await Promise.all(upgraded.map((server) => server.stop()))
  assert.match(
    await failedStart(dataDir, OLD),
    /is etcd 3\.4\.\d+, but .* on etcd 3\.5\.\d+: etcd cannot be downgraded/,
  )

  const memberFile = join(dataDir, 'etcd-member.json')
  const { etcdVersion: _, advertiseHost: __, ...asIn020 } = JSON.parse(readFileSync(memberFile, 'utf8'))
  writeFileSync(memberFile, JSON.stringify(asIn020))
  assert.match(await failedStart(dataDir, OLD), /is etcd 3\.4\.\d+, but .* on etcd 3\.5: etcd cannot be downgraded/)

  const file = join(tempDir(), 'backup')
  for (const args of [
    ['backup', file, ...NEW],
    ['restore', file, '--store', 'etcd', '--cluster-init', '--force', ...OLD],
  ]) {
    const argv = [process.execPath, BUNDLE, ...args, '--data-dir', dataDir]
    const { code, stderr } = await runProcess(argv, { timeoutMs: 90_000 })
    assert.is(code, 0, stderr)
  }
  await using restored = await restartFromDataDir(dataDir, OLD)
  await restored.admin.get(ConfigMap, 'kept', IN)
})

test.run()
