// deadline: 300 s
/** Real machines with Docker: `docker run` containers in the pod network, and etcd v2 and fleetctl on each machine. */
import * as assert from 'uvu/assert'
import { Namespace, NetworkPolicy, Pod, Service } from '../../crds/index.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { contains, parseEnclosingRange } from '../../crds/subnet/ipv4-range.ts'
import { Subnet } from '../../crds/subnet/subnet.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { IMAGE_LOAD_PATH } from '../../lib/domain/agent-api/images.ts'
import { LAYER_OFFER } from '../../lib/domain/images/layer-offer.ts'
import { type LabFaults, labFaults } from '../support/lab/lab-faults.ts'
import { isActive, type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { importBusyboxScript } from '../support/pods/import-busybox.ts'
import { flotilla } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('docker run in the pod network', {
  needs: ['lab', 'nftables', 'docker', 'kubectl', 'etcd'],
})
const IMAGE = 'busybox:test'
const SERVE = 'hostname >/tmp/index.html; exec httpd -f -p 80 -h /tmp'
const IN_DEFAULT = { namespace: 'default' }
const THEIRS = { labels: ['owner=me'] }
let fleet: LabFleet
let faults: LabFaults
/** The state of m2 while its Docker ran a container from before the network existed. */
let busy: { readonly before: string; readonly after: string; readonly message: string }
/** The PID of m1's Docker, which ran no container, at the start and the end of an image session. */
let loading: { readonly before: string; readonly after: string }
/** The addresses of the container `web` on each machine, and of the pod `web` on m2. */
let web: { readonly m1: string; readonly m2: string; readonly pod: string }

/** Unlike `fleet.on`, it does not depend on the agent. */
const on = (machine: string, script: string) => faults.inside(machine, script, { timeoutMs: 60_000 })
const eventually = <T>(what: string, check: () => Promise<T>) => until(check, { what, timeoutMs: 60_000 })
const inContainer = (machine: string, command: string) => on(machine, `docker exec web ${command}`)
const get = (url: string) => `wget -qO- ${url}`
const inPod = (command: string) => on('m2', `docker exec $(docker ps -qf label=flotilla.dev/container=web) ${command}`)
const failureOf = (work: Promise<unknown>) =>
  work.then(
    (output) => `succeeded: ${output}`,
    ({ message }: Error) => message,
  )
const dockerPid = (machine: string) => on(machine, 'systemctl show -P MainPID docker')
const gatewayOf = (machine: string) => inContainer(machine, `ip route | awk '/^default/ { print $3 }'`)
const addressOf = async (machine: string) =>
  (await fleet.product.admin.get(Machine, machine)).status?.addresses?.find(({ type }) => type === 'InternalIP')
    ?.address

const networkReady = (machine: string, reason: string) =>
  eventually(`${machine} is ${reason}`, async () => {
    const { status } = await fleet.product.admin.get(Machine, machine)
    const condition = findCondition(status?.conditions, 'NetworkReady')
    if (condition?.reason !== reason) throw new Error(JSON.stringify(condition))
    return condition
  })

function openImageSession(machine: string) {
  const path = `/apis/flotilla.dev/v1/machines/${machine}${IMAGE_LOAD_PATH}?${LAYER_OFFER}=true`
  return fleet.product.admin.openSocket(path, new AbortController().signal)
}

async function startWebContainer(machine: string): Promise<string> {
  await networkReady(machine, 'InNetwork')
  await on(machine, `docker run -d --name web --hostname on-${machine} ${IMAGE} sh -c '${SERVE}'`)
  return inContainer(machine, 'hostname -i')
}

async function startWebPod(): Promise<string> {
  const { admin } = fleet.product
  const labels = { app: 'web' }
  const spec = { nodeName: 'm2', containers: [{ name: 'web', image: IMAGE, command: ['sh', '-c', SERVE] }] }
  await admin.create(Pod, { metadata: { name: 'web', labels }, spec: spec as Pod['spec'] }, IN_DEFAULT)
  await admin.create(
    Service,
    { metadata: { name: 'web' }, spec: { selector: labels, ports: [{ port: 80 }] } },
    IN_DEFAULT,
  )
  await fleet.kubectl('wait', '--for=condition=ready', 'pod/web', '--timeout=60s')
  return (await admin.get(Pod, 'web', IN_DEFAULT)).status?.podIP ?? ''
}

test.before(async () => {
  fleet = await startLabFleet(2)
  faults = labFaults(fleet.product)
  await on('m1', `mkdir -p /etc/docker; echo '${JSON.stringify(THEIRS)}' >/etc/docker/daemon.json`)
  await Promise.all(fleet.machines.map((machine) => on(machine, importBusyboxScript(IMAGE))))
  await on('m2', `docker run -d --name old ${IMAGE} sleep 600`)
  const pids = () => on('m2', 'systemctl show -P MainPID docker; docker inspect -f {{.State.Pid}} old')
  const before = await pids()
  const imageSession = await openImageSession('m1')
  const pidBefore = await dockerPid('m1')
  await fleet.product.admin.create(Subnet, { metadata: { name: 'flannel' }, spec: { cidr: '10.244.0.0/16' } })
  await networkReady('m2', 'DockerRestartPending')
  await eventually('m1 has configured Docker', () => on('m1', 'grep bip /etc/docker/daemon.json'))
  const { stdout: message } = await flotilla(['status'], fleet.product)
  busy = { before, after: await pids(), message }
  loading = { before: pidBefore, after: await dockerPid('m1') }
  imageSession.terminate()
  await on('m2', 'docker rm -f old')
  const [m1 = '', m2 = ''] = await Promise.all(fleet.machines.map(startWebContainer))
  web = { m1, m2, pod: await startWebPod() }
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
})

test('Docker is not restarted while it runs a container, and the machine reports that', () => {
  assert.is(busy.after, busy.before)
  assert.match(busy.message, /machine\/m2: .*Docker restarts once it runs no containers/)
})

test('Docker is not restarted during an image transfer', () => {
  assert.is(loading.after, loading.before)
})

test("a container has an address in its machine's range, and the administrator's Docker settings are kept", async () => {
  const range = parseEnclosingRange(await on('m1', '. /run/flannel/subnet.env; echo $FLANNEL_SUBNET'))
  const address = parseEnclosingRange(`${web.m1}/32`)
  assert.ok(range && address && contains(range, address), web.m1)
  assert.equal(JSON.parse(await on('m1', 'cat /etc/docker/daemon.json')).labels, THEIRS.labels)
})

test('containers, pods and Services reach each other on one machine and across machines', async () => {
  assert.is(await inContainer('m1', get(web.m2)), 'on-m2')
  assert.is(await inContainer('m2', get(web.m1)), 'on-m1')
  assert.equal([await inPod(get(web.m1)), await inPod(get(web.m2))], ['on-m1', 'on-m2'])
  for (const machine of fleet.machines) {
    assert.is(await inContainer(machine, get(web.pod)), 'web')
    const byName = () => inContainer(machine, get('web.default.svc.cluster.local'))
    assert.is(await eventually('the Service answers', byName), 'web')
  }
})

test('a NetworkPolicy admits a container only by its own address', async () => {
  const { admin } = fleet.product
  const spec = { podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: `${web.m1}/32` } }] }] }
  await admin.create(NetworkPolicy, { metadata: { name: 'one' }, spec }, IN_DEFAULT)
  try {
    await eventually('the local container is refused', async () =>
      (await failureOf(inContainer('m2', get(web.pod)))).includes('refused'),
    )
    assert.is(await inContainer('m1', get(web.pod)), 'web')
  } finally {
    await admin.delete(NetworkPolicy, 'one', IN_DEFAULT)
    await eventually('the policy is gone', () => inContainer('m2', get(web.pod)))
  }
})

