// deadline: 600 s
/** A server is restored from a backup that is older than the fleet's moves, restores and reverts. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { BackupRepository } from '../../../crds/index.ts'
import { flotilla, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { DATA_REQUIREMENTS, otherMachine, SLOW, startBackupLab } from './lab.ts'

const test = suiteOf('a restored server and newer volumes', { needs: DATA_REQUIREMENTS })

test('a server backup follows a transfer, and pods get their current data even from an older one', async () => {
  await using fleet = await startBackupLab()
  const [moved, reverted] = await Promise.all([fleet.startApplication('moved'), fleet.startApplication('reverted')])
  for (const application of [moved, reverted]) await application.exec('echo old >/data/orders')
  await fleet.backUp('pvc/moved/data')
  await fleet.run('volume move pvc/reverted/data --to', otherMachine(reverted.machine))
  const olderBackup = join(tempDir(), 'older.backup')
  await fleet.run('backup', olderBackup)

  await Promise.all([fleet.run('volume revert pvc/reverted/data'), fleet.run('volume restore pvc/moved/data')])
  await fleet.run('volume move pvc/moved/data --to', otherMachine(moved.machine))
  const switchTimes = await fleet.kubectl('get', 'volumetransfers', '-A', '-o', 'jsonpath={.items[*].status.phaseTime}')
  const isUploaded = async () => {
    const uploadTime = (await fleet.admin.get(BackupRepository, 'default')).status?.serverBackup?.lastSuccessTime ?? ''
    return switchTimes.split(' ').every((time) => time <= uploadTime)
  }
  await until(isUploaded, { what: 'a server backup after the move', ...SLOW })
  for (const application of [moved, reverted]) await application.exec('echo current >/data/orders')

  const { dataDir } = fleet.product
  await fleet.product.stop()
  const restore = await flotilla(['restore', olderBackup, '--data-dir', dataDir, '--force'], fleet.product)
  assert.is(restore.code, 0, restore.stderr)
  await using _restarted = await startProduct(['up', '--machines', '2', '--lease-duration', '30s'], {
    dataDir,
    ...SLOW,
  })
  for (const namespace of ['moved', 'reverted']) {
    const read = () => fleet.kubectl('exec', '-n', namespace, 'app-0', '--', '/usr/bin/cat', '/data/orders')
    assert.is((await until(read, { what: `the pod in ${namespace}`, ...SLOW })).trim(), 'current')
  }
})

test.run()
