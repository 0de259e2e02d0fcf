// deadline: 800 s
/** The encrypted pod network between a public machine, two behind separate NAT routers and one with only IPv6. */
import * as assert from 'uvu/assert'
import { NetworkPolicy, Pod, Service, Subnet } from '../../crds/index.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { DOCKER_SOCKET, openEngine } from '../../node-agent/pods/engine.ts'
import { buildClaimPod, claimWorkloads, IDLE } from '../support/lab/claim-workloads.ts'
import { NAT_FLEET_REQUIREMENTS, type NatFleet, startNatFleet } from '../support/lab/nat-fleet.ts'
import { moveToOwnNetwork } from '../support/lab/own-namespaces.ts'
import { findInitPid } from '../support/lab/traces.ts'
import { capture } from '../support/network/capture.ts'
import { BUSYBOX, importBusybox } from '../support/pods/dockerd.ts'
import { flotilla } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { removeTree, tempDir } from '../support/temp-dir.ts'
import { until, untilMatches } from '../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('WireGuard across NAT and IPv6', {
  needs: [...NAT_FLEET_REQUIREMENTS, 'docker', 'kubectl', 'haproxy', 'rsync', 'wireguard'],
})
const IN_DEFAULT = { namespace: 'default' }
const WAIT_OPTIONS = { timeoutMs: 20_000 }
const RECOVERY_MS = 15_000
const MACHINES = ['m1', 'm2', 'm3', 'm4']
const MARKER = 'plaintext'
let fleet: NatFleet
const podIPs: Record<string, string> = {}
/** For the check that no container was restarted. */
let containers: string[] = []
let overVxlan = ''

const why = async (machine: string) => (await flotilla(['why', `machine/${machine}`], fleet.product)).stdout
const patchRoot = (body: object) => fleet.product.admin.patch(Subnet, 'flannel', { type: 'merge', body })
const onUnderlay = (work: () => Promise<unknown>) => capture(fleet.underlay.before, fleet.underlay.bridge, work)
const listContainers = (machines = MACHINES) =>
  Promise.all(machines.map((name) => fleet.on(name, 'docker ps -q | sort')))
const inPod = (name: string, script: string) =>
  fleet.on(
    name,
    `docker exec $(docker ps -q -f label=flotilla.dev/pod-name=${name} -f label=flotilla.dev/container=c) sh -c '${script}; true'`,
  )
/** The short name would be the hostname of the pod with that name. */
const serviceOf = (name: string) => `${name}.default.svc.cluster.local`
const get = (host: string) => `timeout 3 wget -qO- ${host} || echo no ${host}`

const matches = (read: () => Promise<string>, expected: RegExp) => untilMatches(read, expected, WAIT_OPTIONS)

async function startPod(name: string, nodeName: string, hostNetwork = false): Promise<void> {
  const { admin } = fleet.product
  const [labels, listen] = [{ app: name }, hostNetwork ? '192.168.1.10:7071' : '7071']
  const command = ['sh', '-c', `echo ${MARKER}-${name} | tee /www/index.html; exec httpd -f -p ${listen} -h /www`]
  const spec = { nodeName, hostNetwork, containers: [{ name: 'c', image: BUSYBOX, command }] } as Pod['spec']
  await admin.create(Pod, { metadata: { name, labels }, spec }, IN_DEFAULT)
  await expose(name, 7071)
  const running = async () => {
    const { status } = await admin.get(Pod, name, IN_DEFAULT)
    return status?.phase === 'Running' && status.podIP
  }
  podIPs[name] = await until(running, { what: `${name} runs`, ...WAIT_OPTIONS })
}

function expose(name: string, targetPort: number): Promise<unknown> {
  const spec = { selector: { app: name }, ports: [{ port: 80, targetPort }] }
  return fleet.product.admin.create(Service, { metadata: { name }, spec }, IN_DEFAULT)
}

