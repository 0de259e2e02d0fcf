// deadline: 900 s
/** Upgrades a server without an agent and two machines, with bad packages and on hosts that are in trouble. */
import * as assert from 'uvu/assert'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { LEASE, openUpgradeHosts, PACKAGES, signalAt, type UpgradeHosts, WAIT_TIMEOUT_MS } from './hosts.ts'

const test = suiteOf('upgrades that fail', { needs: ['lab', 'etcd', 'mmdebstrap'] })
const step = scenario(test)
const ALL = ['server', 'web-1', 'web-2']
const NEW = '9.0.0 installed'
const POLICY = `{apiVersion: flotilla.dev/v1, kind: UpdatePolicy, metadata: {name: gates},
  spec: {strategy: 'off', healthGates: [{unit: dbus.service, exec: {command: [test, '!', -e, /srv/unhealthy]}, timeout: 1s}]}}`
/** dpkg's lock is a POSIX record lock: F_SETLK with F_WRLCK on the whole file. */
const HOLD_LOCK = `perl -e 'open F, ">", "/var/lib/dpkg/lock-frontend"; $l = pack "s x30", 1; fcntl F, 6, $l or die; sleep'`
let hosts: UpgradeHosts
let old: string

const command = (name: string, options = '') => `flotilla upgrade ${PACKAGES}/${name}.deb --soak 1s ${options}`

const fails = (name: string, expected: RegExp, options = '') =>
  hosts.expect('server', command(name, options), 1, expected)

test.before(async () => {
  hosts = await openUpgradeHosts()
  await hosts.createAll(ALL)
  for (const name of ALL) await hosts.on(name, `dpkg -i ${PACKAGES}/current.deb`)
  await hosts.on('server', `flotilla install server ${LEASE}`)
  for (const name of ALL.slice(1)) await hosts.on(name, await hosts.joinLine('server'))
  ;[old = ''] = await hosts.versions(['server'])
})
test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

step('an unsuitable package is refused before anything changes', async () => {
  await fails('truncated', /is truncated/)
  await fails('older', /error: web-1: runs \S+, which is newer than the package/)
  await fails('s390x', /error: server: needs a package for \w+/)
  await fails('migrates', /cannot roll back.*--allow-store-migration/)
  assert.is(await hosts.on('server', 'ls /root; ls /var/lib | grep upgrade || true'), '')
})

step('a user who may not run commands on machines is refused', async () => {
  await hosts.on('server', 'flotilla user create viewer --role view >/tmp/viewer')
  await fails('newer', /Forbidden[\s\S]*create machines\/exec/, '--kubeconfig /tmp/viewer')
})

step('a server that migrates its store is not rolled back', async () => {
  await fails('migrates', /server is unhealthy and could not roll back/, '--allow-store-migration')
  assert.equal(await hosts.versions(ALL), [NEW, old, old])
  await hosts.on('server', `dpkg -i ${PACKAGES}/current.deb && flotilla install server`)
})

step('the first machine rolls back a broken agent, and the second does not get it', async () => {
  await fails('agent-crashes', /server: upgraded[\s\S]*web-1 rolled back[\s\S]*this agent is broken[\s\S]*1 of 3 hosts/)
  assert.equal(await hosts.versions(ALL), [NEW, old, old])
})

step("a machine that fails its policy's health gate rolls back", async () => {
  await hosts.on('server', `flotilla apply -f - <<'END'\n${POLICY}\nEND`)
  await hosts.on('web-1', 'touch /srv/unhealthy')
  await fails('newer', /web-1 rolled back[\s\S]*test exited with status 1/)
  assert.equal(await hosts.versions(ALL), [NEW, old, old])
  await hosts.on('web-1', 'rm /srv/unhealthy')
})

step('a machine that loses power before it is confirmed rolls back at its next boot', async () => {
  await hosts.attempt('server', signalAt('web-1: installing', 'KILL', command('newer', '--soak 1h')))
  const isUnpacking = () => hosts.on('web-1', 'grep Unpacking /var/lib/flotilla-upgrade/work/dpkg.log')
  await until(isUnpacking, { what: 'dpkg', timeoutMs: WAIT_TIMEOUT_MS })
  await hosts.machine('web-1').kill()
  await hosts.machine('web-1').start()
  assert.match(await hosts.result('web-1'), /^rolled-back\nthe upgrade was interrupted/)
  await hosts.expect('server', 'flotilla upgrade', 1, /web-1 rolled back.*\n.*the upgrade was interrupted/)
  assert.equal(await hosts.versions(ALL), [NEW, old, old])
})

step('a full disk and a held dpkg lock leave their hosts unchanged', async () => {
  await hosts.on('web-1', 'mount -t tmpfs -o size=8m tmpfs /var/lib/flotilla-upgrade')
  await hosts.on('web-2', `systemd-run --unit=lock ${HOLD_LOCK}`)
  await fails('newer', /web-1 was left unchanged:\n.*has 8 MiB free[\s\S]*web-2 was left unchanged:\n.*using dpkg/)
  assert.equal(await hosts.versions(ALL), [NEW, old, old])
  await hosts.on('web-1', 'umount /var/lib/flotilla-upgrade')
  await hosts.on('web-2', 'systemctl stop lock')
})

step('Ctrl-C while the package is copied leaves the host unchanged', async () => {
  const { code, output } = await hosts.attempt('server', signalAt('web-1: copying', 'INT', command('newer')))
  assert.match(output, /web-1: copying the package\ninterrupted: /, output)
  assert.is(code, 130)
  assert.equal(await hosts.versions(ALL), [NEW, old, old])
})

step('an unreachable machine does not stop the others, and a retry upgrades it', async () => {
  await hosts.on('web-1', 'systemctl stop flotilla-agent')
  await fails('newer', /error: web-1: [\s\S]*web-2: upgraded and healthy/)
  // The machine would otherwise catch up by itself.
  await hosts.on('server', 'flotilla upgrade --cancel')
  await hosts.on('web-1', 'flotilla install agent')
  // From another host, which cannot inspect the server.
  const remote = `server: https://${hosts.machine('server').address}:6443\n    tls-server-name: flotilla`
  const kubeconfig = (await hosts.on('server', 'cat $KUBECONFIG')).replace(/server: .*/, remote)
  await hosts.on('web-2', `cat >admin <<'END'\n${kubeconfig}\nEND`)
  assert.match(await hosts.on('web-2', command('newer', '--kubeconfig admin')), 'upgraded 1 of 1 hosts')
  assert.equal(await hosts.versions(ALL), [NEW, NEW, NEW])
})

test.run()
