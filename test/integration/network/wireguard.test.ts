// deadline: 300 s
/** The wireguard backend between three machines, of which the first denies by default. */

import * as assert from 'uvu/assert'
import { describePeers } from '../../../api-server/diagnosis/explain/pod-network.ts'
import { VXLAN_SOURCES_ANNOTATION } from '../../../crds/keys/network.ts'
import { Subnet } from '../../../crds/subnet/subnet.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { capture } from '../../support/network/capture.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import {
  call,
  type NetworkNamespace,
  OUTSIDE,
  type SimulatedFleet,
  type SimulatedMachine,
  startSimulatedFleet,
} from '../../support/services/fleet.ts'
import { until, untilMatches } from '../../support/until.ts'

moveToOwnNetwork()

const test = suiteOf('the wireguard backend', {
  needs: [...NAMESPACE_REQUIREMENTS, 'nftables', 'iptables', 'wireguard'],
})
const step = scenario(test)
const WAIT_OPTIONS = { timeoutMs: 12_000 }
const PORT = 8080
/** The bytes of the IP, UDP and VXLAN headers. */
const VXLAN_HEADERS = 36
let fleet: SimulatedFleet
let [m1, m2, m3] = [] as unknown as [SimulatedMachine, SimulatedMachine, SimulatedMachine]
let pods: NetworkNamespace[]

const patch = (name: string, body: object) => fleet.admin.patch(Subnet, name, { type: 'merge', body })
const keyOf = async (name: string) => (await fleet.admin.get(Subnet, name)).spec.wireguard?.publicKey ?? ''
const podOn = (machine: SimulatedMachine) => pods[fleet.machines.indexOf(machine)] as NetworkNamespace
const inPod = (machine: SimulatedMachine, script: string) =>
  machine.run(`nsenter -t ${podOn(machine).pid} -n ${script}`)

const matches = (read: () => Promise<string>, expected: RegExp) => untilMatches(read, expected, WAIT_OPTIONS)

const peersOf = async (name: string) => describePeers(name, (await fleet.admin.list(Subnet)).items).join(', ')
const stateOf = (machine: SimulatedMachine) => async () => Object.values(await machine.networkState()).join(' ')

/** Each pod must see the address of the other. */
async function allReachEachOther(): Promise<void> {
  for (const from of pods)
    for (const to of pods.filter((other) => other !== from))
      await matches(() => call(from, 'tcp', to.address, PORT), new RegExp(`^${to.address} ${from.address}$`))
}

/** The replies of the pods contain their addresses as text. */
const captureReplies = () => capture([], 'm2', allReachEachOther)

test.before(async () => {
  fleet = await startSimulatedFleet(3)
  ;[m1, m2, m3] = fleet.machines as unknown as [SimulatedMachine, SimulatedMachine, SimulatedMachine]
  await m1.run('iptables -P INPUT DROP; iptables -P FORWARD DROP; iptables -A INPUT -i lo -j ACCEPT')
  await m1.run('iptables -A INPUT -p tcp -m conntrack --ctstate ESTABLISHED -j ACCEPT')
  await m1.run('iptables -A INPUT -p udp --dport 8472 -j ACCEPT; ip6tables -P INPUT DROP')
  await Promise.all(fleet.machines.map((machine) => machine.startAgent()))
  pods = await Promise.all(fleet.machines.map((machine) => fleet.addContainer(machine, 2, PORT)))
})
test.after(async () => void (await fleet?.[Symbol.asyncDispose]()))

