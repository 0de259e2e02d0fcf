// deadline: 400 s
/** Follows the manual's section on scheduled backups on Debian hosts, from the package to a restore on a new host. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { commandsBelow, createManualRunner } from '../../support/clients/manual.ts'
import { openDebianHosts } from '../../support/lab/debian-hosts.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('scheduled backups on installed hosts', { needs: ['lab', 'mmdebstrap'] })
const SECRET = '{apiVersion: v1, kind: Secret, metadata: {name: db}, stringData: {password: hunter2}}'

test('an installed server backs up by default, and the commands in the manual restore it on a new host', async () => {
  await using hosts = await openDebianHosts()
  await hosts.providePackage()
  await hosts.create('server')
  const on = (script: string) => hosts.on('server', script)
  const fileOf = (path: string) => join(`/proc/${hosts.machine('server').pid()}/root`, path)
  const backupIn = (directory: string) =>
    until(() => on(`ls ${directory}/*.backup`), { what: `a backup in ${directory}`, timeoutMs: 30_000 })
  const follow = createManualRunner({ server: hosts.shell('server'), new: hosts.shell('server') }, new Map())

  await on('apt install ./flotilla_*.deb')
  assert.match(await on('flotilla install server'), 'keep a copy of /var/lib/flotilla/pki/backup.key')
  await backupIn('/var/lib/flotilla/backups')
  await on(`echo '${SECRET}' | flotilla apply -f -`)
  await follow(commandsBelow('operations/backup.md', 'Scheduled backups'))
  const file = await backupIn('/srv/backups')
  assert.is(await on(`stat -c %a ${file}`), '600')
  assert.match(await on('flotilla install server'), /server\.service: already running[\s\S]*written to \/srv\/backups/)
  assert.match(await on('flotilla install server --backup-dir /tmp || true'), 'cannot keep backups in /tmp')
  const [backup, key] = [readFileSync(fileOf(file)), await on('cat /var/lib/flotilla/pki/backup.key')]

  await hosts.destroy('server')
  await hosts.create('server')
  writeFileSync(fileOf('root/latest.backup'), backup)
  writeFileSync(fileOf('root/backup.key'), key)
  await follow(commandsBelow('operations/disaster-recovery.md', 'Restoring a scheduled backup'))
  assert.match(await on('flotilla get secret db -o json'), btoa('hunter2'))
  await backupIn('/var/lib/flotilla/backups')
  assert.is(await on('cat /var/lib/flotilla/pki/backup.key'), key)
})

test.run()