test("etcd v2 answers local containers on the bridge and on the machine's address, and no other machine", async () => {
  await on('m1', 'ETCDCTL_API=2 etcdctl set /greeting hello')
  for (const host of [await gatewayOf('m2'), await addressOf('m2')]) {
    const url = `http://${host}:4001/v2/keys/greeting`
    assert.match(await inContainer('m2', get(url)), '"value":"hello"')
    assert.match(await failureOf(inContainer('m1', get(url))), /reset|error getting response/)
    assert.match(await failureOf(on('m1', `busybox ${get(url)}`)), /reset|error getting response/)
  }
})

test('a pod can use etcd v2 only while its namespace has the annotation', async () => {
  const annotate = (value: string | null) =>
    fleet.product.admin.patch(Namespace, 'default', {
      type: 'merge',
      body: { metadata: { annotations: { 'flotilla.dev/etcd-v2': value } } },
    })
  const urls = [await gatewayOf('m2'), await addressOf('m2')].map((host) => `http://${host}:4001/version`)
  const allAre = (expected: string) =>
    eventually(expected, async () => {
      for (const url of urls) assert.match(await failureOf(inPod(get(url))), expected)
      return true
    })
  await allAre('403 Forbidden')
  await annotate('true')
  await allAre('etcdserver')
  await annotate(null)
  await allAre('403 Forbidden')
})