step('before the switch, VXLAN packets arrive only from hosts that hold a lease', async () => {
  await allReachEachOther()
  // Records the packets that have passed the agent's rules. Their lengths tell them apart.
  await m2.run(`nft 'add table ip seen; add set ip seen tags { typeof ip length; flags dynamic; }
    add chain ip seen input { type filter hook input priority 10; }
    add rule ip seen input udp dport 8472 ip length lt 50 add @tags { ip length }'`)
  const send = (from: Pick<NetworkNamespace, 'pid'>, length: number, vni = 1) => {
    const payload = `\\x08\\0\\0\\0\\0\\0\\x0${vni}\\0${'x'.repeat(length - VXLAN_HEADERS)}`
    return runOrThrow('nsenter', [
      '-t',
      String(from.pid),
      '-n',
      'bash',
      '-c',
      `printf '${payload}' >/dev/udp/${m2.address}/8472`,
    ])
  }
  const arrived = async () =>
    (await m2.run('nft list set ip seen tags'))
      .match(/\b4\d\b/g)
      ?.sort()
      .join() ?? ''
  const sendFromOutside = (length: number) => () => send(process, length).then(arrived)
  await send(process, 40)
  await send(podOn(m2), 41)
  await send(podOn(m3), 42)
  await send(process, 43, 2)
  await send(m3, 44)
  await matches(arrived, /^43,44$/)

  const flanneld = { cidr: '10.244.8.0/24', parent: 'net', publicIP: OUTSIDE, vtepMAC: '02:00:00:00:00:08' }
  await fleet.admin.create(Subnet, { metadata: { name: 'flanneld' }, spec: flanneld })
  await matches(sendFromOutside(45), /^43,44,45$/)
  await fleet.admin.delete(Subnet, 'flanneld')
  await matches(() => m2.run('nft list set ip flotilla vteps'), /\{ 10.77.0.11, 10.77.0.13 \}/)

  await m2.stopAgent('SIGKILL')
  await send(process, 46)
  await m2.startAgent()
  await allReachEachOther()
  await patch('net', { metadata: { annotations: { [VXLAN_SOURCES_ANNOTATION]: OUTSIDE } } })
  await matches(sendFromOutside(47), /^43,44,45,47$/)
})

step('a lease of an older agent blocks the switch', async () => {
  const spec = { cidr: '10.244.9.0/24', parent: 'net', machineName: 'old', publicIP: '10.77.0.99' }
  await fleet.admin.create(Subnet, { metadata: { name: 'old' }, spec })
  await fleet.admin.patch(Subnet, 'old', {
    type: 'merge',
    subresource: 'status',
    body: { status: { programmedGeneration: 1 } },
  })
  const refusal = await patch('net', { spec: { backend: { type: 'wireguard' } } }).catch(String)
  assert.match(refusal as string, /WireGuard would cut off old, where an older agent/)
  await fleet.admin.delete(Subnet, 'old')
})

step('the switch keeps connections, and takes their data off the wire', async () => {
  assert.match(await captureReplies(), '10.244.2.2 10.244.1.2')
  const connection = await fleet.talk(podOn(m1), 'tcp', podOn(m2).address, PORT)
  await patch('net', { spec: { backend: { type: 'wireguard' } } })
  await matches(() => peersOf('m2'), /^peer m1: direct, peer m3: direct$/)
  assert.not.match(await captureReplies(), '10.244.')
  const count = connection.lines.length
  await until(() => connection.lines.length > count, { what: 'more replies', ...WAIT_OPTIONS })
  assert.not(connection.lines.includes('cut'))
  await connection.stop()
  assert.is(await m2.run('ip -o link show type vxlan'), '')
  await matches(() => m1.run('ip6tables -S INPUT'), /--dport 51820 .* ACCEPT/)
  // The pod still has an MTU of 1500.
  await matches(() => inPod(m2, `busybox ping -c 2 -i 0.2 -W 1 -s 1472 ${podOn(m3).address}`), /1480 bytes from/)
})

step('machines that cannot reach each other use a relay, until they can again', async () => {
  await m2.run(`iptables -A INPUT -s ${m3.address} -j DROP`)
  await matches(() => peersOf('m3'), /^peer m1: direct, peer m2: relayed through m1$/)
  assert.not.match(await captureReplies(), '10.244.')
  await m2.run('iptables -F INPUT')
  await matches(() => peersOf('m3'), /^peer m1: direct, peer m2: direct$/)
  await allReachEachOther()
})

