// extended, deadline: 180 s
/** The backup items of `flotilla status --production`, with real restic. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { fixItem, type RunLine, splitArguments } from '../../support/clients/production.ts'
import { claim, listOf, manifest } from '../../support/objects/workload-objects.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('the production checks of backups', { needs: ['restic', 'rclone'] })

test('each item passes after its printed commands', async () => {
  await using storage = await startRestServer()
  await using fleet = await startControlPlane()
  const { kubeconfig } = fleet
  const run: RunLine = async (line) => {
    const { code, stdout, stderr } = await runCommand(splitArguments(line), { kubeconfig, env: storage.env })
    return { code, output: stdout + stderr }
  }
  await fleet.startMachine('m1')
  const path = tempDir()
  writeFileSync(join(path, 'orders'), 'one')
  const spec = { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' }, hostPath: { path } }
  const objects = [
    manifest('v1', 'PersistentVolume', 'data', { spec }),
    claim('data', { storageClassName: '', volumeName: 'data' }),
  ]
  await runCommand(['apply', '-f', '-'], { kubeconfig, stdin: listOf(objects) })

  await fixItem(run, 'backups', { REPOSITORY: `${storage.url} --no-default-policy` })
  await fixItem(run, 'volume-backups')
  await fixItem(run, 'restore-tests')
  await run('flotilla volume disable-backups')
  await fixItem(run, 'backups', { REPOSITORY: storage.url })
})

test.run()