/** A DNS query carries the marker even where no reply can return. */
const sendMarkers = (from: string) =>
  inPod(from, `for a in ${MACHINES.map((to) => podIPs[to] ?? '').join(' ')}; do timeout 1 nslookup ${MARKER} $a; done`)

async function allPairsWork(machines = MACHINES): Promise<void> {
  const targets = [...machines, 'unit', 'host']
  const hosts = [...machines.map((name) => `${podIPs[name]}:7071`), ...targets.map(serviceOf)]
  const expected = [...machines, ...targets].map((name) => `${MARKER}-${name}`).join('\n')
  for (const from of machines) await matches(() => inPod(from, hosts.map(get).join('; ')), new RegExp(`^${expected}$`))
}

test.before(async () => {
  fleet = await startNatFleet({ m1: 'public', m2: 'nat', m3: 'nat', m4: 'ipv6' }, ['--lease-duration', '30s'])
  await fleet.product.admin.create(Subnet, { metadata: { name: 'flannel' }, spec: { cidr: '10.244.0.0/16' } })
  for (const name of MACHINES) {
    if (name !== 'm4') await matches(() => fleet.on(name, 'cat /etc/docker/daemon.json'), /bip/)
    const root = `/proc/${await findInitPid(fleet.product.dataDir, name)}/root`
    await importBusybox(await openEngine(root + DOCKER_SOCKET), tempDir())
  }
  const withIpv4 = MACHINES.slice(0, 3)
  await Promise.all([...withIpv4.map((name) => startPod(name, name)), startPod('host', 'm3', true)])
  containers = await listContainers(withIpv4)
  await matches(() => why('m4'), /no IPv4 address; only the wireguard backend works over IPv6/)
  overVxlan = await onUnderlay(() => sendMarkers('m2'))
  await patchRoot({ spec: { backend: { type: 'wireguard' } } })
  await fleet.on('m4', `mkdir /run/www; echo ${MARKER}-unit >/run/www/index.html`)
  const service = ['ExecStart=/usr/bin/env busybox httpd -f -h /run/www -p 7070']
  const spec = { machineName: 'm4', failover: 'none' as const, ports: [{ port: 7070, protocol: 'TCP' as const }] }
  await fleet.apply({ 'web.service': { service, labels: { app: 'unit' }, spec } })
  await expose('unit', 7070)
  await startPod('m4', 'm4')
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
  if (fleet) removeTree(fleet.product.dataDir)
})

test('the switch restarts no pod, and each path is explained', async () => {
  await matches(() => why('m2'), /peer m1: direct\n.*peer m3: relayed through m1\n.*peer m4: relayed through m1\n/)
  await matches(() => why('m4'), /peer m1: direct\n/)
  assert.equal(await listContainers(MACHINES.slice(0, 3)), containers)
  await matches(
    () => fleet.kubectl('get', 'machines', '-o', 'jsonpath={..conditions[?(@.type=="NetworkReady")].reason}'),
    /^(?:InNetwork ?){4}$/,
  )
})

test('pods from before and after the switch have the same MTU, and exchange large packets', async () => {
  await startPod('new', 'm1')
  for (const name of MACHINES) await matches(() => inPod(name, 'cat /sys/class/net/eth0/mtu'), /^1420$/)
  for (const to of ['new', 'm2'])
    await matches(() => inPod('m1', `busybox ping -c 1 -W 1 -s 3000 ${podIPs[to]}`), /3008 bytes from/)
})

