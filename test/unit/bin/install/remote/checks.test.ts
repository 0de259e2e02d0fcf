import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type HostFacts, parseFacts } from '../../../../../bin/install/remote/checks/facts.ts'
import type { Problem } from '../../../../../bin/install/remote/checks/finding.ts'
import { blocks, parseFirewalls } from '../../../../../bin/install/remote/checks/firewalls.ts'
import { describeNewFleet, type FleetState } from '../../../../../bin/install/remote/checks/fleet-state.ts'
import { checkIdentity } from '../../../../../bin/install/remote/checks/identity.ts'
import { checkNetwork } from '../../../../../bin/install/remote/checks/network.ts'
import { checkPorts, tcpPort } from '../../../../../bin/install/remote/checks/ports.ts'
import type { Observations, Probe } from '../../../../../bin/install/remote/checks/probes.ts'
import { checkClocks, checkRanges } from '../../../../../bin/install/remote/checks/resources.ts'
import { checkSoftware } from '../../../../../bin/install/remote/checks/software.ts'
import { type Flow, type LocatedHost, planFlows, planNodes } from '../../../../../bin/install/remote/checks/topology.ts'
import type { Host } from '../../../../../bin/install/remote/host.ts'
import type { Machine } from '../../../../../crds/machine/machine.ts'

const test = suite('the checks of new hosts')
const VXLAN = describeNewFleet({ backend: 'vxlan', podCidr: '10.244.0.0/16' })
const WIREGUARD = describeNewFleet({ backend: 'wireguard' })

function host(number: number, facts: Partial<HostFacts> = {}, fields: Partial<LocatedHost> = {}): LocatedHost {
  const address = `192.0.2.${number}`
  return {
    target: `h${number}`,
    name: `h${number}`,
    address: undefined,
    fleetAddress: address,
    sshAddress: address,
    labels: {},
    deb: undefined,
    becomesServer: false,
    becomesMachine: true,
    host: { architecture: 'amd64' } as Host,
    facts: { ...parseFacts(`machineId=id${number}\nbootId=boot${number}\naddresses=${address}`), ...facts },
    ...fields,
  }
}

function machine(number: number, ready = 'True'): Machine {
  const status = {
    machineID: `id${number}`,
    bootID: `boot${number}`,
    keyHashes: ['key'],
    agent: { address: `192.0.2.${number}`, port: 10_250 },
    conditions: [{ type: 'Ready', status: ready }],
  }
  return { metadata: { name: `h${number}` }, status } as Machine
}

function observe(hosts: LocatedHost[], fleet: FleetState, isClosed: (flow: Flow) => boolean, rules = ''): Observations {
  const nodes = planNodes(hosts, fleet)
  const probes = planFlows(nodes).map((flow): Probe => ({ ...flow, outcome: isClosed(flow) ? 'silent' : 'open' }))
  const reports = new Map(nodes.map((node) => [node, { firewalls: parseFirewalls(rules), clockOffsetMs: 0 }]))
  return { nodes, probes, reports, failures: new Map() }
}

const text = (problems: readonly Problem[]) =>
  problems.map(({ severity, cause, remedy }) => [`${severity}:`, cause, ...remedy].join(' ')).join('\n')
const identity = (one: LocatedHost, ...machines: Machine[]) => text(checkIdentity(one, [one], machines))
const ufw = (...rules: string[]) => ['Status: active', ...rules].map((line) => `ufw=${line}`).join('\n')

test('a member may reboot or be restored, but a copy of a running one is refused', () => {
  const member = { name: 'h1', becomesMachine: false, host: { machineName: 'h1' } as Host }
  assert.is(identity(host(1, { bootId: 'next' }, member), machine(1)), '')
  assert.match(identity(host(2, {}, member), machine(1, 'Unknown')), /^warning: it takes the place/)
  assert.match(identity(host(2, {}, member), machine(1)), /^error: it has the credentials of machine h1/)
  assert.match(identity(host(2, { machineId: 'id1' }, member), machine(1)), /purge.*machine-id/)
})

test('removing a Machine is suggested only if the host may be its successor', () => {
  assert.match(identity(host(1, { machineId: 'new', bootId: 'new' }), machine(1)), 'machine remove h1')
  assert.match(identity(host(1, {}, { name: 'renamed' }), machine(1)), 'machine remove h1')
  assert.not.match(identity(host(2, {}, { name: 'h1' }), machine(1)), 'machine remove')
  assert.match(identity(host(2, { machineId: 'id1' }), machine(1)), 'same machine ID as machine h1')
})

test('an interrupted join can continue', () => {
  assert.is(identity(host(1, { hasMachineKey: true }), { ...machine(1), status: { keyHashes: ['key'] } }), '')
})

test("etcd must be supported, and fit the first server's", () => {
  const check = (...versions: string[]) => {
    const hosts = versions.map((version) =>
      host(1, parseFacts(`package=etcd-server available ${version}`), { becomesServer: true }),
    )
    return text(hosts.flatMap((one) => checkSoftware(one, hosts, VXLAN)))
  }
  assert.match(check('3.3.25'), /^error: apt would install etcd 3\.3\.25.*etcd-v3\.5\.\d+-linux-amd64/)
  assert.match(check('3.5.16', '3.4.23'), /cannot join servers with etcd 3\.5\.16.*etcd-v3\.5\.16/)
  assert.is(check('3.4.23', '3.5.16'), '')
})