test("the agent restarts without Docker, and frees port 2379 for a server's etcd", async () => {
  const pids = () => on('m2', 'systemctl show -P MainPID docker; docker inspect -f {{.State.Pid}} web')
  const before = await pids()
  await on('m2', 'echo FLOTILLA_ETCD_V2_LISTEN=127.0.0.1:4001,127.0.0.1:2379 >/etc/flotilla/agent.env')
  await on('m2', 'systemctl restart flotilla-agent')
  await eventually('port 2379 answers', () => on('m2', 'ETCDCTL_API=2 etcdctl -C http://127.0.0.1:2379 set /port 2379'))
  assert.is(await inContainer('m2', get(web.m1)), 'on-m1')
  assert.is(await pids(), before)
  await on('m2', 'echo FLOTILLA_ETCD_LISTEN_CLIENT=0.0.0.0:2379 >/etc/flotilla/server.env')
  await eventually('port 2379 is free', async () => !(await on('m2', 'ss -ltnH')).includes(':2379'))
})

test('/run/fleet.sock serves root and core, and only while an administrator has enabled it', async () => {
  const curl = (user: number, rest: string) =>
    on(
      'm1',
      `setpriv --reuid ${user} --regid ${user} --clear-groups curl -sS --unix-socket /run/fleet.sock --path-as-is ${rest}`,
    )
  const MACHINES = 'http://fleet/fleet/v1/machines'
  const administer = async (verb: string) => assert.is((await flotilla(['fleet-socket', verb], fleet.product)).code, 0)
  assert.match(await curl(0, MACHINES), /403.*flotilla fleet-socket enable/)
  await on('m1', 'echo core:x:500:500::/:/bin/sh >>/etc/passwd')
  await administer('enable')
  await eventually('core lists machines', async () => (await curl(500, MACHINES)).includes('primaryIP'))
  assert.match(await failureOf(curl(501, MACHINES)), /curl: \(7\)/)
  assert.match(await curl(500, 'http://fleet/fleet/v1/../../api/v1/pods'), '"code":404')
  const options = [{ section: 'Service', name: 'ExecStart', value: '/bin/sleep infinity' }]
  const body = JSON.stringify({ desiredState: 'launched', options })
  await curl(
    500,
    `--fail -X PUT -H 'Content-Type: application/json' -d '${body}' http://fleet/fleet/v1/units/nap.service`,
  )
  await fleet.waitForUnit('nap.service', isActive, 60_000)
  await administer('disable')
  await eventually('fleetctl is denied', async () => (await curl(500, MACHINES)).includes('403'))
})

// Runs last, because it removes the network.
test('after the pod network is deleted, Docker restarts with its own settings, but only once it is idle', async () => {
  const readBridge = () => on('m1', "docker network inspect bridge -f '{{.Options}}'")
  assert.match(await readBridge(), 'enable_ip_masquerade:false')
  const before = { m1: await dockerPid('m1'), m2: await dockerPid('m2') }
  // A Pod or Service would cause a new network to be created.
  await fleet.kubectl('delete', 'service/web', 'pod/web', '--grace-period=1')
  await on('m1', 'docker rm -f web')
  const imageSession = await openImageSession('m1')
  try {
    await fleet.product.admin.delete(Subnet, 'flannel')
    for (const machine of fleet.machines)
      await eventually(`${machine} has removed its settings`, () =>
        on(machine, 'grep -L bip /etc/docker/daemon.json | cat'),
      )
    assert.equal(JSON.parse(await on('m1', 'cat /etc/docker/daemon.json')), THEIRS)
    assert.match(await readBridge(), 'enable_ip_masquerade:false')
    assert.is(await dockerPid('m1'), before.m1, 'restarted during an image transfer')
  } finally {
    imageSession.terminate()
  }
  await eventually('Docker on m1 has restarted', async () => ![before.m1, '0'].includes(await dockerPid('m1')))
  assert.match(await readBridge(), 'enable_ip_masquerade:true')
  assert.is(await on('m2', 'systemctl is-active docker'), 'active')
  assert.is(await dockerPid('m2'), before.m2, 'restarted while it ran containers')
})

test.run()