test('pods, Services, an Ingress and containers work between all pairs, and only vxlan shows their data', async () => {
  const paths = [...MACHINES, 'unit', 'host']
  const rules = paths.map((name) => ({
    host: `${name}.test`,
    http: { paths: [{ path: '/', pathType: 'Prefix', backend: { service: { name, port: { number: 80 } } } }] },
  }))
  await fleet.product.admin.create(Ingress, { metadata: { name: 'all' }, spec: { rules } } as never, IN_DEFAULT)
  const throughIngress = paths.map((name) => `curl -s -m 3 -H Host:${name}.test 127.0.0.1`).join('; ')
  const packets = await onUnderlay(async () => {
    await allPairsWork()
    for (const name of MACHINES) {
      await sendMarkers(name)
      await matches(
        () => fleet.on(name, throughIngress),
        new RegExp(`^${paths.map((to) => `${MARKER}-${to}`).join('\n')}$`),
      )
    }
    assert.is(await fleet.on('m2', `docker run --rm ${BUSYBOX} wget -qO- ${serviceOf('m3')}`), `${MARKER}-m3`)
    const { spec } = await fleet.product.admin.get(Service, 'm2', IN_DEFAULT)
    assert.is(await fleet.on('m4', `curl -s -m 3 ${spec.clusterIP}`), `${MARKER}-m2`)
  })
  assert.ok(packets.length > 100_000, 'the capture sees the traffic')
  assert.equal([overVxlan.includes(MARKER), packets.includes(MARKER)], [true, false])
})

test('logs, exec and metrics work on every machine', async () => {
  for (const name of MACHINES) {
    await matches(() => fleet.kubectl('logs', name), new RegExp(`^${MARKER}-${name}`))
    assert.match(await fleet.kubectl('exec', name, '--', 'wget', '-qO-', serviceOf('m3')), `${MARKER}-m3`)
    assert.match(await fleet.kubectl('get', '--raw', `/api/v1/nodes/${name}/proxy/metrics`), '# TYPE ')
  }
})

test('a volume moves between two machines behind NAT', async () => {
  const workloads = claimWorkloads(fleet.product.admin)
  await workloads.createClaim('data')
  await fleet.kubectl('cordon', 'm1', 'm3', 'm4')
  await workloads.createSet('app', buildClaimPod(IDLE, ['data']))
  await workloads.readyPod('app-0', 'm2')
  await fleet.kubectl('uncordon', 'm1', 'm3', 'm4')
  const { path } = await workloads.locate('data')
  const digest = await fleet.on('m2', `head -c 10M /dev/urandom | tee ${path}/file | md5sum`)
  const moved = await flotilla(['volume', 'move', 'pvc/data', '--to', 'm3'], { ...fleet.product, timeoutMs: 120_000 })
  assert.is(moved.code, 0, moved.stderr)
  assert.is(await fleet.on('m3', `md5sum <${(await workloads.locate('data')).path}/file`), digest)
})

test('a NetworkPolicy tells relayed clients apart', async () => {
  const from = [{ podSelector: { matchLabels: { app: 'm2' } } }]
  const spec = { podSelector: { matchLabels: { app: 'm3' } }, ingress: [{ from }] }
  await fleet.product.admin.create(NetworkPolicy, { metadata: { name: 'm3' }, spec }, IN_DEFAULT)
  for (const name of ['m1', 'm4']) await matches(() => inPod(name, get('m3')), /no m3$/)
  await matches(() => inPod('m2', get('m3')), new RegExp(`^${MARKER}-m3$`))
  await fleet.product.admin.delete(NetworkPolicy, 'm3', IN_DEFAULT)
  await allPairsWork()
})

/** The first address of a range is that of its machine's device. */
const deviceOf = (machine: string) => podIPs[machine]?.replace(/\d+$/, '0') ?? ''

/** Waits on m2, whose traffic to m3 and m4 passes both routers and the relay. */
async function recoversFrom(what: string, fault: () => Promise<unknown>): Promise<void> {
  await fault()
  const startMs = performance.now()
  const pings = ['m1', 'm3', 'm4'].map((to) => `busybox ping -q -c 1 -W 1 ${deviceOf(to)}`).join(' && ')
  await fleet.on('m2', `timeout 50 sh -c 'until ${pings}; do sleep 0.2; done'`)
  const tookMs = Math.round(performance.now() - startMs)
  console.log(`${what}: ${tookMs} ms`)
  assert.ok(tookMs < RECOVERY_MS, `${what}: ${tookMs} ms`)
}

