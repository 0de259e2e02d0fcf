// deadline: 900 s
/** Upgrades one server and two machines while a client calls a Service of Units and a Service of pods. */
import * as assert from 'uvu/assert'
import { Service, UpdatePolicy } from '../../../crds/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { rebootLocksOf } from '../../../lib/domain/update/reboot-locks.ts'
import { listWorkloads } from '../../../lib/domain/upgrade/checks.ts'
import { type ServiceClient, startServiceClient } from '../../support/availability/service-client.ts'
import {
  buildPodServers,
  buildService,
  buildUnitServers,
  DIRECTORY,
  installPrograms,
  type ServerOptions,
  toManifest,
} from '../../support/availability/workloads.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { LEASE, openUpgradeHosts, PACKAGES, signalAt, type UpgradeHosts } from './hosts.ts'
import { connectAdmin, listHostsIn, ROLLOUT_TIMEOUT_MS, waitForStatus } from './rollout.ts'

const test = suiteOf('availability during upgrades', { needs: ['lab', 'etcd', 'mmdebstrap', 'docker', 'git history'] })
const step = scenario(test)
const MACHINES = ['web-1', 'web-2']
const ALL = ['server', ...MACHINES]
const KINDS = ['unit', 'pod']
/** Only the rebuilt package has this file. */
const MARKER = '/usr/lib/flotilla/rebuilt'
/** At 20 requests a second, these outlast the health check of a healthy host. */
const REQUESTS_WHILE_UNREADY = 250
const POLICY = '{apiVersion: flotilla.dev/v1, kind: UpdatePolicy, metadata: {name: all}, spec: {soak: 1s}}'
const BUDGET = `{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: hold},
  spec: {maxUnavailable: 0, selector: {matchLabels: {app: pod}}}}`
const { signal } = new AbortController()

let hosts: UpgradeHosts
let admin: ApiClient
let client: ServiceClient

const upgrade = (name: string) => `flotilla upgrade ${PACKAGES}/${name}.deb --soak 1s`
const apply = (manifest: string) => hosts.on('server', `flotilla apply -f - <<'END'\n${manifest}\nEND`)
const waitFor = (what: string, condition: () => unknown) => until(condition, { what, timeoutMs: ROLLOUT_TIMEOUT_MS })
const countInstallations = async (name: string) =>
  Number(await hosts.on(name, "grep ' upgrade flotilla' /var/log/dpkg.log | wc -l"))
const blockFile = (kind: string) => `${DIRECTORY}/block-${kind}`

/** An upgrade restarts no replica, so these fail their probe instead. That takes longer than the soak time. */
function sensitiveServers(name: string): ServerOptions {
  const httpGet = { path: `/unless${blockFile(name)}`, port: 8080 }
  return { name, readinessProbe: { httpGet, periodSeconds: 3, timeoutSeconds: 3 } }
}

/** Makes the replicas unready wherever the rebuilt package is installed. Until then, the links dangle. */
async function blockAfterUpgrade(kinds: readonly string[]): Promise<void> {
  const links = kinds.map((kind) => `ln -s ${MARKER} ${blockFile(kind)}`)
  for (const name of MACHINES) await hosts.on(name, [`rm -f ${blockFile('*')}`, ...links].join(' && '))
}

async function waitForAvailable(machine: string, kinds: readonly string[]): Promise<void> {
  await waitFor(`the replicas on ${machine}`, async () => {
    const available = (await listWorkloads(admin, machine, signal)).filter(({ isRunning }) => isRunning)
    assert.is(available.map(({ name }) => name.split(' ')[0]).join(), kinds.join(), JSON.stringify(available))
    return true
  })
}

