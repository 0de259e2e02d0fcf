/** Which leases become WireGuard peers, the paths between them, and the arguments of `wg set`. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { describePeers, findPlainTextWarning } from '../../../../api-server/diagnosis/explain/pod-network.ts'
import { plan } from '../../../../controllers/subnet/plan.ts'
import type { Subnet } from '../../../../crds/subnet/subnet.ts'
import { readSubnets } from '../../../../lib/domain/network/subnet-network.ts'
import { readWireguard, sessionsOf, ZERO_KEY } from '../../../../lib/domain/network/wireguard.ts'
import { createChangeFilter } from '../../../../node-agent/network/change-filter.ts'
import { tunnelHostsOf } from '../../../../node-agent/network/wireguard/index.ts'
import { type Activity, buildPeers, planDevice, planRecovery } from '../../../../node-agent/network/wireguard/plan.ts'
import { routedAddress } from '../../../../node-agent/services/endpoints.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('the WireGuard plan')

const keyOf = (at: number) => Buffer.from(String(at).padStart(32)).toString('base64')
const object = (name: string, spec: Subnet['spec'], status?: Subnet['status']) =>
  ({ apiVersion: 'flotilla.dev/v1', kind: 'Subnet', metadata: { name }, spec, status }) as Subnet
const ROOT = object('net', { cidr: '10.0.0.0/8', backend: { type: 'wireguard' } })

function lease(at: number, disconnected: string[] = [], settings: object = {}): Subnet {
  const publicIP = `198.51.${at >> 8}.${at & 255}`
  const wireguard = { publicKey: keyOf(at), endpoints: [`${publicIP}:51820`], ...settings }
  const spec = { cidr: `10.${at >> 8}.${at & 255}.0/24`, parent: 'net', machineName: `m${at}`, publicIP, wireguard }
  return object(`m${at}`, spec, { wireguard: { disconnected } })
}

function analyze(subnets: readonly Subnet[]) {
  const { network, leases } = readSubnets([ROOT, ...subnets])
  if (!network) throw new Error('the test has no network')
  return readWireguard(network, leases)
}

/** The configuration of the first lease's machine. */
function configOf(own: Subnet, ...others: Subnet[]) {
  const peers = buildPeers(sessionsOf(own), analyze(others).peers, () => true)
  return { privateKeyFile: 'key', publicKey: 'own', port: 51_820, peers }
}

const routesOf = (own: Subnet, ...others: Subnet[]) =>
  [...configOf(own, ...others).peers.values()].map(({ name, allowedIPs }) => `${name} ${allowedIPs}`)

test('a lease with an invalid or duplicate key or an invalid endpoint is no peer, and says why', () => {
  const endpoints = ['a.test:1', '192.0.2.1', '192.0.2.1:0', '192.0.2.1:65536', '192.0.2.256:1', '10.0.1.1:1']
  const more = [
    '127.0.0.1:1',
    '[::1]:1',
    '[fe80::1%eth0]:1',
    '[::ffff:a00:101]:1',
    '2001:db8::1:1',
    '192.0.2.1:1 remove',
    '',
  ]
  const keys = ['', 'remove', ZERO_KEY, `${keyOf(1)}\n`, keyOf(1).replace(/E=$/, 'F=')]
  for (const [settings, reason] of [
    ...[...endpoints, ...more].map((endpoint) => [{ endpoints: [endpoint] }, 'InvalidEndpoint'] as const),
    ...keys.map((publicKey) => [{ publicKey }, 'InvalidKey'] as const),
    [{ publicKey: keyOf(1) }, 'DuplicateKey'] as const,
  ]) {
    const { peers, faults } = analyze([
      lease(1),
      lease(2, [], settings),
      lease(3, [], { endpoints: ['[2001:db8::3]:1'] }),
    ])
    assert.equal(
      [peers.map(({ name }) => name), faults.get('m2')?.reason],
      [['m1', 'm3'], reason],
      JSON.stringify(settings),
    )
  }
})

