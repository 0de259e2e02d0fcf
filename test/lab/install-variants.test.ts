// extended
/** Nonstandard installations: error cases, the tar archive and old service files. */
import * as assert from 'uvu/assert'
import { type DebianHosts, openDebianHosts } from '../support/lab/debian-hosts.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('nonstandard installations', { needs: ['lab', 'mmdebstrap'] })
/** Where the archive is unpacked. */
const FLOTILLA = '/opt/flotilla/flotilla'
let hosts: DebianHosts

const on = (name: string, script: string) => hosts.on(name, script)
const refused = (name: string, script: string) => on(name, `if ${script}; then echo "was not refused"; fi`)
const tokenLine = () => on('first', 'flotilla token create 2>/dev/null')

test.before(async () => {
  hosts = await openDebianHosts()
  await hosts.providePackage()
  await Promise.all([hosts.create('first'), hosts.create('other')])
})
test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

test('a package installs the command and its licenses, and starts no service', async () => {
  await on('first', 'apt install ./flotilla_*.deb')
  assert.match(await on('first', 'flotilla --version'), /^\d+\.\d+\.\d+$/)
  assert.match(await on('first', 'cat /usr/lib/flotilla/licences/packages.txt'), /^== fastify$[\s\S]*^== lmdb$/m)
  assert.is(await on('first', 'systemctl list-units --plain --no-legend "flotilla*"'), '')
})

test('"up --here" removes its slices when it stops', async () => {
  const listSlices = () =>
    on(
      'other',
      'systemctl list-units --plain --no-legend "flotilla*.slice"; find /run/systemd -name "flotilla*.slice*"',
    )
  await on('other', 'tar -xzf /opt/packages/*.tar.gz -C /srv')
  await on('other', 'systemd-run --unit=up /srv/flotilla/flotilla up --here --machines 0 --data-dir /srv/up')
  const hasBudget = async () => (await listSlices()).includes('system.control')
  await until(hasBudget, { what: 'the slices', timeoutMs: 60_000 })
  await on('other', 'systemctl stop up')
  assert.is(await listSlices(), '')
})

test('installation errors name the next step', async () => {
  assert.match(await refused('first', 'flotilla install agent'), /has not joined a fleet: run "flotilla token create"/)
  const asNobody = 'setpriv --reuid=65534 --clear-groups env -C / flotilla install server'
  assert.match(await refused('first', asNobody), /requires root: run this with sudo/)
  await on('first', 'systemd-run --unit=other /usr/lib/flotilla/node -e "net.createServer().listen(6443)"')
  await until(async () => (await on('first', 'ss -ltnH sport = 6443')) !== '', { what: 'another program to listen' })
  const taken = /cannot listen on 0\.0\.0\.0:6443: .*--listen HOST:PORT/
  assert.match(await refused('first', 'flotilla install server'), taken)
  assert.is(await on('first', 'systemctl is-enabled flotilla-server || true'), 'disabled')
  await on('first', 'systemctl stop other && flotilla install server --lease-duration 20s')
  const output = await refused('first', 'flotilla install server --cluster-init')
  assert.match(output, /in its embedded store: stop it, migrate with "flotilla backup/)
})

test('a host joins from the archive with its settings, and uninstall removes the services', async () => {
  await on('other', 'tar -xzf /opt/packages/*.tar.gz -C /opt && cp -r /opt/flotilla /home/')
  assert.match(
    await refused('other', '/home/flotilla/flotilla install server'),
    /cannot access home directories.* move it under/,
  )
  const words = (await tokenLine()).replace('flotilla join ', '')
  const output = await on('other', `${FLOTILLA} install agent ${words} --name another --lease-duration 90s`)
  assert.match(output, /^ready: this host is machine another$/m)
  const settings = 'FLOTILLA_NAME="another"\nFLOTILLA_LEASE_DURATION="90s"'
  assert.is(await on('other', 'cat /etc/flotilla/agent.env'), settings)
  await on('other', `${FLOTILLA} uninstall`)
  assert.is(await on('other', 'ls /etc/systemd/system/flotilla* 2>/dev/null || true'), '')
  assert.is(await on('other', 'ls /etc/flotilla'), 'agent.env\nkubeconfig\npki')
})

test('a service file of an earlier release is left as it is', async () => {
  const path = '/etc/systemd/system/flotilla-agent.service'
  const old = '[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target'
  await on('other', `echo '${old}' >${path} && systemctl daemon-reload && systemctl start flotilla-agent`)
  const pid = () => on('other', 'systemctl show -P MainPID flotilla-agent')
  const before = await pid()
  await on('other', `${FLOTILLA} install agent`)
  assert.is(await on('other', `cat ${path}`), old)
  assert.is(await pid(), before)
})

test('a machine that joins takes the lease of the fleet', async () => {
  // The fixture gives every host its own lease.
  await on('first', 'rm /etc/flotilla/agent.env')
  await on('first', await tokenLine())
  const lease = JSON.parse(await on('first', 'flotilla get lease/first -n flotilla-machines -o json'))
  assert.is(lease.spec.leaseDurationSeconds, 20)
})

test('removal stops units and keeps the data; a purge deletes it', async () => {
  await on('first', 'flotilla apply -f /usr/lib/flotilla/manifests/quickstart/web.yaml')
  const state = () => on('first', 'systemctl is-active web flotilla-server || true')
  await until(async () => (await state()) === 'active\nactive', { what: 'the unit to run', timeoutMs: 30_000 })
  await on('first', 'apt remove flotilla')
  assert.is(await state(), 'inactive\ninactive')
  assert.is(await on('first', 'ls /var/lib/flotilla/kubeconfig /etc/flotilla/kubeconfig | wc -l'), '2')
  await on('first', 'apt purge flotilla </dev/null')
  assert.is(await on('first', 'ls -d /var/lib/flotilla /etc/flotilla /usr/lib/flotilla 2>/dev/null || true'), '')
})

test.run()
