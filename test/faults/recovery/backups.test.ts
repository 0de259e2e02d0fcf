// deadline: 400 s
/** Plays the manual's procedures that restore a backup on installed hosts, and moves the only server. */
import * as assert from 'uvu/assert'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { DATA, NEEDS, openRecoveryHosts, type RecoveryHosts } from './hosts.ts'

const test = suiteOf('recovery of installed servers from backups', NEEDS)
const step = scenario(test)
const PAGE = 'operations/high-availability.md'
let hosts: RecoveryHosts

const onServer = (script: string) => hosts.on('server', script)
const whileStopped = (script: string) =>
  onServer(`systemctl stop flotilla-server && ${script} && systemctl start flotilla-server`)

/** A server without backups takes one when it starts. */
async function newScheduledBackup(): Promise<string> {
  await whileStopped(`rm -rf ${DATA}/backups`)
  return until(() => onServer(`ls ${DATA}/backups/*.backup`), { what: 'a backup', timeoutMs: 60_000 })
}

test.before(async () => {
  hosts = await openRecoveryHosts()
  await hosts.install()
})
test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

step('a failed installation restores the previous settings', async () => {
  const { code, output } = await hosts.shell('server')('flotilla install server --listen 192.0.2.1:6443')
  assert.is(code, 1)
  assert.match(output, 'restarted with its previous settings')
  await onServer('flotilla install server')
})

step('a damaged embedded store is restored on the same host', async () => {
  await newScheduledBackup()
  await whileStopped(`head -c 65536 /dev/urandom >${DATA}/store/data.mdb`)
  await hosts.follow('operations/disaster-recovery.md', 'Restoring on the same host')
  await hosts.checkData('server')
})

step('the server continues without a damaged log', async () => {
  await onServer(`systemctl stop flotilla-server && head -c 65536 /dev/urandom >${DATA}/store/log`)
  await hosts.follow('operations/storage.md', 'A damaged log')
  await hosts.checkData('server')
})

step('a backup is restored to three new servers', async () => {
  const backup = hosts.read('server', await newScheduledBackup())
  const key = hosts.read('server', `${DATA}/pki/backup.key`)
  await hosts.reinstall('server')
  for (const name of ['second', 'third']) await hosts.create(name)
  hosts.write('server', 'root/latest.backup', backup)
  hosts.write('server', 'root/backup.key', key)
  await hosts.follow(PAGE, 'Restoring to several servers')
  await hosts.checkData('third')
})

step('three servers become one with the embedded store', async () => {
  await hosts.follow(PAGE, 'Back to one server')
  await hosts.checkData('server')
  for (const name of ['second', 'third']) await hosts.destroy(name)
})

step('the damaged etcd of the only server is restored', async () => {
  await onServer(`set -e; systemctl stop flotilla-server; flotilla backup f --data-dir ${DATA}
    flotilla restore f --data-dir ${DATA} --store etcd --cluster-init; flotilla install server --cluster-init`)
  await newScheduledBackup()
  await whileStopped(`truncate -s 0 ${DATA}/etcd/member/wal/*.wal`)
  assert.match(await hosts.serverReports('server', 'is damaged'), 'restore a backup')
  await hosts.follow('operations/disaster-recovery.md', 'Restoring a damaged etcd')
  await hosts.checkData('server')
})

step("a machine with two interfaces uses the server's network, and follows the only server", async () => {
  const { address } = await hosts.create('web-1')
  await hosts.on(
    'web-1',
    `set -e; apt install ./flotilla_*.deb; ip link add wan type veth peer name isp; ip link set wan up; ip link set isp up
    ip address add 198.51.100.2/24 dev wan; ip route replace default via 198.51.100.1`,
  )
  await hosts.joinMachine('web-1')
  const machine = async () => JSON.parse(await onServer('flotilla get machine web-1 -o json'))
  const before = await machine()
  assert.match(JSON.stringify(before.status.addresses), `"${address}"`)
  await hosts.renumberServer()
  await hosts.follow(PAGE, 'Moving a server')
  await hosts.follow(PAGE, 'Machines of a moved server')
  assert.is((await machine()).metadata.uid, before.metadata.uid)
  await hosts.checkData('server')
})

test.run()
