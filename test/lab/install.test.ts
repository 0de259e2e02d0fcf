// deadline: 400 s
/**
 * Follows the manual on plain Debian hosts that share only a network, and checks open ports, upgrades, removal and
 * revocation.
 */
import { X509Certificate } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { openPki } from '../../api-server/pki/files.ts'
import { commandsBelow, createManualRunner } from '../support/clients/manual.ts'
import { type DebianHosts, openDebianHosts } from '../support/lab/debian-hosts.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('installed on hosts', { needs: ['lab', 'etcd', 'mmdebstrap'] })
const FIRST = ['server', 'web-1', 'web-2']
const LATER = ['web-3', 'second', 'third']
const PARTS = ['server', 'controllers', 'agent'].map((part) => `flotilla-${part}`)
let hosts: DebianHosts
let follow: (page: string, heading: string) => Promise<void>

const on = (name: string, script: string) => hosts.on(name, script)
const pidsOf = (name: string, ...services: readonly string[]) =>
  on(name, `systemctl show -P MainPID ${services.join(' ')}`)
const isActive = (name: string, unit: string) => on(name, `systemctl is-active ${unit} || true`)
/** The arguments after `flotilla`. */
const joinLine = async (server: string, options = '') =>
  /^flotilla (join .*)$/m.exec(await on(server, `flotilla token create ${options}`))?.[1] ?? ''
/** The machine that runs the unit of the manual. */
const holder = () => on('server', "flotilla get units --no-headers | awk '{ print $3 }'")
/** The path of a lab host's files, as seen by the test. */
const filesOf = (name: string, path: string) => join(`/proc/${hosts.machine(name).pid()}/root`, path)

test.before(async () => {
  hosts = await openDebianHosts()
  await Promise.all(FIRST.map(hosts.create))
  const shells = Object.fromEntries([...FIRST, ...LATER].map((name) => [name, hosts.shell(name)]))
  const known = new Map([['10.0.0.1', hosts.machine('server').address]])
  const reader = createManualRunner(
    { ...shells, clone: hosts.clone, host: hosts.shell('web-3'), '': hosts.shell('server') },
    known,
  )
  follow = (page, heading) => reader(commandsBelow(page, heading))
})
test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

test('the commands in the manual turn three hosts into a fleet that runs a unit', async () => {
  await follow('getting-started/install.md', 'Building the package')
  await follow('getting-started/install.md', 'Without SSH')
  assert.is(await isActive(await holder(), 'web'), 'active')
})

test('the installation commands are idempotent', async () => {
  const before = [await pidsOf('server', ...PARTS), await pidsOf('web-1', ...PARTS)]
  assert.match(
    await on('server', 'flotilla install server'),
    /server\.service: already running[\s\S]*controllers\.service: already running/,
  )
  assert.match(await on('web-1', 'flotilla install agent'), /agent\.service: already running/)
  assert.equal([await pidsOf('server', ...PARTS), await pidsOf('web-1', ...PARTS)], before)
})

test('only the documented ports are reachable from another host', async () => {
  const web = await holder()
  assert.equal(await hosts.openPorts('server'), [6443])
  assert.equal(await hosts.openPorts(web), [8080, 10250], "the unit's own, and the agent's")
  for (const name of FIRST) assert.is(await on(name, 'ss -lunH'), '', `${name} listens on no UDP port`)
})

test('an upgrade restarts the services but not the units', async () => {
  const web = await holder()
  const [unit, server] = [await pidsOf(web, 'web'), await pidsOf('server', 'flotilla-server')]
  await hosts.repack('0.6.1')
  await follow('getting-started/install.md', 'Upgrade')
  assert.is(await on(web, 'dpkg --status flotilla | grep ^Version'), 'Version: 0.6.1')
  assert.is.not(await pidsOf('server', 'flotilla-server'), server)
  assert.is(await pidsOf(web, 'web'), unit)
})

test('a machine renews its certificate before it expires', async () => {
  const file = filesOf('web-1', 'etc/flotilla/pki/machine.crt')
  const pki = await openPki(filesOf('server', 'var/lib/flotilla'))
  const subject = { commonName: 'machine:web-1', organizations: ['flotilla:machines'], dnsNames: ['machine-web-1'] }
  const publicKey = new X509Certificate(readFileSync(file)).publicKey
  writeFileSync(file, await pki.signClientKey(publicKey, { ...subject, days: 2 / 1440 }))
  await on('web-1', 'systemctl restart flotilla-agent')
  const endsMs = () => Date.parse(new X509Certificate(readFileSync(file)).validTo)
  await until(() => endsMs() > Date.now() + 86_400_000, { what: 'a certificate for longer', timeoutMs: 20_000 })
})

test('a new host at the old address restores a lost server from its backup', async () => {
  const [web, unit] = [await holder(), await pidsOf(await holder(), 'web')]
  await follow('getting-started/install.md', 'Backups')
  const backup = readFileSync(filesOf('server', 'root/fleet.backup'))
  await hosts.destroy('server')
  await hosts.create('server')
  writeFileSync(filesOf('server', 'root/fleet.backup'), backup)
  await follow('getting-started/install.md', 'A lost server')
  assert.is(await holder(), web)
  assert.is(await pidsOf(web, 'web'), unit)
})

test('a removed machine leaves nothing behind, and can join again under the same name', async () => {
  await follow('getting-started/install.md', 'Removal')
  const left = "find / -xdev -name '*flotilla*' -not -path '/root/*' -not -path '/proc/*' -not -path '/var/log/*'"
  assert.is(await on('web-2', left), '')
  assert.is(await on('web-2', "systemctl list-units --all --plain --no-legend 'flotilla*' web.service"), '')
  await on('web-2', `apt install ./flotilla_0.6.0_amd64.deb && flotilla ${await joinLine('server')}`)
})

test('a removed machine is rejected and logs the reason', async () => {
  await on('web-2', 'systemctl stop flotilla-agent')
  await on('server', 'flotilla machine remove web-2 --force')
  await on('web-2', 'systemctl start flotilla-agent')
  const reports = () =>
    on(
      'web-2',
      "journalctl -u flotilla-agent | grep -o 'this machine was removed from the fleet, join it again: [a-z ]*'",
    )
  await until(reports, { what: 'the reason', timeoutMs: 20_000 })
  assert.match(await on('web-2', `flotilla ${await joinLine('server')}`), /^ready: this host is machine web-2$/m)
})

test('growing to three servers and adding machines and users does not disturb units', async () => {
  const [web] = await Promise.all([holder(), ...LATER.map(hosts.create)])
  const unit = await pidsOf(web, 'web')
  await follow('operations/high-availability.md', 'From one server to three')
  assert.equal(await hosts.openPorts('third'), [2379, 2380, 6443])
  await on('web-3', 'apt install ./flotilla_0.6.0_amd64.deb')
  await follow('operations/access.md', 'Joining hosts')
  await follow('operations/access.md', 'Join URLs')
  await follow('operations/access.md', 'Users')
  assert.is(await pidsOf(web, 'web'), unit)
})

test('a server is removed with all its services, and the others continue', async () => {
  await on('server', 'apt remove flotilla')
  assert.is(await on('server', 'ss -ltnH'), '')
  assert.is(await on('server', 'ls /var/lib/flotilla/kubeconfig'), '/var/lib/flotilla/kubeconfig', 'the data stays')
  const member = /^(server-\S+)/m.exec(await on('second', 'flotilla cluster members'))?.[1]
  await on('second', `flotilla cluster remove ${member}`)
  await on('second', 'flotilla cluster status; flotilla get units')
})

test.run()