test.before(async () => {
  hosts = await openUpgradeHosts(['docker.io', 'nftables', 'conntrack', 'haproxy'])
  await hosts.createAll(ALL)
  for (const name of ALL) {
    const runtime = MACHINES.includes(name) ? 'docker.io' : ''
    await hosts.on(name, `apt install --no-install-recommends ${PACKAGES}/current.deb nftables conntrack ${runtime}`)
    await installPrograms((script) => hosts.on(name, script))
  }
  await hosts.on('server', `flotilla install server ${LEASE}`)
  for (const name of ALL) await hosts.on(name, await hosts.joinLine('server'))
  await hosts.on('server', 'flotilla cordon server')
  admin = connectAdmin(hosts, ['server'])
  await apply(toManifest([buildUnitServers(sensitiveServers('unit')), ...KINDS.map(buildService)]))
  for (const name of MACHINES) await waitForAvailable(name, ['unit'])
  await apply(toManifest([buildPodServers(sensitiveServers('pod'))]))
  for (const name of MACHINES) await waitForAvailable(name, KINDS)
  const readAddress = async (name: string) =>
    (await admin.get(Service, name, { namespace: 'default' })).spec.clusterIP ?? ''
  client = await startServiceClient((script) => hosts.on('server', script), {
    unit: await readAddress('unit'),
    pod: await readAddress('pod'),
  })
})
test.after(async () => {
  await admin?.close()
  await hosts?.[Symbol.asyncDispose]()
})

for (const broken of ['server-crashes', 'controllers-crash'])
  step(`the host of the controller rolls back, and the upgrade halts: ${broken}`, async () => {
    const before = await hosts.versions(ALL)
    await hosts.expect('server', upgrade(broken), 1, /server rolled back[\s\S]*is broken[\s\S]*upgraded 0 of 3 hosts/)
    assert.equal(await hosts.versions(ALL), before)
    assert.equal(await Promise.all(MACHINES.map(countInstallations)), [0, 0])
    assert.match((await hosts.attempt('server', 'flotilla status')).output, 'server rolled back')
    await client.assertNoFailure()
  })

for (const kind of KINDS)
  step(`a ${kind} that never becomes ready again rolls its machine back, and no request fails`, async () => {
    await blockAfterUpgrade([kind])
    const expected = new RegExp(`web-1 rolled back.*\\n.*not running again yet: ${kind} `)
    await hosts.expect('server', `${upgrade('rebuilt')} --health-timeout 30s`, 1, expected)
    assert.is(await countInstallations('web-2'), 0)
    await waitForAvailable('web-1', KINDS)
    await client.assertNoFailure()
  })

step('the upgrade waits for a unit and a pod that are slow to become ready again, and no request fails', async () => {
  await blockAfterUpgrade(KINDS)
  const recoverSlowly = async (machine: string, kinds: readonly string[]): Promise<void> => {
    await waitForAvailable(machine, [])
    for (const kind of kinds) {
      await client.assertNoFailure(REQUESTS_WHILE_UNREADY)
      assert.equal(listHostsIn(await waitForStatus(admin, 'a status', Boolean), 'Installing'), [machine])
      await hosts.on(machine, `rm ${blockFile(kind)}`)
    }
  }
  await Promise.all([
    hosts.expect('server', `${upgrade('rebuilt')} --health-timeout 10m`, 0, /upgraded 2 of 2 hosts/),
    recoverSlowly('web-1', KINDS).then(() => recoverSlowly('web-2', KINDS.toReversed())),
  ])
  console.log(`${await client.assertNoFailure()} requests to the Services`)
  await client[Symbol.asyncDispose]()
})

step('an upgrade waits for a reboot, and a reboot waits for the upgrade', async () => {
  const firstBoots = MACHINES.map((name) => hosts.machine(name).bootId())
  const listRebooted = () => MACHINES.filter((name) => !firstBoots.includes(hosts.machine(name).bootId()))
  await apply(POLICY)
  await apply(BUDGET)
  await hosts.on('server', 'flotilla reboot web-1')
  await waitFor('the reboot lock', async () => rebootLocksOf(await admin.get(UpdatePolicy, 'all')).holders.length)
  const command = signalAt('waiting for the reboot', 'INT', upgrade('newer'))
  await hosts.expect('server', command, 130, /waiting for the reboot of web-1/)

  await hosts.on('server', 'flotilla delete poddisruptionbudget hold')
  await waitFor('the first installation', () => hosts.on('server', 'ls /etc/systemd/system/flotilla-upgrade.service'))
  assert.equal(listRebooted(), ['web-1'])
  await waitFor('the second request', () => hosts.on('server', 'flotilla reboot web-2'))
  await waitFor('the second reboot', () => listRebooted().includes('web-2'))
  const { phase, message } = await waitForStatus(admin, 'a status', Boolean)
  assert.is(phase, 'Complete', message)
})

test.run()
