/** Pods on two lab machines with the Docker in /usr, under the real ufw and firewalld. Needs `overlayPackages(FIREWALLS)`. */
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine, Pod, Service, Subnet } from '../../crds/index.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { DOCKER_SOCKET, openEngine } from '../../node-agent/pods/engine.ts'
import { FIREWALLS, rootOf } from '../support/lab/debian-packages.ts'
import { FAULT_REQUIREMENTS, holdFault, type LabFaults, labFaults } from '../support/lab/lab-faults.ts'
import { type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { findInitPid } from '../support/lab/traces.ts'
import { BUSYBOX, importBusybox } from '../support/pods/dockerd.ts'
import { suiteOf } from '../support/requirements.ts'
import { removeTree, tempDir } from '../support/temp-dir.ts'
import { until, untilMatches } from '../support/until.ts'

const IN_DEFAULT = { namespace: 'default' }
const WAIT_OPTIONS = { timeoutMs: 90_000 }
/** The ports that docs/getting-started/install.md tells administrators to open. */
const PORTS = ['6443/tcp', '10250/tcp', '8472/udp']
const NODE_PORTS = { m1: 30_081, m2: 30_082 }
const PAIRS = [
  ['m1', 'm2'],
  ['m2', 'm1'],
] as const

let fleet: LabFleet
let faults: LabFaults
const podIPs: Record<string, string> = {}
const hostIPs: Record<string, string> = {}

async function inside(machine: string, script: string): Promise<string> {
  const { code, stdout, stderr } = await faults.exec(machine, ['sh', '-ec', script], WAIT_OPTIONS)
  assert.is(code, 0, `${machine}: ${script}: ${stderr}${stdout}`)
  return stdout.trim()
}

/** Each machine gets a pod and a Service that have its name, and that answer with it. */
async function startPod(name: 'm1' | 'm2'): Promise<void> {
  const { admin, dataDir } = fleet.product
  const root = `/proc/${await findInitPid(dataDir, name)}/root`
  cpSync(join(rootOf(FIREWALLS), 'etc'), `${root}/etc`, { recursive: true })
  await inside(name, 'systemctl start docker; cp /usr/share/ufw/iptables/*.rules /usr/share/ufw/ufw.conf /etc/ufw')
  await importBusybox(await openEngine(`${root}${DOCKER_SOCKET}`), tempDir())
  const labels = { app: name }
  const command = ['sh', '-c', `echo ${name} >/www/index.html; exec httpd -f -h /www`]
  const spec = { nodeName: name, containers: [{ name: 'c', image: BUSYBOX, command }] } as Pod['spec']
  await admin.create(Pod, { metadata: { name, labels }, spec }, IN_DEFAULT)
  const ports = [{ port: 80, nodePort: NODE_PORTS[name] }]
  await admin.create(Service, { metadata: { name }, spec: { type: 'NodePort', selector: labels, ports } }, IN_DEFAULT)
  const running = async () => {
    const { status } = await admin.get(Pod, name, IN_DEFAULT)
    return status?.phase === 'Running' && status
  }
  const { podIP = '', hostIP = '' } = await until(running, { what: `the pod on ${name} runs`, ...WAIT_OPTIONS })
  podIPs[name] = podIP
  hostIPs[name] = hostIP
}

async function reports(machine: string, expected: RegExp): Promise<void> {
  const check = async () => {
    assert.match(await networkReady(machine), expected)
    return true
  }
  await until(check, { what: `${machine} reports ${expected}`, ...WAIT_OPTIONS })
}

async function networkReady(machine: string): Promise<string> {
  const { status } = await fleet.product.admin.get(Machine, machine)
  const condition = findCondition(status?.conditions, 'NetworkReady')
  return `${condition?.status} ${condition?.reason}: ${condition?.message}`
}

/** Each pod reaches the other by address, both Services and a unit by name, and the API; node ports work from outside. */
async function everythingWorks(what: string): Promise<void> {
  const check = async ([own, other]: (typeof PAIRS)[number]) => {
    const gets = [podIPs[other], other, own, 'unit'].map((host) => `timeout 5 wget -qO- ${host} || echo no ${host}`)
    const script = [...gets, 'timeout 5 nc 10.96.0.1 443 -e true && echo api; true'].join('; ')
    const printed = await fleet.kubectl('exec', own, '--', 'sh', '-c', script)
    assert.is(printed.trim().replaceAll('\n', ' '), `${other} ${other} ${own} unit api`, `from ${own}: ${printed}`)
    const response = await fetch(`http://${hostIPs[own]}:${NODE_PORTS[other]}`, { signal: AbortSignal.timeout(5_000) })
    assert.is((await response.text()).trim(), other)
  }
  await until(() => Promise.all(PAIRS.map(check)), { what, ...WAIT_OPTIONS })
  for (const machine of fleet.machines) await reports(machine, /^True InNetwork: has [\d./]+$/)
}

async function setUp(): Promise<void> {
  fleet = await startLabFleet(2)
  faults = labFaults(fleet.product)
  await Promise.all([startPod('m1'), startPod('m2')])
  const labels = { app: 'unit' }
  await inside('m2', 'mkdir /run/www; echo unit >/run/www/index.html')
  const service = ['ExecStart=/usr/bin/env busybox httpd -f -h /run/www -p 7070']
  const spec = { machineName: 'm2', failover: 'none' as const, ports: [{ port: 7070, protocol: 'TCP' as const }] }
  await fleet.apply({ 'web.service': { service, labels, spec } })
  await inside('m2', 'systemd-run -q busybox httpd -f -h /run/www -p 7071')
  const ports = [{ port: 80, targetPort: 7070 }]
  await fleet.product.admin.create(
    Service,
    { metadata: { name: 'unit' }, spec: { selector: labels, ports } },
    IN_DEFAULT,
  )
}

/** From m1's own address, as any neighbor of m2 could try. */
async function neighborGets(url: string): Promise<boolean> {
  return (await faults.exec('m1', ['timeout', '3', 'busybox', 'wget', '-qO-', url], WAIT_OPTIONS)).code === 0
}

function setBackend(type: string): Promise<unknown> {
  return fleet.product.admin.patch(Subnet, 'flannel', { type: 'merge', body: { spec: { backend: { type } } } })
}

async function dockerKeepsNeighborsOut(): Promise<void> {
  await inside('m2', 'iptables -P FORWARD ACCEPT') // Docker leaves it so if forwarding was enabled before it started
  // A route that bypasses the tunnel, first with the machine's address and then with one of the pod network.
  const [pod, via] = [podIPs.m2, hostIPs.m2]
  await inside('m1', `ip route add ${pod} via ${via}`)
  assert.not(await neighborGets(`http://${pod}`))
  const count = 'add table ip count; add chain ip count c { type filter hook forward priority -50; }'
  await inside('m2', `nft '${count}; add rule ip count c iifname eth0 ip daddr ${pod} counter'`)
  await fleet.kubectl('exec', 'm1', '--', 'sh', '-c', `timeout 2 wget -qO- ${pod}; true`)
  assert.match(await inside('m2', 'nft list table ip count; nft delete table ip count'), 'packets 0 ')
  await inside('m1', `ip route delete ${pod}`)
}

async function repairsRunningPods(): Promise<void> {
  const containers = () => inside('m2', 'docker inspect -f "{{.Id}} {{.State.StartedAt}}" $(docker ps -q)')
  const before = await containers()
  await inside('m2', 'systemctl stop flotilla-agent; iptables -P FORWARD DROP')
  await inside('m2', 'iptables-save | grep -v "comment flotilla" | iptables-restore')
  assert.not(await neighborGets(`http://${podIPs.m2}`))
  await inside('m2', 'systemctl start flotilla-agent')
  await everythingWorks('after the agent has started')
  assert.is(await containers(), before)
}

async function worksWithUfw(): Promise<void> {
  await inside('m2', `${PORTS.map((port) => `ufw allow ${port}`).join('; ')}; ufw --force enable`)
  await everythingWorks('with ufw')
  assert.not(await neighborGets(`http://${hostIPs.m2}:7071`))
  await inside('m2', 'ufw reload')
  await everythingWorks('after a reload of ufw')
  await inside('m2', 'ufw delete allow 8472/udp; conntrack -F')
  await reports('m2', /^False PeersUnreachable: no reply from the pod network of m1; allow UDP port 8472/)
  await inside('m2', 'ufw disable')
  await everythingWorks('without ufw')
  assert.ok(await neighborGets(`http://${hostIPs.m2}:7071`))
}

async function opensWireguardPortInUfw(): Promise<void> {
  const rules = () => inside('m2', '(iptables -S INPUT; ip6tables -S INPUT) | grep -c "dport 51820" || true')
  await inside('m2', `${PORTS.map((port) => `ufw allow ${port}`).join('; ')}; ufw --force enable`)
  await setBackend('wireguard')
  await untilMatches(rules, /^2$/, WAIT_OPTIONS)
  await everythingWorks('over wireguard with ufw')
  await setBackend('vxlan')
  await untilMatches(rules, /^0$/, WAIT_OPTIONS)
  await inside('m2', 'ufw disable')
}

async function worksWithFirewalld(): Promise<void> {
  const ports = PORTS.map((port) => `--add-port ${port}`).join(' ')
  await inside('m2', `firewall-offline-cmd ${ports}; systemctl start firewalld; firewall-cmd --state`)
  await inside('m2', 'systemctl restart docker')
  await everythingWorks('with firewalld')
  assert.not(await neighborGets(`http://${hostIPs.m2}:7071`))
  await inside('m2', 'firewall-cmd --reload')
  await everythingWorks('after a reload of firewalld')
  assert.is(await inside('m2', 'firewall-cmd --zone trusted --list-sources'), '10.244.0.0/16')
}

async function opensWireguardPort(): Promise<void> {
  const ports = () => inside('m2', 'firewall-cmd --list-ports')
  await setBackend('wireguard')
  await until(async () => (await ports()).includes('51820/udp'), { what: 'an open port', ...WAIT_OPTIONS })
  await everythingWorks('over wireguard with firewalld')
  await setBackend('vxlan')
  await until(async () => !(await ports()).includes('51820'), { what: 'a closed port', ...WAIT_OPTIONS })
  await everythingWorks('over vxlan with firewalld')
}

async function ignoresDeadPeer(): Promise<void> {
  await faults.freeze('m2')
  // Twice as long as it takes to report a blocked peer.
  for (let second = 0; second < 40; second += 2) {
    assert.match(await networkReady('m1'), /^True InNetwork: has [\d./]+$/)
    await holdFault(2_000)
  }
}

/** `dropsDirectAccess`: Docker is version 28 or later. */
export function podNetwork({ dropsDirectAccess }: { readonly dropsDirectAccess: boolean }): void {
  const test = suiteOf('the pod network', { needs: [...FAULT_REQUIREMENTS, 'docker', 'kubectl', 'wireguard'] })
  test.before(setUp)
  test.after(async () => {
    await faults?.restore()
    await fleet?.[Symbol.asyncDispose]()
    if (fleet) removeTree(fleet.product.dataDir)
  })
  test('pods reach pods, Services, units, DNS and the API with both backends', async () => {
    await everythingWorks('over vxlan')
    await setBackend('host-gw')
    for (const machine of fleet.machines)
      await until(async () => (await inside(machine, 'ip -o link show type vxlan')) === '', {
        what: 'no tunnel',
        ...WAIT_OPTIONS,
      })
    await everythingWorks('over host-gw')
    await setBackend('vxlan')
    await until(() => inside('m2', 'ip -o link show type vxlan'), { what: 'a tunnel', ...WAIT_OPTIONS })
    await everythingWorks('over vxlan again')
  })
  if (dropsDirectAccess) test("a machine's neighbors cannot route to its pods", dockerKeepsNeighborsOut)
  test('pods that a firewall has disconnected are reconnected without a restart', repairsRunningPods)
  test('pod networking works with ufw, which still protects the host, and a blocked tunnel is reported', worksWithUfw)
  test("ufw has WireGuard's port open for IPv4 and IPv6 while that backend is in use", opensWireguardPortInUfw)
  test('pod networking works with firewalld, which still protects the machine', worksWithFirewalld)
  test("firewalld has WireGuard's port open while that backend is in use", opensWireguardPort)
  test('a machine does not report a network fault when its peer has stopped', ignoresDeadPeer)
  test.run()
}
