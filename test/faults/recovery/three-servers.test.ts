// deadline: 400 s
/** Plays the manual's procedures for three installed servers, each after the failure that it is written for. */
import * as assert from 'uvu/assert'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { DATA, NEEDS, openRecoveryHosts, type RecoveryHosts } from './hosts.ts'

const test = suiteOf('recovery of three installed servers', NEEDS)
const step = scenario(test)
const PAGE = 'operations/high-availability.md'
let hosts: RecoveryHosts

test.before(async () => {
  hosts = await openRecoveryHosts()
  await hosts.install()
  for (const name of ['second', 'third']) await hosts.create(name)
  await hosts.follow(PAGE, 'From one server to three')
  await hosts.joinMachine('third')
})
test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

step('a lost server that was also a machine is replaced', async () => {
  await hosts.reinstall('third')
  await hosts.follow(PAGE, 'Without SSH')
  await hosts.checkData('third')
})

step('a server with a damaged database rejoins', async () => {
  const damage = `truncate -s 20000 ${DATA}/etcd/member/snap/db`
  await hosts.on('third', `systemctl stop flotilla-server && ${damage} && systemctl start flotilla-server`)
  assert.match(await hosts.serverReports('third', 'is damaged'), 'join again')
  await hosts.follow(PAGE, 'Rejoining by hand')
  await hosts.checkData('third')
})

step('a removed server stays stopped until it rejoins', async () => {
  await hosts.on('server', "flotilla cluster remove $(flotilla cluster members | grep -o '^third-[0-9a-f]*')")
  await hosts.serverReports('third', 'was removed from the etcd cluster')
  await until(() => hosts.on('third', 'systemctl is-failed flotilla-server'), { what: 'a failed service' })
  // Commands on that host use the other servers.
  assert.match(await hosts.on('third', 'flotilla get machines'), 'third')
  await hosts.follow(PAGE, 'Rejoining by hand')
  await hosts.checkData('third')
})

step('the last server forms a new cluster', async () => {
  await hosts.reinstall('second', 'third')
  await hosts.follow(PAGE, 'When most servers are lost')
  await hosts.checkData('third')
})

step('one of three servers moves', async () => {
  await hosts.renumberServer()
  await hosts.serverReports('server', 'flotilla install server --advertise-host')
  await hosts.follow(PAGE, 'Moving a server')
  const status = await hosts.on('second', 'flotilla cluster status -o json')
  assert.match(status, '3 of 3 members are healthy')
  assert.match(status, `https://${hosts.spareAddress()}:2380`)
})

test.run()
