// deadline: 120 s
/** What the agent sets up for a pod in place of Docker: its interface and its host ports. */
import * as assert from 'uvu/assert'
import { Event, Pod, Service } from '../../crds/index.ts'
import { SERVICE_ALIASES } from '../../crds/keys/network.ts'
import { DOCKER_DNS } from '../../crds/keys/workloads.ts'
import { type LabFaults, labFaults } from '../support/lab/lab-faults.ts'
import { type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { buildHostMountedPod, findNodeBinary } from '../support/pods/host-mounted-pod.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf("a pod's interface and host ports", { needs: ['lab', 'nftables', 'docker'] })
const IN_DEFAULT = { namespace: 'default' }
const WAIT = { timeoutMs: 40_000 }
let fleet: LabFleet
let faults: LabFaults
let node: string
let addresses: string[]

const on = (machine: string, script: string) => faults.inside(machine, script)

test.before(async () => {
  fleet = await startLabFleet(2)
  faults = labFaults(fleet.product)
  node = await findNodeBinary(fleet)
  const own = "ip -4 -oneline address show dev eth0 | grep -o '[0-9.]*/' | tr -d /"
  addresses = await Promise.all(['m1', 'm2'].map((machine) => on(machine, own)))
})
test.after(async () => fleet?.[Symbol.asyncDispose]())

/** Tells each client its address. */
const SERVER = `
require('net').createServer((s) => s.on('error', () => {}).end(s.remoteAddress)).listen(80, '0.0.0.0')
const udp = require('dgram').createSocket('udp4')
udp.on('message', (_, from) => udp.send(from.address, from.port, from.address)).bind(80)
process.on('SIGTERM', () => process.exit())`
const CLIENT = `
const [protocol, host, port] = process.argv.slice(1)
const print = (reply) => process.stdout.write(String(reply), () => process.exit())
if (protocol === "tcp") require("net").connect(port, host).on("data", print).on("error", ({ code }) => print(code))
else require("dgram").createSocket(host.includes(":") ? "udp6" : "udp4").on("message", print).send("x", port, host)
setTimeout(print, 2000, "timeout")`

const request = (machine: string, target: string, prefix = '') =>
  on(machine, `${prefix} ${node} -e '${CLIENT}' ${target}`)
const answers = (machine: string, target: string, expected: string | undefined, prefix = '') =>
  until(async () => assert.is(await request(machine, target, prefix), expected) ?? true, { what: target, ...WAIT })

async function create(name: string, hostPort: number, hostIP?: string, metadata: object = {}) {
  const spec = buildHostMountedPod([node, '-e', SERVER], 'm1')
  const ports = ['TCP', 'UDP'].map((protocol) => ({ containerPort: 80, hostPort, hostIP, protocol }))
  const containers = spec.containers.map((container) => ({ ...container, ports }))
  await fleet.product.admin.create(
    Pod,
    { metadata: { name, ...metadata }, spec: { ...spec, containers } as Pod['spec'] },
    IN_DEFAULT,
  )
}

async function running(name: string) {
  const read = async () => {
    const { status } = await fleet.product.admin.get(Pod, name, IN_DEFAULT)
    return status?.phase === 'Running' && status
  }
  const { podIP = '', containerStatuses } = await until(read, { what: `${name} runs`, ...WAIT })
  const id = containerStatuses?.[0]?.containerID?.replace('docker://', '')
  const pid = await on('m1', `cat $(find /sys/fs/cgroup -path '*${id}*' -name cgroup.procs | head -1) | head -1`)
  return { podIP, gateway: podIP.replace(/\d+$/, '129'), enter: `nsenter -t ${pid} -n` }
}

test('a host port serves other machines, loopback, IPv6 and its own pod, also without the agent', async () => {
  const [m1, m2] = addresses
  await create('published', 8_053)
  const { gateway, enter } = await running('published')
  for (const protocol of ['tcp', 'udp']) {
    await answers('m2', `${protocol} ${m1} 8053`, m2)
    await answers('m1', `${protocol} ::1 8053`, gateway)
  }
  await answers('m1', `tcp ${m1} 8053`, gateway, enter)
  await on('m1', 'systemctl stop flotilla-agent')
  try {
    await answers('m2', `tcp ${m1} 8053`, m2)
    await answers('m1', 'tcp 127.0.0.1 8053', gateway)
  } finally {
    await on('m1', 'systemctl start flotilla-agent')
  }
  await answers('m1', 'tcp ::1 8053', gateway)
  await fleet.product.admin.delete(Pod, 'published', IN_DEFAULT)
  await answers('m2', `tcp ${m1} 8053`, 'ECONNREFUSED')
})

test("a port on 127.0.0.1 stays private, and a headless Service's alias resolves at Docker's resolver", async () => {
  const [m1] = addresses
  const labels = { app: 'private' }
  const metadata = { name: 'private', annotations: { [SERVICE_ALIASES]: 'Private_Alias' } }
  const spec = { clusterIP: 'None', selector: labels, publishNotReadyAddresses: true }
  await fleet.product.admin.create(Service, { metadata, spec } as unknown as Service, IN_DEFAULT)
  await create('private', 8_056, '127.0.0.1', { labels, annotations: { [DOCKER_DNS]: 'true' } })
  const { podIP, gateway, enter } = await running('private')
  const query =
    'dns.setServers(["127.0.0.11"]); dns.resolve4("private_alias", (_, found) => console.log(String(found)))'
  const isResolved = async () => (await on('m1', `${enter} ${node} -e '${query}'`)) === podIP
  await until(isResolved, { what: 'the alias resolves', ...WAIT })
  await answers('m1', 'tcp 127.0.0.1 8056', gateway)
  for (const machine of ['m1', 'm2'])
    for (const address of [m1, gateway]) assert.is(await request(machine, `tcp ${address} 8056`), 'ECONNREFUSED')
})

test('a pod waits for a host port that a process of the machine has', async () => {
  await on('m1', `systemd-run --unit holder ${node} -e 'require("net").createServer().listen(8054)'`)
  await until(() => on('m1', 'ss -Hltn sport = 8054'), { what: 'the process listens', ...WAIT })
  await create('waiting', 8_054)
  const isReported = async () =>
    (await fleet.product.admin.list(Event, IN_DEFAULT)).items.some(({ message }) =>
      message?.includes('cannot bind host port 8054/tcp: address already in use'),
    )
  await until(isReported, { what: 'an Event names the port', ...WAIT })
  await on('m1', 'systemctl stop holder')
  await answers('m2', `tcp ${addresses[0]} 8054`, addresses[1])
})

test('a pod has no IPv6 address, and keeps its own when the bridge is deleted', async () => {
  await create('reconnected', 8_055)
  const { podIP, gateway, enter } = await running('reconnected')
  assert.is(await on('m1', `${enter} ip -6 address show dev eth0; ip -6 address show dev flotilla-pods`), '')
  await on('m1', 'ip link delete flotilla-pods')
  await answers('m1', `tcp ${podIP} 80`, gateway)
  await answers('m1', 'tcp 127.0.0.1 8055', gateway)
})

test.run()
