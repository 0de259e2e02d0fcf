// deadline: 120 s
/** The pod network between real machines: reachability, repair of outside changes, and reported status. */
import * as assert from 'uvu/assert'
import { Subnet } from '../../crds/subnet/subnet.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { etcdV2Client } from '../support/etcd-v2/json-client.ts'
import { type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('the network of a fleet', { needs: ['lab', 'nftables', 'kubectl'] })
let fleet: LabFleet

/** The name of the root Subnet that the first Pod creates. */
const ROOT = 'flannel'
const PORT = 7_000
const BYTES = 200_000
/** The MTU of a tunnel, less the headers of IP and ICMP. */
const LARGEST_PING = 1_422
const HEALED_WITHIN_MS = 10_000

/** Requests a network, and a machine that does not exist. */
const POD = JSON.stringify({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'first' },
  spec: { nodeSelector: { nobody: 'has' }, containers: [{ name: 'a', image: 'a' }] },
})
/** Responds to every connection with more data than fits in one packet. */
const SERVER = `require("net").createServer((s) => s.end(Buffer.alloc(${BYTES}))).listen(${PORT}, "0.0.0.0")`

test.before(async () => {
  fleet = await startLabFleet(3)
})
test.after(async () => void (await fleet[Symbol.asyncDispose]()))

const everywhere = (script: string) => Promise.all(fleet.machines.map((machine) => fleet.on(machine, script)))

async function leases(): Promise<Readonly<Record<string, Subnet>>> {
  const { items } = await fleet.product.admin.list(Subnet)
  const held = items.filter(({ spec, status }) => spec.machineName && status?.programmedGeneration !== undefined)
  return Object.fromEntries(held.map((subnet) => [subnet.spec.machineName, subnet]))
}

const addressOf = (subnet: Subnet | undefined, last: number) => subnet?.spec.cidr.replace(/\d+\/\d+$/, `${last}`) ?? ''

/** Simulates a container: a namespace with a pod address behind a bridge, on a machine whose forward policy is DROP. */
async function addContainer(machine: string, subnet: Subnet): Promise<void> {
  const [gateway, address] = [addressOf(subnet, 1), addressOf(subnet, 2)]
  const lines = [
    `ip link add flotilla-pods type bridge; ip addr add ${gateway}/24 dev flotilla-pods; ip link set flotilla-pods up`,
    'ip netns add c; ip link add c0 type veth peer name eth0 netns c; ip link set c0 master flotilla-pods up',
    `ip -n c addr add ${address}/24 dev eth0; ip -n c link set eth0 up; ip -n c link set lo up`,
    `ip -n c route add default via ${gateway}; iptables -P FORWARD DROP; iptables -A FORWARD -i flotilla-pods -j ACCEPT`,
    'iptables -A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT',
    'node=$(readlink /proc/$(systemctl show -P MainPID flotilla-agent)/exe)',
    `systemd-run -q --unit sender -p NetworkNamespacePath=/run/netns/c $node -e '${SERVER}'`,
  ]
  await fleet.on(machine, `set -e; ${lines.join('; ')}`)
}

/** Which containers can exchange full-size packets and receive the whole response. */
async function reached(): Promise<string[]> {
  const held = await leases()
  const found = await Promise.all(
    fleet.machines.flatMap((from) =>
      fleet.machines.map(async (to) => {
        const address = addressOf(held[to], 2)
        const ping = `busybox ping -q -c 1 -W 1 -s ${LARGEST_PING} ${address} >/dev/null`
        const script = `exec 3<>/dev/tcp/${address}/${PORT}; wc -c <&3`
        const output = await fleet.on(from, `ip netns exec c timeout 3 bash -c '${ping} && ${script}' || true`)
        return output.trim() === String(BYTES) ? [`${from} ${to}`] : []
      }),
    ),
  )
  return found.flat()
}

async function allReached(what: string): Promise<void> {
  const all = async () => {
    const pairs = await reached()
    if (pairs.length !== 9) throw new Error(`only ${pairs.join(', ')}`)
    return pairs
  }
  await until(all, { what, timeoutMs: HEALED_WITHIN_MS })
}

const root = () => fleet.product.admin.get(Subnet, ROOT)
const setRoot = (spec: object) => fleet.kubectl('patch', 'subnet', ROOT, '--type=merge', '-p', JSON.stringify({ spec }))

/** Waits until the Ready condition matches. */
async function waitForCondition(name: string, pattern: RegExp): Promise<string> {
  const check = async () => {
    const ready = findCondition((await fleet.product.admin.get(Subnet, name)).status?.conditions, 'Ready')
    const text = `${ready?.status} ${ready?.reason}: ${ready?.message}`
    if (!pattern.test(text)) throw new Error(text)
    return text
  }
  return until(check, { what: `${name} says ${pattern}`, timeoutMs: HEALED_WITHIN_MS })
}