step('invalid leases affect no other machine', async () => {
  const create = (name: string, cidr: string, publicKey: string, endpoint = '10.77.0.99:51820') =>
    fleet.admin.create(Subnet, {
      metadata: { name },
      spec: { cidr, parent: 'net', machineName: name, wireguard: { publicKey, endpoints: [endpoint] } },
    })
  const fresh = (byte: number) => Buffer.alloc(32, byte).toString('base64')
  assert.match(
    (await create('x1', '10.244.11.0/24', await keyOf('m2')).catch(String)) as string,
    /key of the Subnet m2/,
  )
  await create('x2', '10.244.12.0/24', 'remove')
  await create('x3', '10.244.13.0/24', fresh(3), 'example.invalid:1')
  await create('x4', '10.244.2.0/25', fresh(4))
  await create('x5', '10.244.15.0/24', fresh(5))
  const ranges = () => m1.run('wg show flannel.wg allowed-ips | cut -f2 | sort | xargs')
  await matches(ranges, /^10.244.15.0\/24 10.244.2.0\/24 10.244.3.0\/24\n$/)
  await allReachEachOther()
  for (const name of ['x2', 'x3', 'x4', 'x5']) await fleet.admin.delete(Subnet, name)
  await matches(ranges, /^10.244.2.0\/24 10.244.3.0\/24\n$/)
})

step('a rotation replaces the key everywhere', async () => {
  const before = await keyOf('m2')
  await patch('m2', { metadata: { annotations: { 'flotilla.dev/rotate-key': '1' } } })
  await until(async () => !(await m1.run('wg show flannel.wg peers')).includes(before), {
    what: 'a new key',
    ...WAIT_OPTIONS,
  })
  await allReachEachOther()
  const secret = (await m2.run('wg show flannel.wg private-key')).trim()
  assert.not.match(JSON.stringify(await fleet.admin.list(Subnet)), secret.slice(2, -3))
})

step('a path that drops large packets is reported, and spec.mtu repairs it', async () => {
  await m3.run(`nft 'add table ip narrow; add chain ip narrow c { type filter hook input priority 0; }'
    nft add rule ip narrow c iifname eth0 meta l4proto udp ip length gt 1400 drop`)
  await matches(stateOf(m2), /^false LargePacketsDropped packets of 1420 bytes do not reach m3, .* such as 1280/)
  await patch('net', { spec: { mtu: 1_280 } })
  await matches(stateOf(m2), /^true has/)
})

step('a machine without the tools reports it, and sends nothing in plain text', async () => {
  await m2.run(`set -e; mkdir /run/upper /run/work; mknod /run/upper/wg c 0 0
    mount -t overlay -o lowerdir=/usr/bin,upperdir=/run/upper,workdir=/run/work overlay /usr/bin; ip link del flannel.wg`)
  await matches(stateOf(m2), /^false cannot set up WireGuard.*"apt install wireguard-tools"/)
  const send = (address: string, text: string) => inPod(m2, `bash -c 'echo ${text} >/dev/udp/${address}/${PORT}'`)
  const packets = await capture([], 'm2', async (read) => {
    await send(podOn(m1).address, 'for-a-pod')
    await send('10.77.0.1', 'for-outside')
    await until(() => read().includes('for-outside'), { what: 'the packet for the outside', ...WAIT_OPTIONS })
  })
  assert.not.match(packets, 'for-a-pod')
  await m2.run('umount -l /usr/bin')
  await allReachEachOther()
})

step('traffic continues without the agents and the server, and the device survives their restart', async () => {
  // After the outage, m2 may be relayed for a moment. Agents that are killed while they switch back leave a one-way path.
  for (const machine of fleet.machines) {
    await matches(() => peersOf(machine.name), /^peer m\d: direct, peer m\d: direct$/)
    await matches(() => machine.run('wg show flannel.wg allowed-ips'), /^(?:\S+\t[\d./]+\n){2}$/)
  }
  const index = await m2.run('ip -o link show flannel.wg')
  await fleet.stopServer()
  for (const machine of fleet.machines) await machine.stopAgent('SIGKILL')
  await allReachEachOther()
  await m3.run('ip link del flannel.wg')
  for (const machine of fleet.machines) await machine.startAgent()
  await allReachEachOther()
  assert.is(await m2.run('ip -o link show flannel.wg'), index)
})

test.run()
