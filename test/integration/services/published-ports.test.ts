// extended, deadline: 120 s
/** The client address that a Compose service sees on a published port, with each backend of the pod network. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { EndpointSlice, Service } from '../../../crds/kubernetes/index.ts'
import { Subnet } from '../../../crds/subnet/subnet.ts'
import { UNKNOWN_CLIENT } from '../../../node-agent/network/rules.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'
import {
  call,
  type NetworkNamespace,
  OUTSIDE,
  type SimulatedFleet,
  startSimulatedFleet,
} from '../../support/services/fleet.ts'
import { untilMatches } from '../../support/until.ts'

moveToOwnNetwork()

const test = suiteOf('published ports', { needs: [...NAMESPACE_REQUIREMENTS, 'nftables', 'iptables', 'wireguard'] })
const NAMESPACE = { namespace: 'default' }
const WAIT = { timeoutMs: 30_000 }
const PORT = 2525
const NODE_PORT = 30_025
const EXTERNAL_IP = '10.78.0.1'
const UPGRADE_SCRIPT = join(import.meta.dirname, '../../../bin/install/files/upgrade-host.sh')
const CLUSTER_IP = '10.96.1.1'
/** The route to another machine's pods, by backend. */
const ROUTES = { vxlan: /dev flannel\.1/, 'host-gw': /via 10\.77\.0\.1\d dev eth0/, wireguard: /dev flannel\.wg/ }

let fleet: SimulatedFleet
let server: NetworkNamespace
let neighbor: NetworkNamespace
let remote: NetworkNamespace

test.before(async () => {
  fleet = await startSimulatedFleet()
  const [m1, m2] = fleet.machines
  for (const machine of fleet.machines)
    await machine.run('iptables -P FORWARD DROP; echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter')
  await Promise.all(fleet.machines.map((machine) => machine.startAgent()))
  server = await fleet.addContainer(m1, 2, PORT)
  neighbor = await fleet.addContainer(m1, 3, PORT)
  remote = await fleet.addContainer(m2, 2, PORT)
  const ports = ['TCP', 'UDP'].map((protocol) => ({ name: protocol.toLowerCase(), protocol, port: PORT }))
  const metadata = { name: 'mail', labels: { 'kubernetes.io/service-name': 'mail' } }
  const spec = {
    type: 'LoadBalancer',
    clusterIP: CLUSTER_IP,
    selector: { [MANAGED_BY_LABEL]: MANAGED_BY },
    externalIPs: [EXTERNAL_IP],
    ports: ports.map((port) => ({ ...port, nodePort: NODE_PORT })),
  }
  await fleet.admin.create(Service, { metadata, spec }, NAMESPACE)
  const endpoints = [{ addresses: [server.address] }]
  await fleet.admin.create(EndpointSlice, { metadata, addressType: 'IPv4', ports, endpoints }, NAMESPACE)
})
test.after(async () => void (await fleet?.[Symbol.asyncDispose]()))

for (const [type, route] of Object.entries(ROUTES))
  test(`with ${type}, no client of a published port has an address of the pod network`, async () => {
    const [m1, m2] = fleet.machines
    await fleet.admin.patch(Subnet, 'net', { type: 'merge', body: { spec: { backend: { type } } } })
    await untilMatches(() => m1.run(`ip route get ${remote.address}`), route, WAIT)
    await untilMatches(() => m2.run(`ip route get ${server.address}`), route, WAIT)
    for (const pod of [remote, server]) await untilMatches(() => call(pod, 'tcp', CLUSTER_IP, PORT), /^10\./, WAIT)

    const calls = [
      [undefined, m1.address, OUTSIDE],
      [undefined, m2.address, UNKNOWN_CLIENT],
      [m1, m1.address, m1.address],
      [m2, m2.address, UNKNOWN_CLIENT],
      [server, m1.address, UNKNOWN_CLIENT],
      [neighbor, m1.address, UNKNOWN_CLIENT],
      [neighbor, m2.address, UNKNOWN_CLIENT],
      [remote, m1.address, m2.address],
      [remote, m2.address, UNKNOWN_CLIENT],
      [remote, CLUSTER_IP, remote.address],
    ] as const
    for (const protocol of ['tcp', 'udp'] as const) {
      const replies = await Promise.all(calls.map(([client, address]) => call(client, protocol, address, PORT)))
      const expected = calls.map(([, , source]) => `${server.address} ${source}`)
      assert.equal(replies, expected, protocol)
    }
  })

test('a node port and a port on one address show the same clients', async () => {
  const [m1, m2] = fleet.machines
  for (const [machine, source] of [
    [m1, OUTSIDE],
    [m2, UNKNOWN_CLIENT],
  ] as const) {
    await fleet.route(EXTERNAL_IP, machine)
    assert.is(await call(undefined, 'tcp', machine.address, NODE_PORT), `${server.address} ${source}`)
    assert.is(await call(undefined, 'tcp', EXTERNAL_IP, PORT), `${server.address} ${source}`)
  }
})

test('a rollback empties the sets that a 0.4.0 agent does not know, and the port stays open', async () => {
  const [m1] = fleet.machines
  const listSets = () => m1.run('nft list set ip flotilla forwarders && nft list set ip flotilla published')
  await m1.stopAgent()
  assert.match(await listSets(), 'elements')
  await m1.run(`source ${UPGRADE_SCRIPT} true; agent_drop_in=/run/rollback.conf; prepare_table_for_old_agent 0.4.0`)
  await m1.run("sed -n 's/^ExecStartPre=-//p' /run/rollback.conf | sh -e")
  assert.not.match(await listSets(), 'elements')
  assert.is(await call(undefined, 'tcp', m1.address, PORT), `${server.address} ${m1.gateway}`)
})

test.run()
