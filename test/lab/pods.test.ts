// deadline: 240 s
/**
 * Real machines with Docker: pods reach the API and Services with only the default pod configuration, and keep working
 * when agents, servers and machines fail.
 */
import * as assert from 'uvu/assert'
import { Deployment, Machine, NetworkPolicy, Pod, RoleBinding, Service } from '../../crds/index.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { stayConnected } from '../suites/open-connections.ts'
import { etcdV2Client } from '../support/etcd-v2/json-client.ts'
import { type LabFaults, labFaults } from '../support/lab/lab-faults.ts'
import { isActive, type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { buildHostMountedPod, findNodeBinary, withHostDirectory } from '../support/pods/host-mounted-pod.ts'
import { startWeb } from '../support/pods/web-deployment.ts'
import { flotilla } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('a machine with pods', { needs: ['lab', 'nftables', 'docker', 'kubectl', 'haproxy'] })
const IN_DEFAULT = { namespace: 'default' }
let fleet: LabFleet
let faults: LabFaults
/** The path of node on the machine. */
let node: string
const onFirst = (command: readonly string[]) => buildHostMountedPod(command, 'm1')

test.before(async () => {
  fleet = await startLabFleet(2)
  faults = labFaults(fleet.product)
  node = await findNodeBinary(fleet)
})
test.after(async () => {
  await faults?.restore()
  await fleet?.[Symbol.asyncDispose]()
})

const DIRECTORY = '/var/run/secrets/kubernetes.io/serviceaccount'
/** Exits with the number of Pods that it may see, or with 99. */
const PROGRAM = `
const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env
const read = (name) => require('node:fs').readFileSync('${DIRECTORY}/' + name, 'utf8')
const path = '/api/v1/namespaces/' + read('namespace') + '/pods'
const headers = { authorization: 'Bearer ' + read('token') }
require('node:https').get({ host, port, path, headers, ca: read('ca.crt') }, async (answer) => {
  process.exit(answer.statusCode === 200 ? JSON.parse(await require('node:stream/consumers').text(answer)).items.length : 99)
})`

const run = async (name: string, spec: Pod['spec'], more: Partial<Pod['metadata']> = {}): Promise<void> =>
  void (await fleet.product.admin.create(Pod, { metadata: { name, ...more }, spec }, IN_DEFAULT))

/** The exit code of a pod's program, once it has exited. */
async function exitCodeOf(name: string): Promise<number> {
  const ended = async () => {
    const { status } = await fleet.product.admin.get(Pod, name, IN_DEFAULT)
    const { terminated } = status?.containerStatuses?.[0]?.state ?? {}
    if (terminated === undefined) throw new Error(JSON.stringify(status?.containerStatuses?.[0]?.state))
    return terminated
  }
  return (await until(ended, { what: `${name} ends`, timeoutMs: 60_000 })).exitCode
}

test('a program in a pod finds and trusts the API server, and has the permissions of its ServiceAccount', async () => {
  const { admin } = fleet.product
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'view' }
  const subjects = [{ kind: 'ServiceAccount', name: 'default', namespace: 'default' }]
  await admin.create(RoleBinding, { metadata: { name: 'pods-view' }, roleRef, subjects }, IN_DEFAULT)
  await run('asks', onFirst([node, '-e', PROGRAM]))
  assert.is(await exitCodeOf('asks'), 1)
})

/** A directory on the machine. The server that uses it is ready while the file `yes` exists. */
const READY = '/run/ready'
const ANNOUNCED = { 'flotilla.dev/announce': 'both' }
const clusterIP = '10.96.1.1'
const replyingServer = (word: string, port: number, address: string) =>
  `require("net").createServer((s) => s.end("${word}")).listen(${port}, "${address}")`
/** Exits with 0 once both have answered. */
const BOTH = `
const heard = new Set();
const ask = () => require('node:net').connect(80, process.argv[1])
  .on('data', (word) => heard.add(String(word))).on('error', () => {})
  .on('close', () => heard.size === 2 ? process.exit() : setTimeout(ask, 50));
ask();
setTimeout(() => process.exit(9), 20000);`

