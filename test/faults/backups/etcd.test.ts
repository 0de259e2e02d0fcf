// deadline: 400 s
/** Scheduled backups of three servers with a managed etcd. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { readKeyFile } from '../../../api-server/backups/key-files.ts'
import { verifySnapshot } from '../../../api-server/store/snapshot/file.ts'
import { Secret } from '../../../crds/index.ts'
import {
  backupStatuses,
  backupsIn,
  copyAway,
  every,
  keyOf,
  NO_SERVER,
  nextBackup,
  verifyAll,
} from '../../support/backups/scheduled-backups.ts'
import { joinArguments, startFirst } from '../../support/etcd/managed-etcd.ts'
import { flotilla, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('scheduled backups on etcd', { needs: ['etcd'] })
const IN = { namespace: 'default' }

test('servers on etcd share one backup key and directory, even if one joins after a CA rotation', async () => {
  const directory = tempDir()
  const args = [...every('1h', directory), '--backup-retention', '1']
  await using first = await startFirst(args)
  await nextBackup(first, 0)
  const key = copyAway(keyOf(first))
  await using second = await startProduct([...joinArguments(first.kubeconfig), ...args])
  await nextBackup(second, 0)
  await first.admin.create(Secret, { metadata: { name: 'db' }, stringData: { password: 'hunter2' } }, IN)
  for (const command of ['secrets rotate', 'authority replace', 'authority finish --force']) {
    const { code, stderr } = await flotilla(command.split(' '), { ...first, timeoutMs: 120_000 })
    assert.is(code, 0, stderr)
  }
  await using third = await startProduct([...joinArguments(first.kubeconfig), ...args])
  await nextBackup(third, 0)
  for (const server of [second, third]) assert.is(readFileSync(keyOf(server), 'utf8'), readFileSync(key, 'utf8'))
  const secret = await readKeyFile(key)
  const hasOnlyNewCa = async (name: string) => {
    const { storedFiles } = await verifySnapshot(join(directory, name), { secret })
    const keys = storedFiles.filter(({ path }) => /^pki\/(?:old-)?ca\.key$/.test(path))
    return keys.length === 1 && readFileSync(join(third.dataDir, 'pki/ca.key')).equals(keys[0]?.content ?? Buffer.of())
  }
  const areCurrent = async () => `${await Promise.all(backupsIn(directory).map(hasOnlyNewCa))}` === 'true,true,true'
  await until(areCurrent, { what: 'one backup per server, with the new CA', timeoutMs: 60_000 })
  assert.is((await backupStatuses(third)).length, 3)
  const file = await nextBackup({ ...first, admin: third.admin }, 0)
  for (const server of [third, second, first]) await server.stop()

  const dataDir = tempDir()
  const ports = ['--etcd-listen-client', '127.0.0.1:0', '--etcd-listen-peer', '127.0.0.1:0']
  const into = ['--data-dir', dataDir, '--store', 'etcd', '--cluster-init', ...ports]
  const { code, stderr } = await flotilla(['restore', file, '--decrypt-with', key, ...into], NO_SERVER)
  assert.is(code, 0, stderr)
  await using restored = await startFirst(args, { dataDir })
  assert.is((await restored.admin.get(Secret, 'db', IN)).data?.password, btoa('hunter2'))
  await nextBackup(restored, 0)
  await verifyAll(directory, key)
  assert.is(backupsIn(directory).length, 4)
})

test.run()