test('traffic resumes after the NAT tables are flushed', () =>
  recoversFrom('flush', () => Promise.all(Object.values(fleet.routers).map((router) => router.flush()))))

test('traffic resumes after the routers get new addresses', () =>
  recoversFrom('new router addresses', async () => {
    for (const router of Object.values(fleet.routers)) await router.renumber()
  }))

for (const name of ['m1', 'm3'])
  test(`traffic resumes after ${name} restarts and forgets its sessions`, () =>
    recoversFrom(`restart of ${name}`, () =>
      fleet.on(name, 'systemctl stop flotilla-agent; ip link del flannel.wg; systemctl start flotilla-agent'),
    ))

test('traffic resumes after the public machine gets a new address', () =>
  recoversFrom('new public address', () =>
    fleet.on(
      'm1',
      'ip -4 address flush eth0; ip address add 10.77.0.77/24 dev eth0; ip route add default via 10.77.0.1',
    ),
  ))

test('traffic resumes after all keys are rotated', () =>
  recoversFrom('rotation', async () => {
    const before = await fleet.on('m2', 'wg show flannel.wg peers')
    await patchRoot({ metadata: { annotations: { 'flotilla.dev/rotate-key': '1' } } })
    const isReplaced = async () =>
      (await fleet.on('m2', 'wg show flannel.wg peers')).split('\n').every((key) => !before.includes(key))
    await until(isReplaced, { what: 'new keys', ...WAIT_OPTIONS })
  }))

test('a machine that cannot encrypt says so, and leaks nothing', async () => {
  const packets = await onUnderlay(async () => {
    await fleet.on('m2', 'mount --bind /bin/false /usr/bin/wireguard-go; ip link del flannel.wg')
    await matches(() => why('m2'), /cannot set up WireGuard, so traffic to other machines is blocked/)
    await matches(() => why('m1'), /peer m2: unreachable/)
    for (const name of MACHINES) await sendMarkers(name)
    assert.is(await inPod('m2', get(serviceOf('m2'))), `${MARKER}-m2`)
  })
  await fleet.on('m2', 'umount /usr/bin/wireguard-go; systemctl restart flotilla-agent')
  assert.not(packets.includes(MARKER))
  await allPairsWork()
})

test('others lose no packet while an agent restarts, and while a machine leaves, joins and is removed', async () => {
  const knows = (machine: string) => () => fleet.on(machine, 'wg show flannel.wg peers | wc -l')
  await matches(() => why('m2'), /peer m3: relayed through m1\n.*peer m4: relayed through m1\n/)
  await fleet.on(
    'm2',
    `systemd-run -q -u ping -p KillSignal=INT -p StandardOutput=file:/run/ping busybox ping -i 0.02 ${deviceOf('m3')}`,
  )
  await fleet.on('m1', 'systemctl restart flotilla-agent')
  await fleet.on('m4', 'systemctl stop flotilla-agent')
  await fleet.kubectl('delete', 'subnet', '--field-selector', 'spec.machineName=m4')
  await matches(knows('m2'), /^2$/)
  await fleet.on('m4', 'systemctl start flotilla-agent')
  await matches(() => inPod('m2', get(`${podIPs.m4}:7071`)), new RegExp(`^${MARKER}-m4$`))
  await fleet.kubectl('delete', 'machine', 'm4', '--wait=false')
  for (const name of MACHINES.slice(0, 3)) await matches(knows(name), /^2$/)
  assert.match(await fleet.on('m4', `busybox ping -c 2 -W 1 ${deviceOf('m1')}; true`), /100% packet loss|^$/)
  const output = await fleet.on('m2', 'systemctl stop ping; grep -o "seq=[0-9]*" /run/ping | cut -c5- | sort -n')
  const received = output.split('\n').map(Number)
  console.log(`${received.length} pings`)
  assert.ok(received.length > 100)
  assert.is(received.length, Number(received.at(-1)) + 1, 'no sequence number is missing')
})

test.run()