test('the first Pod creates the network, and every machine leases a range', async () => {
  assert.equal((await fleet.product.admin.list(Subnet)).items, [])
  await fleet.kubectl.given(POD, 'apply', '-f', '-')
  await until(async () => Object.keys(await leases()).length === 3, { what: 'three ranges', timeoutMs: 15_000 })
  assert.is((await root()).spec.cidr, '10.244.0.0/16')
  for (const [machine, subnet] of Object.entries(await leases())) {
    assert.is(subnet.metadata.name, subnet.spec.cidr.replace('/', '-'))
    const own = `${addressOf(subnet, 1)}/24`
    const env = `FLANNEL_NETWORK=10.244.0.0/16\nFLANNEL_SUBNET=${own}\nFLANNEL_MTU=1450\nFLANNEL_IPMASQ=true`
    assert.is(await fleet.on(machine, 'cat /run/flannel/subnet.env'), env)
    await addContainer(machine, subnet)
  }
  await waitForCondition(ROOT, /^True Ready/)
})

test('over vxlan every machine reaches the addresses of all others', async () => {
  await allReached('9 of 9 over vxlan')
  assert.match(
    await fleet.on('m1', 'ip route show proto 44'),
    /^10\.244\.\d+\.0\/24 via 10\.244\.\d+\.0 dev flannel\.1 onlink/,
  )
})

test('traffic that leaves the pod network is masqueraded', async () => {
  // The host has no route back to the network, so the API server replies only to traffic from a machine's address.
  const kubeconfig = await fleet.on('m1', 'cat /etc/flotilla/kubeconfig')
  const [, host, port] = /server: "https:\/\/([\d.]+):(\d+)"/.exec(kubeconfig) ?? []
  await fleet.on('m1', `ip netns exec c timeout 3 bash -c "exec 3<>/dev/tcp/${host}/${port}"`)
})

test('external changes to the network configuration are repaired', async () => {
  const script =
    "ip -o link show type vxlan | cut -d' ' -f2-9; ip route show proto 44; ip neigh show dev flannel.1 nud permanent | sort; bridge fdb show dev flannel.1 | sort; nft list chain ip flotilla post; nft list map ip flotilla vip; cat /run/flannel/subnet.env"
  const before = await fleet.on('m1', script)
  for (const [what, harm] of [
    ['a route', 'ip route del $(ip route show proto 44 | head -1 | cut -d" " -f1)'],
    [
      'a neighbour',
      'ip neigh del $(ip neigh show dev flannel.1 nud permanent | head -1 | cut -d" " -f1) dev flannel.1',
    ],
    [
      'a forwarding entry',
      'bridge fdb del $(bridge fdb show dev flannel.1 | grep dst | head -1 | cut -d" " -f1) dev flannel.1',
    ],
    ['the MTU', 'ip link set flannel.1 mtu 1200'],
    ['a chain', 'nft flush chain ip flotilla post; nft delete chain ip flotilla post'],
    ['a rule', 'nft flush chain ip flotilla post'],
    ['an element', 'nft flush map ip flotilla vip'],
    ['the table', 'nft delete table ip flotilla'],
    ['the device', 'ip link del flannel.1'],
    ['the cable', 'ip link set flannel.1 down'],
  ] as const) {
    await fleet.on('m1', harm)
    const isHealed = async () => {
      const now = await fleet.on('m1', script)
      if (now !== before) throw new Error(now)
      return true
    }
    await until(isHealed, { what: `${what} is there again`, timeoutMs: HEALED_WITHIN_MS })
  }
  await allReached('9 of 9 after all that')
})

test('kernel state owned by others is left alone', async () => {
  const script = 'ip route add blackhole 198.51.100.0/24; nft add table ip theirs; ip link add theirs type bridge'
  await fleet.on('m2', script)
  await setRoot({ backend: { type: 'host-gw' } })
  await until(async () => (await fleet.on('m2', 'ip -o link show type vxlan')) === '', {
    what: 'no tunnel',
    timeoutMs: HEALED_WITHIN_MS,
  })
  const command = 'ip route show type blackhole; nft list tables | grep theirs; ip -o link show theirs | cut -d: -f2'
  assert.is(await fleet.on('m2', command), 'blackhole 198.51.100.0/24 \ntable ip theirs\n theirs')
})

