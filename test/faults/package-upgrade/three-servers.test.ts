// deadline: 900 s
/** Upgrades a highly available fleet of release 0.2.0 that was installed by hand, while it serves requests. */
import * as assert from 'uvu/assert'
import { commandsBelow } from '../../support/clients/manual.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { openUpgradeHosts, PACKAGES, signalAt, type UpgradeHosts } from './hosts.ts'
import { ALL, NETWORK_PACKAGES, ServingFleet } from './serving-fleet.ts'

const test = suiteOf('upgrade of three servers from 0.2.0', { needs: ['lab', 'etcd', 'mmdebstrap', 'docker'] })
const step = scenario(test)
/** Fails on a machine with the marker file, after the new agent has had time to take over. */
const POLICY = `{apiVersion: flotilla.dev/v1, kind: UpdatePolicy, metadata: {name: gates}, spec: {strategy: 'off', healthGates: [
  {noFailedUnits: true, workloadsBack: true}, {exec: {command: [test, '!', -e, /srv/unhealthy]}, timeout: 10s}]}}`

let hosts: UpgradeHosts
let fleet: ServingFleet

const upgrade = (name: string) => `new/usr/bin/flotilla upgrade ${PACKAGES}/${name}.deb --soak 2s`

test.before(async () => {
  hosts = await openUpgradeHosts(['docker.io', ...NETWORK_PACKAGES])
  fleet = new ServingFleet(hosts)
  await fleet.install('0.2.0')
  await fleet.startLoad()
})
test.after(async () => {
  await fleet?.stopLoad()
  await hosts?.[Symbol.asyncDispose]()
})

step('the documented step provides the command, whose dry run plans the leader as the last server', async () => {
  const commands = commandsBelow('operations/upgrading.md', 'Get the command').map(({ text }) => text)
  const untilDryRun = commands.slice(0, -1).join(' && ')
  const script = untilDryRun.replaceAll(/flotilla_\S+\.deb/g, `${PACKAGES}/newer.deb`)
  const plan = ['s2: server', 's3: server', 's1: server', 'web-1: machine'].map((host) => `${host}, 0.2.0 → 9.0.0`)
  assert.is(await hosts.on('s1', script), plan.join('\n'))
})

step('a package that cannot start is rolled back on the first server, and reaches no other host', async () => {
  const others = () =>
    Promise.all(['s1', 's3', 'web-1'].map((name) => hosts.pids(name, 'flotilla-server flotilla-agent')))
  const before = await others()
  const { code, output } = await hosts.attempt('s1', upgrade('cannot-start'))
  assert.match(output, /error: s2 rolled back[\s\S]*node: not found[\s\S]*upgraded 0 of 4 hosts/, output)
  assert.is(code, 1)
  assert.equal(await hosts.versions(ALL), Array(4).fill('0.2.0 installed'))
  assert.equal(await others(), before)
})

step('a server that crashes rolls back although the terminal is gone', async () => {
  await hosts.attempt('s1', signalAt('s2: installing', 'KILL', upgrade('server-crashes')))
  assert.match(await hosts.result('s2'), /^rolled-back\nflotilla-server has exited:[\s\S]*this server is broken/)
  assert.equal(await hosts.versions(ALL), Array(4).fill('0.2.0 installed'))
})

step('an interrupted upgrade continues, and a machine that fails a health gate returns to 0.2.0', async () => {
  const interrupted = await hosts.attempt('s1', signalAt('s3: installing', 'INT', upgrade('newer')))
  assert.match(interrupted.output, /s2: upgraded and healthy[\s\S]*interrupted: /, interrupted.output)
  await fleet.apply(POLICY)
  await hosts.on('web-1', 'touch /srv/unhealthy')
  const { output } = await hosts.attempt('s1', upgrade('newer'))
  assert.match(output, /s3: already has[\s\S]*s1: upgraded and healthy[\s\S]*web-1 rolled back/, output)
  assert.equal(await hosts.versions(ALL), [...Array(3).fill('9.0.0 installed'), '0.2.0 installed'])
})

step('a retry ends with a healthy fleet', async () => {
  await hosts.on('web-1', 'rm /srv/unhealthy')
  const { code, output } = await hosts.attempt('s1', `flotilla upgrade ${PACKAGES}/newer.deb --soak 2s`)
  assert.match(output, 'upgraded 1 of 1 hosts', output)
  assert.is(code, 0)
  assert.equal(await hosts.versions(ALL), Array(4).fill('9.0.0 installed'))
  assert.match(await hosts.on('s3', 'flotilla cluster status'), '3 of 3 members are healthy')
})

step('no workload restarted, and no request failed', () => fleet.assertUndisturbed())

test.run()