test("Docker's snap and a lack of WireGuard are errors, and an old HAProxy is a warning", () => {
  const check = (output: string, fleet = VXLAN) => text(checkSoftware(host(1, parseFacts(output)), [], fleet))
  assert.match(check('hasDockerSnap=yes'), /^error: .*snap remove docker/)
  assert.match(check('package=haproxy available 2.4.24'), /^warning: /)
  assert.match(check('', WIREGUARD), /^error: .*\/dev\/net\/tun/)
  assert.is(check('hasKernelWireguard=yes\npackage=wireguard-tools available 1.0.0', WIREGUARD), '')
})

test("the fleet's own services and Debian's etcd take no port", () => {
  const check = (socket: string) =>
    text(checkPorts(host(1, parseFacts(`socket=${socket}`), { becomesServer: true }), WIREGUARD))
  assert.is(check('tcp 0.0.0.0 10250 flotilla-agent.service node'), '')
  assert.is(check('tcp 127.0.0.1 2379 etcd.service etcd'), '')
  assert.match(check('udp 0.0.0.0 51820 - -'), /^error: .*--wireguard-port 51821/)
  assert.not.match(check('tcp :: 6443 docker.service docker-proxy'), 'systemctl')
})

test("an attached network conflicts with the fleet's ranges, but a wider route does not", () => {
  const check = (gateway: string) => {
    const route = ['eth1', '0000000A', gateway, 1, 0, 0, 0, '000000FF'].join('\t')
    const second = host(2, parseFacts(`addresses=10.0.0.2\nroute=Iface\nroute=${route}`))
    return text(checkRanges(second, [host(1), second], VXLAN))
  }
  assert.match(check('00000000'), /--pod-cidr.*--service-cidr/s)
  assert.is(check('0100000A'), '')
})

test('rules are read with their lists, ranges, protocols and sources', () => {
  const isBlocked = (rule: string) =>
    parseFirewalls(ufw(rule)).some((firewall) => blocks(firewall, { port: tcpPort(80, 'Ingress'), source: '10.0.0.1' }))
  assert.not(isBlocked('80,443/tcp (Nginx Full)  ALLOW IN  Anywhere'))
  assert.not(isBlocked('1:100/tcp  ALLOW IN  10.0.0.0/24'))
  assert.ok(isBlocked('80/tcp  ALLOW IN  10.0.0.2'))
  assert.ok(isBlocked('80/udp  ALLOW IN  Anywhere'))
  assert.ok(isBlocked('8080  ALLOW IN  Anywhere'))
})

test('web ports that are open only to a load balancer are no error', () => {
  const rules = ufw('80,443/tcp  ALLOW IN  198.51.100.1')
  const seen = observe([host(1), host(2)], VXLAN, ({ port }) => port.purpose === 'Ingress', rules)
  assert.not.match(text(checkNetwork(seen, VXLAN)), 'error')
})

test('a new fleet needs one host that accepts WireGuard', () => {
  const check = (...closed: string[]) => {
    const isClosed = ({ to, port }: Flow) => port.protocol === 'udp' && closed.includes(to.label)
    return checkNetwork(observe([host(1), host(2)], WIREGUARD, isClosed), WIREGUARD).map(({ severity }) => severity)
  }
  assert.equal(check('h1'), ['warning'])
  assert.equal(check('h1', 'h2'), ['error', 'error'])
})

test('a server behind 1:1 NAT is told its public address', () => {
  const hidden = host(2, { addresses: ['10.0.0.2'] }, { fleetAddress: '10.0.0.2', becomesServer: true })
  const seen = observe([host(1), hidden], WIREGUARD, ({ to }) => to.label === 'h2')
  assert.match(text(checkNetwork(seen, WIREGUARD)), /^error: .*NAT.*h2,address=192\.0\.2\.2/)
})

test('no rule is suggested for the private address of a host behind NAT', () => {
  const hidden = host(2, { addresses: ['10.0.0.2'] }, { fleetAddress: '10.0.0.2' })
  const seen = observe([host(1), hidden], VXLAN, ({ to, port }) => to.label === 'h2' || port.protocol === 'udp')
  assert.equal(
    checkNetwork(seen, VXLAN).map((finding) => finding.host),
    ['h2'],
  )
})

test('a member that is down is not probed', () => {
  const nodes = planNodes([host(3)], { ...VXLAN, machines: [machine(1), machine(2, 'Unknown')] })
  assert.equal(
    nodes.map(({ label }) => label),
    ['h3', 'machine h1'],
  )
})

test("a host's wrong clock is reported, and the workstation's is outvoted", () => {
  const check = (...offsets: number[]) => {
    const seen = observe([host(1), host(2)], VXLAN, () => false)
    const reports = new Map(seen.nodes.map((node, at) => [node, { firewalls: [], clockOffsetMs: offsets[at] ?? 0 }]))
    return checkClocks({ ...seen, reports }).map((finding) => `${finding.host} ${finding.severity}`)
  }
  assert.equal(check(0, -600_000), ['h2 error'])
  assert.equal(check(600_000, 600_000), [])
})

test.run()