test('a Service serves from a pod and from a systemd unit, for pods and for the machine', async () => {
  const { admin } = fleet.product
  const labels = { app: 'both' }
  await faults.inside('m1', `mkdir ${READY}; touch ${READY}/yes`)
  const readinessProbe = {
    exec: { command: ['/usr/bin/test', '-e', `${READY}/yes`] },
    periodSeconds: 1,
    failureThreshold: 1,
    timeoutSeconds: 20,
  }
  const pod = withHostDirectory(onFirst([node, '-e', replyingServer('pod', 8_080, '0.0.0.0')]), READY)
  for (const container of pod.containers)
    Object.assign(container, { readinessProbe, ports: [{ name: 'web', containerPort: 8_080, protocol: 'TCP' }] })
  await run('serves', pod, { labels, annotations: ANNOUNCED })
  const service = [`ExecStart=${node} -e '${replyingServer('unit', 8_081, '127.0.0.1')}'`]
  await fleet.apply({
    'serves.service': {
      service,
      labels,
      spec: { machineName: 'm1', readinessProbe, ports: [{ name: 'web', port: 8_081, protocol: 'TCP' }] },
    },
  })
  await fleet.kubectl('annotate', 'unit', 'serves.service', 'flotilla.dev/announce=both')
  const spec = { clusterIP, selector: labels, ports: [{ port: 80, targetPort: 'web' }] }
  await admin.create(Service, { metadata: { name: 'both' }, spec }, IN_DEFAULT)
  await run('calls', onFirst([node, '-e', BOTH, clusterIP]))
  assert.is(await exitCodeOf('calls'), 0)
  await fleet.on('m1', `${node} -e "${BOTH.replaceAll('\n', ' ')}" ${clusterIP}`)
})

test('a program in a pod resolves Services and machines by name', async () => {
  const lookUps = ['busybox nslookup kubernetes.default.svc.cluster.local', 'getent hosts m1.machines.flotilla']
  const script = ['PATH=/usr/bin', `${node} -e "${BOTH}" both`, ...lookUps].join(' && ')
  await run('finds', onFirst(['/usr/bin/sh', '-c', script]))
  assert.is(await exitCodeOf('finds'), 0)
})

test("a pod's name does not take over the name of a Service", async () => {
  const name = 'both.default.svc.cluster.local'
  await run(name, onFirst(['/usr/bin/sleep', '600']))
  await fleet.kubectl('wait', '--for=condition=ready', `pod/${name}`, '--timeout=60s')
  await run(
    'resolves',
    onFirst(['/usr/bin/sh', '-c', `/usr/bin/getent ahostsv4 both | /usr/bin/grep '^${clusterIP} '`]),
  )
  assert.is(await exitCodeOf('resolves'), 0)
  await fleet.product.admin.delete(Pod, name, { ...IN_DEFAULT, graceSeconds: 0 })
})

test('an unready pod or unit is no longer reachable through its Service', async () => {
  const keys = etcdV2Client(fleet.product.endpoints.etcdV2 ?? '')
  const announced = async () => ((await keys.get('/services/both')).node?.nodes ?? []).length
  await until(async () => (await announced()) === 2, { what: 'two keys' })
  const endedMs = performance.now()
  await faults.inside('m1', `rm ${READY}/yes`)
  await until(async () => (await announced()) === 0, { what: 'no key' })
  console.log(`keys gone ${Math.round(performance.now() - endedMs)} ms after readiness had ended`)
  const call = `require("net").connect(80, "${clusterIP}").on("connect", () => process.exit(9)).on("error", () => {})`
  await until(async () => (await fleet.on('m1', `${node} -e '${call}'`)) === '', { what: 'callers are refused' })
})

test('connections and DNS lookups continue while agents restart and no API server is reachable', () =>
  stayConnected(fleet, faults, { restarts: 3 }))

/**
 * Connects back to each client every few milliseconds for a second, and reports whether that ever succeeded. A stall
 * times an attempt out and uses up the second, so there is also a minimum number of attempts.
 */