test('over host-gw every machine reaches the addresses of all others', async () => {
  await allReached('9 of 9 over host-gw')
  assert.match(await fleet.on('m1', 'ip route show proto 44'), /^10\.244\.\d+\.0\/24 via 10\.77\.\d+\.\d+ dev eth0/)
  await setRoot({ backend: { type: 'vxlan', directRouting: true, vni: 7 } })
  await allReached('9 of 9 over vxlan with direct routing')
})

test('a subnet leased by a legacy flanneld joins the overlay network', async () => {
  const keys = etcdV2Client(fleet.product.endpoints.etcdV2 ?? '')
  const address = (await fleet.on('m1', 'ip -4 -o addr show eth0')).match(/inet (\d+\.\d+\.\d+)/)?.[1]
  await setRoot({ backend: { type: 'vxlan', directRouting: false, vni: 1 } })
  const value = `{"PublicIP":"${address}.99","BackendType":"vxlan","BackendData":{"VtepMAC":"82:4b:00:00:00:01"}}`
  await keys.put('/coreos.com/network/subnets/10.244.0.0-24', { value, ttl: 600 })
  const commands = [
    'ip route show 10.244.0.0/24',
    'ip neigh show 10.244.0.0',
    'bridge fdb show dev flannel.1 | grep 82:4b',
  ].join('; ')
  const expected = new RegExp(`onlink[^@]*82:4b:00:00:00:01 PERMANENT[^@]*dst ${address}\\.99`)
  await until(async () => expected.test(await fleet.on('m3', commands)), {
    what: 'a way to it',
    timeoutMs: HEALED_WITHIN_MS,
  })
  await keys.remove('/coreos.com/network/subnets/10.244.0.0-24')
  await until(async () => (await fleet.on('m3', 'ip route show 10.244.0.0/24')) === '', { what: 'no way to it' })
})

test('invalid Subnets report the reason, and the network keeps working', async () => {
  const subnet = (name: string, spec: object) => ({
    apiVersion: 'flotilla.dev/v1',
    kind: 'Subnet',
    metadata: { name },
    spec,
  })
  const items = [
    subnet('second', { cidr: '10.9.0.0/16' }),
    subnet('outside', { cidr: '0.0.0.0/1', parent: ROOT, machineName: 'm1', publicIP: '192.0.2.1' }),
    subnet('tiny', { cidr: '10.244.0.0/31', parent: ROOT, machineName: 'm1' }),
  ]
  await fleet.kubectl.given(JSON.stringify({ apiVersion: 'v1', kind: 'List', items }), 'apply', '-f', '-')
  await waitForCondition('second', /^False SecondRoot: the root Subnet is already flannel/)
  await waitForCondition('outside', /^False OutsideOfRoot/)
  await waitForCondition('tiny', /^False Invalid: .*too small/)
  await fleet.kubectl('delete', 'subnet', 'second', 'outside', 'tiny')
  await setRoot({ cidr: '10.245.0.0/16' })
  await waitForCondition(ROOT, /^False LeasesOfBefore: .* keep their previous ranges; delete them/)
  await allReached('9 of 9 with the ranges of before')
  await setRoot({ cidr: '10.244.0.0/16' })
  await waitForCondition(ROOT, /^True/)
})

test("a machine's own overlapping network is left alone", async () => {
  await fleet.on('m3', 'ip link add lan type bridge; ip addr add 10.246.3.1/24 dev lan; ip link set lan up')
  await setRoot({ cidr: '10.246.0.0/16' })
  await waitForCondition(ROOT, /m3: 10\.246\.0\.0\/16 overlaps 10\.246\.3\.0\/24, which this machine uses on lan/)
  const ready = await fleet.kubectl(
    'get',
    'machine',
    'm3',
    '-o',
    'jsonpath={.status.conditions[?(@.type=="Ready")].status}',
  )
  assert.is(ready, 'True')
  await fleet.on('m3', 'ip link del lan')
  await setRoot({ cidr: '10.244.0.0/16' })
  await waitForCondition(ROOT, /^True/)
})

test('deleting the root Subnet removes all network state except that owned by others', async () => {
  await fleet.kubectl('delete', 'pod', 'first', '--force', '--grace-period=0')
  await fleet.kubectl('delete', 'subnet', ROOT)
  const left = 'ip -o link show type vxlan; ip route show proto 44; nft list tables | grep flotilla; ls /run/flannel'
  await until(async () => (await everywhere(`${left}; true`)).join('') === '', {
    what: 'nothing left',
    timeoutMs: HEALED_WITHIN_MS,
  })
  await until(async () => (await fleet.product.admin.list(Subnet)).items.length === 0, { what: 'no lease left' })
})

test.run()
