// deadline: 900 s
/** Upgrades a highly available fleet of release 0.2.0 that was installed by hand, while it serves requests. */
import { copyFileSync } from 'node:fs'
import { get } from 'node:http'
import * as assert from 'uvu/assert'
import { openPinnedApi } from '../../../bin/cli/client/api.ts'
import { commandsBelow } from '../../support/manual.ts'
import { importBusyboxScript } from '../../support/pods/import-busybox.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { openUpgradeHosts, PACKAGES, signalAt, type UpgradeHosts, WAIT_TIMEOUT_MS } from './hosts.ts'
import { createLoad } from './load.ts'

const test = suiteOf('upgrade of three servers from 0.2.0', { needs: ['lab', 'etcd', 'mmdebstrap', 'docker'] })
const step = scenario(test)
const SERVERS = ['s1', 's2', 's3']
const ALL = [...SERVERS, 'web-1']
const MANIFESTS = `
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 8080}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web}, spec: {defaultBackend: {service: {name: web, port: {number: 8080}}}}}
---
{apiVersion: flotilla.dev/v1, kind: Unit, metadata: {name: web.service}, spec: {template: {labels: {app: web}}, ports: [{port: 8080}],
  content: "[Service]\\nExecStart=/srv/busybox httpd -f -p 8080 -h /etc\\n[X-Fleet]\\nGlobal=true\\n"}}
---
{apiVersion: v1, kind: Pod, metadata: {name: client}, spec: {nodeName: web-1, containers: [{name: main, image: 'busybox:1',
  command: [sh, -c, 'until wget -qO- web:8080/hostname; do sleep 1; done >/dev/null 2>&1; while sleep 0.1; do wget -qO- web:8080/hostname; done']}]}}`
/** Fails on a machine with the marker file, after the new agent has had time to take over. */
const POLICY = `{apiVersion: flotilla.dev/v1, kind: UpdatePolicy, metadata: {name: gates}, spec: {strategy: 'off', healthGates: [
  {noFailedUnits: true, workloadsBack: true}, {exec: {command: [test, '!', -e, /srv/unhealthy]}, timeout: 10s}]}}`

let hosts: UpgradeHosts
let workloadsBefore: string[]
const load = createLoad()

const upgrade = (name: string) => `new/usr/bin/flotilla upgrade ${PACKAGES}/${name}.deb --soak 2s`
const clientLog = () => hosts.on('web-1', 'docker logs $(docker ps -qf ancestor=busybox:1)')
const workloads = () =>
  Promise.all([
    ...ALL.map((name) => hosts.pids(name, 'web')),
    hosts.on('web-1', "docker inspect -f '{{.State.Pid}}' $(docker ps -aq)"),
  ])

const getPage = (name: string) =>
  new Promise<true>((resolve, reject) => {
    get(`http://${hosts.machine(name).address}/hostname`, { agent: false }, (response) =>
      response.resume().statusCode === 200 ? resolve(true) : reject(new Error(`status ${response.statusCode}`)),
    ).on('error', reject)
  })

/** Each write uses a new connection, to the first server that accepts it. */
async function writeObject(): Promise<void> {
  const servers = SERVERS.map((name) => ({ host: hosts.machine(name).address, port: 6443, serverName: 'flotilla' }))
  const api = openPinnedApi({ kubeconfig: hosts.path('s1', '/srv/kubeconfig') }, {}, servers)
  const body = { metadata: { name: `load-${load.requests}` } }
  await api.request('POST', '/api/v1/namespaces/default/configmaps', { body }).finally(() => api.close())
}

async function install(): Promise<void> {
  const { on } = hosts
  for (const name of ALL) {
    copyFileSync(commandPath('busybox') ?? '', hosts.path(name, '/srv/busybox'))
    const role = SERVERS.includes(name) ? 'etcd-server' : 'docker.io'
    await on(
      name,
      `systemctl mask etcd haproxy; apt install --no-install-recommends ${PACKAGES}/0.2.0.deb nftables conntrack haproxy ${role}`,
    )
  }
  await hosts.installServers(SERVERS)
  await on('s1', 'cp $KUBECONFIG /srv/kubeconfig')
  await on('web-1', importBusyboxScript('busybox:1', '/srv/busybox'))
  for (const name of ALL) await on(name, await hosts.joinLine('s1'))
  await on('s1', `flotilla apply -f - <<'END'${MANIFESTS}\nEND`)
}

test.before(async () => {
  hosts = await openUpgradeHosts(['docker.io', 'nftables', 'conntrack', 'haproxy'])
  await hosts.createAll(ALL)
  await install()
  const isServing = async () => (await Promise.all(ALL.map(getPage))) && (await workloads()).every((pid) => pid !== '0')
  await until(async () => (await isServing()) && clientLog(), { what: 'the workloads', timeoutMs: WAIT_TIMEOUT_MS })
  workloadsBefore = await workloads()
  for (const name of ALL) load.add(name, 100, () => getPage(name))
  load.add('API', 300, writeObject)
})
test.after(async () => {
  await load.stop()
  await hosts?.[Symbol.asyncDispose]()
})

step('the documented step provides the command, whose dry run plans the leader as the last server', async () => {
  const commands = commandsBelow('operations/upgrading.md', 'Get the command').map(({ text }) => text)
  const script = `${commands.join(' && ').replaceAll(/flotilla_\S+\.deb/g, `${PACKAGES}/newer.deb`)} --dry-run`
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
  await hosts.on('s1', `flotilla apply -f - <<'END'\n${POLICY}\nEND`)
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

step('no workload restarted, and no request failed', async () => {
  await load.stop()
  assert.equal(await workloads(), workloadsBefore)
  const earlier = await clientLog()
  await until(async () => (await clientLog()) !== earlier, {
    what: "the pod's next request",
    timeoutMs: WAIT_TIMEOUT_MS,
  })
  const lines = (await clientLog()).split('\n')
  console.log(`${load.requests} requests to the Ingress and the API, ${lines.length} from a pod to a Service by name`)
  assert.equal([...load.failures, ...lines.filter((line) => !ALL.includes(line))], [])
})

test.run()