test('both ends choose the oldest relay that reaches both, even if only one reports the missing session', () => {
  const [m1, m2, m3, m4] = [lease(1, ['m4']), lease(2), lease(3, ['m4']), lease(4)]
  assert.equal(routesOf(m3, m1, m2, m4), ['m1 10.0.1.0/24', 'm2 10.0.2.0/24,10.0.4.0/24', 'm4 '])
  assert.equal(routesOf(m4, m1, m2, m3), ['m1 ', 'm2 10.0.1.0/24,10.0.2.0/24,10.0.3.0/24', 'm3 '])
  assert.is(describePeers('m3', [ROOT, m1, m2, m3, m4])[2], 'peer m4: relayed through m2')
  assert.match(describePeers('m3', [ROOT, m1, m3, m4])[1] ?? '', /^peer m4: unreachable: no handshake with 198.51.0.4/)
})

test('a peer keeps its relay while that restarts, and loses it to another that works', () => {
  const { peers } = configOf(lease(1, ['m3']), lease(2), lease(3))
  const after = (...others: Subnet[]) =>
    [...buildPeers(sessionsOf(lease(1, ['m2', 'm3'])), analyze(others).peers, () => true, peers).values()].map(
      ({ allowedIPs }) => allowedIPs.length,
    )
  assert.equal(after(lease(2), lease(3)), [2, 0])
  assert.equal(after(lease(2), lease(3), lease(4)), [0, 0, 3])
  assert.equal(after(lease(3)), [1])
})

test('a restarted machine uses its former relay while the others still report it as disconnected', () => {
  const routes = routesOf(lease(1, ['m3']), lease(2, ['m1']), lease(3, ['m1']), lease(4, ['m1']))
  assert.equal(routes, ['m2 10.0.2.0/24,10.0.3.0/24', 'm3 ', 'm4 10.0.4.0/24'])
})

test('a peer that has moved is recreated only if it has no session', () => {
  const [before, moved] = [
    configOf(lease(1), lease(2)),
    configOf(lease(1), lease(2, [], { endpoints: ['192.0.2.9:1'] })),
  ]
  const isRecreated = (receivedBytes: number) =>
    planDevice(moved, before, new Map([[keyOf(2), { receivedBytes, silentPolls: 1 }]])).includes('remove')
  assert.equal([isRecreated(0), isRecreated(92)], [true, false])
})

test('a hostNetwork pod of another machine is reached through the tunnel, or not at all', () => {
  const hosts = tunnelHostsOf(readSubnets([ROOT, lease(1), lease(2)]), 'm1')
  const route = (nodeName: string, address: string) =>
    routedAddress({ addresses: [address], nodeName, targetRef: { kind: 'Pod' } }, hosts)
  assert.is(route('m2', '198.51.0.2'), '10.0.2.0')
  assert.is(route('m2', '203.0.113.9'), '10.0.2.0', 'an address that is not in the lease')
  assert.is(route('m3', '198.51.0.3'), '', 'a machine without a lease')
  assert.equal([route('m2', '10.0.2.7'), route('m1', '198.51.0.1')], ['10.0.2.7', '198.51.0.1'])
})

test("one machine's change names only that machine, however many there are", () => {
  const others = Array.from({ length: 1_000 }, (_, at) => lease(at + 2))
  const [before, moved] = [configOf(lease(1), ...others), lease(2, [], { endpoints: ['192.0.2.9:1'] })]
  const after = (...changed: Subnet[]) => planDevice(configOf(lease(1), ...changed, ...others.slice(1)), before)
  assert.equal(after(lease(2)), [])
  assert.equal(after(), ['peer', keyOf(2), 'remove'])
  assert.equal(after(moved), ['peer', keyOf(2), 'endpoint', '192.0.2.9:1'])
})

test('removing a relayed machine leaves the entry of its relay alone', () => {
  const args = planDevice(configOf(lease(1), lease(2)), configOf(lease(1, ['m3']), lease(2), lease(3)))
  assert.is(args.join(' '), `peer ${keyOf(3)} remove peer ${ZERO_KEY} allowed-ips 10.0.3.0/24 peer ${ZERO_KEY} remove`)
})