const CALLS_BACK = `
const { connect, createServer } = require('node:net')
const call = (host) => new Promise((resolve) => {
  const socket = connect(8090, host).on('connect', () => resolve(1)).on('error', () => resolve(0))
  setTimeout(() => {
    resolve(0)
    socket.destroy()
  }, 50)
})
createServer(async (asker) => {
  const host = asker.on('error', () => {}).remoteAddress.replace('::ffff:', '')
  const untilMs = performance.now() + 1000
  let reached = 0
  for (let attempt = 0; attempt < 15 || performance.now() < untilMs; attempt++) {
    reached += await call(host)
    await new Promise((resolve) => setTimeout(resolve, 2))
  }
  asker.end(reached > 0 ? 'reached' : 'never')
}).listen(8091)`
/** Requests inbound connections as soon as it starts, and exits with 7 if one succeeded. */
const IS_CALLED = `
const { connect, createServer } = require('node:net')
const ask = () => connect(8091, process.argv[1])
  .on('data', (said) => process.exit(String(said) === 'reached' ? 7 : 0)).on('error', () => setTimeout(ask, 20))
createServer((socket) => socket.on('error', () => {}).end()).listen(8090, ask)`

test('an isolated pod is unreachable from the moment its program starts', async () => {
  const { admin } = fleet.product
  const labels = { guarded: 'true' }
  const spec = { podSelector: { matchLabels: labels }, policyTypes: ['Ingress' as const] }
  await admin.create(NetworkPolicy, { metadata: { name: 'nobody' }, spec }, IN_DEFAULT)
  await run('caller', buildHostMountedPod([node, '-e', CALLS_BACK], 'm2'))
  const address = async () => (await admin.get(Pod, 'caller', IN_DEFAULT)).status?.podIP
  const caller = await until(address, { what: 'the caller has an address', timeoutMs: 30_000 })
  const codeOf = async (name: string, more?: Partial<Pod['metadata']>) => {
    await run(name, onFirst([node, '-e', IS_CALLED, caller]), more)
    return exitCodeOf(name)
  }
  const guarded = Array.from({ length: 2 }, (_, at) => codeOf(`guarded-${at}`, { labels }))
  assert.equal(await Promise.all([codeOf('open'), ...guarded]), [7, 0, 0])
})

const SINGLE_IP = '10.96.1.2'
const SIGNALS = '/var/lib/signals'
/** Answers after the number of milliseconds in the path. */
const DELAYING_SERVER = `
process.on('SIGTERM', () => process.exit())
require('node:http').createServer(({ url }, reply) => setTimeout(() => reply.end('ok'), Number(url.slice(1)))).listen(80)`
/** Exits with 1 at the first failed request, and with 0 when it is told to stop. */
const STEADY_CLIENT = `
const fs = require('node:fs')
const ask = () => require('node:http').get('http://${SINGLE_IP}/0', { agent: false }, (reply) => {
  reply.resume()
  fs.writeFileSync('${SIGNALS}/started', '')
  if (!fs.existsSync('${SIGNALS}/stop')) setTimeout(ask, 20)
})
ask()`
const wait = <T>(what: string, check: () => Promise<T>) => until(check, { what, timeoutMs: 30_000 })

/** Fails if a request from a pod on m1 to the single replica fails during `work`. */
async function underRequests(client: string, work: () => Promise<unknown>): Promise<void> {
  await faults.inside('m1', `rm -f ${SIGNALS}/started ${SIGNALS}/stop`)
  await run(client, withHostDirectory(onFirst([node, '-e', STEADY_CLIENT]), SIGNALS))
  await wait('the client', () => faults.inside('m1', `ls ${SIGNALS}/started`))
  await work()
  await faults.inside('m1', `touch ${SIGNALS}/stop`)
  assert.is(await exitCodeOf(client), 0)
}

test("a drain moves a Deployment's only replica without a failed request", async () => {
  const { admin } = fleet.product
  const labels = { app: 'single' }
  const pod = { ...buildHostMountedPod([node, '-e', DELAYING_SERVER]), restartPolicy: 'Always' }
  for (const container of pod.containers) container.readinessProbe = { tcpSocket: { port: 80 }, periodSeconds: 1 }
  const spec = { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: pod } }
  const metadata = { name: 'single' }
  await fleet.kubectl('cordon', 'm1')
  await admin.create(Deployment, { metadata, spec: spec as Deployment['spec'] }, IN_DEFAULT)
  const serviceSpec = { clusterIP: SINGLE_IP, selector: labels, ports: [{ port: 80 }] }
  await admin.create(Service, { metadata, spec: serviceSpec }, IN_DEFAULT)
  await wait('the first response', () => faults.inside('m1', `curl -sf -m 2 http://${SINGLE_IP}/0`))
  await fleet.kubectl('uncordon', 'm1')
  await underRequests('steady', async () => {
    const { code, stdout, stderr } = await flotilla(['drain', 'm2', '--timeout', '40s'], fleet.product)
    assert.is(code, 0, stdout + stderr)
  })
  await fleet.kubectl('uncordon', 'm2')
})

