// extended, deadline: 120 s
/** Scheduled backups of one server. Disks, crashes, etcd and installed hosts are covered in test/faults/backups. */
import { copyFileSync, existsSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import * as assert from 'uvu/assert'
import { ConfigMap, Secret } from '../../../crds/index.ts'
import { connect } from '../../../lib/client/client.ts'
import {
  backupStatuses,
  backupsIn,
  copyAway,
  keyOf,
  NO_SERVER,
  nextBackup,
  startRestored,
  untilStatus,
} from '../../support/backups/scheduled-backups.ts'
import { flotilla, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('scheduled backups', { needs: [] })
const IN = { namespace: 'default' }

test('the original backup key restores a backup taken after both rotations; retention keeps other files', async () => {
  await using server = await startProduct(['server', '--backup-interval', '1s', '--backup-retention', '2'])
  const directory = join(server.dataDir, 'backups')
  const first = await nextBackup(server, 0)
  const key = copyAway(keyOf(server))
  const foreign = ['manual.backup', basename(first).replace(/-\d{8}T/, '-20200101T')]
  for (const name of foreign) copyFileSync(key, join(directory, name))
  await server.admin.create(Secret, { metadata: { name: 'db' }, stringData: { password: 'hunter2' } }, IN)
  const settings = await server.admin.create(ConfigMap, { metadata: { name: 'app' }, data: { mode: 'before' } }, IN)
  await server.admin.update(ConfigMap, { ...settings, data: { mode: 'after' } }, IN)
  for (const command of ['secrets rotate', 'authority replace', 'authority finish --force']) {
    const { code, stderr } = await flotilla(command.split(' '), { ...server, timeoutMs: 60_000 })
    assert.is(code, 0, stderr)
  }
  const current = { ...server, admin: connect({ kubeconfigPath: server.kubeconfig }) }
  await nextBackup(current)
  await current.admin.close()
  const withoutPki = join(tempDir(), 'manual.backup')
  await flotilla(['backup', withoutPki], server)
  await until(() => backupsIn(directory).length === 4 && !existsSync(first), {
    what: 'two backups and two other files',
  })
  await server.stop()
  const file = join(directory, backupsIn(directory).findLast((name) => !foreign.includes(name)) ?? '')
  assert.is(statSync(file).mode & 0o777, 0o600)
  assert.ok(foreign.every((name) => existsSync(join(directory, name))))
  assert.not.match(readFileSync(file, 'latin1'), /PRIVATE KEY|kube-system/)

  const target = join(tempDir(), 'data')
  const refusal = async (...args: string[]) =>
    (await flotilla(['restore', file, '--data-dir', target, ...args], NO_SERVER)).stderr
  assert.match(await refusal(), /is encrypted: .*--decrypt-with.*pki\/backup\.key/)
  assert.match(await refusal('--decrypt-with', server.kubeconfig), /key is not the one .*pki\/backup\.key/)
  assert.match(await refusal('--decrypt-with', `${key}.lost`), /cannot read the backup key .*: it does not exist/)
  assert.not.ok(existsSync(target))

  const { stdout } = await flotilla(['restore', withoutPki, '--data-dir', target], NO_SERVER)
  assert.match(stdout, 'machines and users then need new credentials')

  await using restored = await startRestored(file, key)
  assert.is((await restored.admin.get(Secret, 'db', IN)).data?.password, btoa('hunter2'))
  const undone = await flotilla(['undo', 'configmap/app'], restored)
  assert.is((await restored.admin.get(ConfigMap, 'app', IN)).data?.mode, 'before', undone.stderr)
  for (const name of ['pki/ca.key', 'pki/backup.key'])
    assert.is(readFileSync(join(restored.dataDir, name), 'utf8'), readFileSync(join(server.dataDir, name), 'utf8'))
  await until(async () => (await backupStatuses(restored)).length === 0, { what: 'the old status to be deleted' })
})

test('a service backs up by default, and backs up on restart only if the last backup is damaged', async () => {
  const dataDir = tempDir()
  const run = async () => {
    const sinceMs = Date.now()
    const before = ['sh', '-c', 'SYSTEMD_EXEC_PID=$$ exec "$@"', 'sh']
    await using server = await startProduct(['server'], { dataDir, before })
    return await untilStatus(server, ({ lastSuccess }) => lastSuccess, sinceMs)
  }
  const { lastSuccess, intervalSeconds, directory } = await run()
  assert.is(intervalSeconds, 6 * 3_600)
  const leftover = `${lastSuccess?.file}.unverified.1.unfinished`
  writeFileSync(leftover, 'partial')
  assert.equal((await run()).lastSuccess, lastSuccess)
  assert.is(backupsIn(directory).length, 1)
  assert.not.ok(existsSync(leftover))
  truncateSync(lastSuccess?.file ?? '', 1_000)
  assert.is.not((await run()).lastSuccess?.time, lastSuccess?.time)
})

test.run()