/** The endpoint that each poll tries after the peer has gone silent. */
function retriesOf(lastEndpoint: string, endpoints: string[], length: number): string[] {
  const config = configOf(lease(1), lease(2, [], { endpoints }))
  let peer = { endpoint: lastEndpoint, allowedIPs: [], handshakeAtS: 5, receivedBytes: 9 }
  let activity: ReadonlyMap<string, Activity> = new Map()
  return Array.from({ length }, () => {
    const result = planRecovery(config, { ...config, peers: new Map([[keyOf(2), peer]]) }, activity, 10)
    const endpoint = result.args[result.args.indexOf('endpoint') + 1]
    activity = result.activity
    if (endpoint) peer = { ...peer, endpoint, handshakeAtS: 0, receivedBytes: 0 }
    return endpoint ?? '-'
  })
}

test('a silent peer gets a new handshake at its last endpoint, and then at each published one in turn', () => {
  const tried = retriesOf('203.0.113.1:7', ['192.0.2.1:1', '192.0.2.2:1'], 9)
  assert.is(tried.join(' '), '- - - 203.0.113.1:7 192.0.2.1:1 - 192.0.2.2:1 - 192.0.2.1:1')
})

test('a peer that was reachable at its published endpoint is retried with every poll, for a limited time', () => {
  const tried = retriesOf('192.0.2.1:1', ['192.0.2.1:1'], 40)
  assert.match(tried.join(' '), /^- - - (?:192.0.2.1:1 ){28}-(?: -){8}$/)
})

test("the controller revokes the key in a removed machine's reservation", () => {
  const subnets = [ROOT, lease(1), lease(2)].map((each) => ({ ...each, spec: { ...each.spec, reservation: true } }))
  const actions = plan({ subnets, machines: [machine('m1')], isNeeded: false, now: new Date(0) })
  assert.equal(
    actions.flatMap((action) => (action.do === 'revoke' ? action.subnet.metadata.name : [])),
    ['m2'],
  )
})

test('unencrypted traffic is a warning only between several machines, of which one has a public address', () => {
  const at = (number: number, publicIP: string) => object(`m${number}`, { ...lease(number).spec, publicIP })
  const vxlan = object('net', { cidr: '10.0.0.0/8' })
  const { message = '' } = findPlainTextWarning([vxlan, lease(1), at(2, '192.168.0.2')]) ?? {}
  assert.match(message, /addresses of m1 unencrypted; .* flotilla network set wireguard/)
  for (const subnets of [
    [vxlan, lease(1)],
    [vxlan, at(1, '172.31.0.1'), at(2, '100.64.0.2')],
    [ROOT, lease(1), lease(2)],
  ])
    assert.is(findPlainTextWarning(subnets), undefined)
})

/** Whether m1, which reaches m5 through m2, needs a round after this update. */
function needsRound(updated: Subnet): boolean {
  const initial = [ROOT, lease(1, ['m5']), lease(2), lease(3), lease(4), lease(5)]
  const subnets = new Map(initial.map((subnet) => [subnet.metadata.name, subnet]))
  const filter = createChangeFilter('m1', () => [...subnets.values()])
  filter.beginRound()
  const previous = subnets.get(updated.metadata.name)
  const current = { ...updated, metadata: { ...updated.metadata, resourceVersion: '2' } }
  subnets.set(updated.metadata.name, current)
  return filter.needsRound(previous, current)
}

test("another lease's status needs a round only if it changes one of this machine's paths", () => {
  assert.not(needsRound(lease(3, ['m5'])), 'not the relay')
  assert.not(needsRound(lease(2, ['m4'])), "the relay's other sessions")
  assert.ok(needsRound(lease(2, ['m5'])), 'the relay has lost the peer')
  assert.ok(needsRound(lease(5, ['m2'])), 'the peer has lost the relay')
  assert.ok(needsRound(lease(3, ['m1'])), 'a direct path has failed')
})

test('every other change of a Subnet needs a round', () => {
  assert.ok(needsRound(lease(6)))
  assert.ok(needsRound(lease(3, [], { publicKey: keyOf(9) })))
  assert.ok(needsRound({ ...lease(3), metadata: { name: 'm3', annotations: { changed: 'true' } } }))
  assert.ok(needsRound(lease(1, ['m5'])))
  assert.ok(needsRound({ ...ROOT, status: { ranges: ['172.20.0.0/16'] } }))
})

test.run()