test('kubectl drain moves it back without a failed request', async () => {
  await underRequests('evicting', () => fleet.kubectl('drain', 'm1', '--pod-selector=app=single', '--timeout=40s'))
  await fleet.kubectl('uncordon', 'm1')
})

test('a reboot on the host moves that replica, lets requests finish, and keeps the API for preStop hooks', async () => {
  const { admin } = fleet.product
  const [metadata, labels] = [{ name: 'slow' }, { app: 'slow' }]
  await run('slow', onFirst([node, '-e', DELAYING_SERVER]), { labels })
  await admin.create(Service, { metadata, spec: { selector: labels, ports: [{ port: 80 }] } }, IN_DEFAULT)
  const defaultBackend = { service: { name: 'slow', port: { number: 80 } } }
  await admin.create(Ingress, { metadata, spec: { defaultBackend } }, IN_DEFAULT)
  const pod = withHostDirectory(buildHostMountedPod([node, '-e', DELAYING_SERVER], 'm2'), SIGNALS)
  const hook = [
    '/usr/bin/bash',
    '-c',
    `"$0" -e "$1"; echo $? >${SIGNALS}/hook`,
    node,
    PROGRAM.replace(/\? JSON.*:/, '? 0 :'),
  ]
  for (const container of pod.containers) container.lifecycle = { preStop: { exec: { command: hook } } }
  await run('hooked', pod)
  const recordOrder = `ExecStop=-/bin/sh -c 'systemctl is-active flotilla-departure.service >${SIGNALS}/unit'`
  const service = ['ExecStart=/bin/sleep infinity', recordOrder]
  await fleet.apply({ 'late.service': { service, spec: { machineName: 'm2', failover: 'none' } } })
  await fleet.waitForUnit('late.service', isActive)
  await wait('the pod', async () => (await admin.get(Pod, 'hooked', IN_DEFAULT)).status?.phase === 'Running')
  const address = (await admin.get(Machine, 'm2')).status?.addresses?.[0]?.address
  await wait('the proxy', () => faults.inside('m1', `curl -sf -m 2 http://${address}/0`))
  // systemd then reads the proxy's transient unit back from the file that it has written.
  await faults.inside('m2', 'systemctl daemon-reload')

  const runsOn = async (machine: string): Promise<boolean> => {
    const { items } = await admin.list(Pod, { ...IN_DEFAULT, labelSelector: 'app=single' })
    return items.some(({ spec, status }) => spec.nodeName === machine && status?.phase === 'Running')
  }
  assert.equal([await runsOn('m1'), await runsOn('m2')], [false, true])
  // It outlasts the wait for the replacement.
  const requestSlowly = async (): Promise<string> => {
    await wait('the replacement', () => runsOn('m1'))
    return faults.inside('m1', `curl -sS -m 30 http://${address}/8000`)
  }
  const isWithdrawn = async () => (await admin.get(Machine, 'm2')).status?.update?.phase === 'Rebooting'
  await underRequests('rebooting', async () => {
    const [response] = await Promise.all([
      requestSlowly(),
      wait('the phase Rebooting', isWithdrawn),
      faults.reboot('m2'),
    ])
    assert.is(response, 'ok')
  })
  await wait('the end of the reboot', async () => !(await isWithdrawn()))
  assert.is((await faults.inside('m2', `cat ${SIGNALS}/hook ${SIGNALS}/unit`)).trim(), '0\ninactive')
})

test('the Deployment pods of a killed machine become Ready on other machines', async () => {
  const web = await startWeb(fleet.product.admin, {
    replicas: 4,
    machines: fleet.machines,
    image: 'flotilla/sandbox:1',
  })
  assert.ok((await web.podsOn('m2')).length > 0)
  await faults.killMachine('m2')
  // Its lease is 8 s.
  await until(async () => (await web.readyOn(['m1'])) === 4, { what: 'all are Ready on the other', timeoutMs: 12_000 })
})

test.run()
