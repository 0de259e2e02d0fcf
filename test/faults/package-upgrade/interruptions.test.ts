// deadline: 900 s
/** Upgrades three servers and a machine from 0.3.0, and then again while clients, controllers and hosts fail. */
import * as assert from 'uvu/assert'
import type { ApiClient } from '../../../lib/client/client.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { openUpgradeHosts, PACKAGES, signalAt, type UpgradeHosts, WAIT_TIMEOUT_MS } from './hosts.ts'
import { connectAdmin, killLeaderAtEachStep, listHostsIn, waitForStatus } from './rollout.ts'

const test = suiteOf('interrupted upgrades', { needs: ['lab', 'etcd', 'mmdebstrap', 'git history'] })
const step = scenario(test)
const SERVERS = ['s1', 's2', 's3'] as const
const ALL = [...SERVERS, 'web-1']
const NEW = '9.0.0 installed'

let hosts: UpgradeHosts
let admin: ApiClient

const upgrade = (name: string) => `flotilla upgrade ${PACKAGES}/${name}.deb --soak 1s`
const onAll = (script: string) => Promise.all(ALL.map((name) => hosts.on(name, script)))
const listProcesses = async () =>
  (await onAll('systemctl show -P InvocationID flotilla-{server,controllers,agent} | xargs')).join(' ').split(' ')
const countInstallations = async () => (await onAll("grep -c ' upgrade flotilla' /var/log/dpkg.log")).map(Number)

test.before(async () => {
  hosts = await openUpgradeHosts()
  await hosts.createAll(ALL, ['0.3.0'])
  await onAll(`systemctl mask etcd; apt install --no-install-recommends ${PACKAGES}/0.3.0.deb etcd-server`)
  await hosts.installServers(SERVERS)
  for (const name of ALL) await hosts.on(name, await hosts.joinLine('s1'))
  admin = connectAdmin(hosts, SERVERS)
})
test.after(async () => {
  await admin?.close()
  await hosts?.[Symbol.asyncDispose]()
})

step('one command upgrades a fleet of 0.3.0', async () => {
  await hosts.expect(
    's1',
    `dpkg-deb -x ${PACKAGES}/current.deb new && new/usr/bin/${upgrade('current')}`,
    0,
    /upgraded 4 of 4 hosts/,
  )
  assert.equal(await countInstallations(), [1, 1, 1, 1])
})

step('the identical package is skipped', async () => {
  const before = await listProcesses()
  await hosts.expect('s1', upgrade('current'), 0, /^(\S+: already has \S+\n){4}$/)
  assert.equal(await listProcesses(), before)
})

step(
  'a rebuilt package is installed once on each host after SIGKILL of the client, and of the leader at each step',
  async () => {
    const before = await listProcesses()
    const command = signalAt('the fleet has the package', 'KILL', 'flotilla upgrade rebuilt.deb --soak 1s')
    await hosts.expect(
      's1',
      `cp ${PACKAGES}/rebuilt.deb .; trap 'rm rebuilt.deb' EXIT; ${command}`,
      137,
      /another build/,
    )
    const steps = await killLeaderAtEachStep(hosts, admin)
    console.log(`killed the leader at:\n${steps.join('\n')}`)
    await hosts.expect('s2', 'flotilla upgrade', 0, /upgraded 4 of 4 hosts/)
    for (const name of ALL) assert.match(steps.join('\n'), `installing on ${name}`)
    assert.equal(await onAll('cat /usr/lib/flotilla/rebuilt'), ['1', '1', '1', '1'])
    assert.equal(await countInstallations(), [2, 2, 2, 2])
    assert.equal(
      (await listProcesses()).filter((id) => before.includes(id)),
      [],
    )
  },
)

step('status shows an upgrade after Ctrl-C, and canceling it lets only the installing host finish', async () => {
  const interrupted = signalAt(': installing', 'INT', `${upgrade('newer')} --soak 20s`)
  await hosts.expect('s1', interrupted, 130, /the upgrade continues[\s\S]*flotilla upgrade --cancel/)
  const showsUpgrade = 'flotilla status | grep "installing on"'
  await until(() => hosts.on('s1', showsUpgrade), { what: 'the upgrade in status', timeoutMs: WAIT_TIMEOUT_MS })
  await hosts.expect('s1', 'flotilla upgrade --cancel', 0, /canceled the upgrade to 9.0.0; 1 of 4 hosts/)
  await hosts.expect('s2', 'flotilla upgrade', 1, /the upgrade was canceled/)
  assert.equal((await countInstallations()).toSorted(), [2, 2, 2, 3])
})

step('the same command attaches to an upgrade, which leaves out a host that is off', async () => {
  await hosts.machine('web-1').poweroff()
  await hosts.expect('s1', signalAt(': installing', 'KILL', upgrade('newer')), 137, /error: web-1/)
  await hosts.expect('s1', upgrade('newer'), 1, /following the upgrade[\s\S]*web-1 will be upgraded automatically/)
  assert.equal(await hosts.versions(SERVERS), [NEW, NEW, NEW])
})

step('that host catches up by itself, although the server that it joined through is gone', async () => {
  await hosts.machine('s1').kill()
  await hosts.machine('web-1').start()
  const status = await waitForStatus(admin, 'the end of the upgrade', ({ phase }) => phase === 'Complete')
  assert.ok(listHostsIn(status, 'Upgraded').includes('web-1'), status.message)
  assert.equal(await hosts.versions(['web-1']), [NEW])
})

step('each host keeps only the new package', async () => {
  const digest = await hosts.on('s2', `sha256sum <${PACKAGES}/newer.deb | cut -d ' ' -f 1`)
  for (const name of ALL.slice(1))
    assert.is(await hosts.on(name, 'ls -A /var/lib/flotilla-upgrade/packages'), `${digest}.deb`)
})

test.run()
