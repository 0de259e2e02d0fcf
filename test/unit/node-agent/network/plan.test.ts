import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parseRange } from '../../../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../../../crds/subnet/subnet.ts'
import { readSubnets } from '../../../../lib/domain/network/subnet-network.ts'
import { buildMesh, findRangeConflict, type Mesh, NO_MESH, vtepMac } from '../../../../node-agent/network/mesh.ts'
import {
  ALIAS,
  findDeviceConflict,
  type ObservedDevice,
  type ObservedNetwork,
  plan,
} from '../../../../node-agent/network/plan.ts'
import { SERVICE_NETWORK } from '../../../support/network/service-network.ts'

const test = suite('the kernel network plan')

const range = (text: string) => parseRange(text) ?? { first: 0, length: 0 }
const UPLINK = { link: 'eth0', mtu: 1_500, address: '192.0.2.1', ranges: [range('192.0.2.0/24')] }
const EMPTY: ObservedNetwork = { devices: [], routes: new Map(), neighbors: new Map(), forwarding: new Map() }

/** Seen from machine m1; m2 is on the same network and m3 is behind a router. */
function mesh(
  backend: Subnet['spec']['backend'],
  others: Readonly<Record<string, Partial<Subnet['spec']>>> = {},
): Mesh {
  const machines = { m1: {}, m2: {}, m3: { publicIP: '198.51.100.3' }, ...others }
  const parts = Object.entries(machines).map(([machineName, spec], at) => {
    const ends = { publicIP: `192.0.2.${at + 1}`, vtepMAC: `02:00:00:00:00:0${at + 1}` }
    return { name: machineName, spec: { cidr: `10.1.${at + 1}.0/24`, parent: 'net', machineName, ...ends, ...spec } }
  })
  const subnets = [{ name: 'net', spec: { cidr: '10.1.0.0/16', backend } }, ...parts].map(({ name, spec }) => ({
    apiVersion: 'flotilla.dev/v1',
    kind: 'Subnet',
    metadata: { name },
    spec: spec as Subnet['spec'],
  }))
  const { network, leases } = readSubnets(subnets)
  const localLease = leases.find(({ subnet }) => subnet.spec.machineName === 'm1')
  if (!network || !localLease) throw new Error('the test has no network')
  return buildMesh({ network, localLease, leases, uplink: UPLINK, mac: '02:00:00:00:00:01', services: SERVICE_NETWORK })
}

const steps = (wanted: Mesh, seen: ObservedNetwork = EMPTY) => Object.values(plan(wanted, seen)).flat()

/** The kernel state after the steps, limited to the fields that the tests check. */
function after(wanted: Mesh): ObservedNetwork {
  const device = wanted.device && { ...wanted.device, alias: ALIAS, isUp: true, isLearning: false }
  const devices = device ? [{ ...device, addresses: [`${device.address}/32`] }] : []
  return { devices, routes: wanted.routes, neighbors: wanted.neighbors, forwarding: wanted.forwarding }
}

test('the tunnel is created before routes use it', () => {
  assert.equal(steps(mesh({ type: 'vxlan' }, { m3: { publicIP: undefined } })), [
    'link add flannel.1 address 02:00:00:00:00:01 mtu 1450 type vxlan id 1 local 192.0.2.1 dev eth0 dstport 8472 nolearning',
    'link set flannel.1 alias flotilla',
    'addr add 10.1.1.0/32 dev flannel.1',
    'link set flannel.1 up',
    'neigh replace 10.1.2.0 lladdr 02:00:00:00:00:02 dev flannel.1 nud permanent',
    'fdb replace 02:00:00:00:00:02 dev flannel.1 dst 192.0.2.2 self permanent',
    'route replace 10.1.2.0/24 via 10.1.2.0 dev flannel.1 onlink proto 44',
  ])
})

test('correct state is left alone, and all of it is removed with the network', () => {
  for (const type of ['vxlan', 'host-gw'] as const) {
    const wanted = mesh({ type })
    assert.equal(steps(wanted, after(wanted)), [])
    const left = steps(NO_MESH, after(wanted))
    assert.equal(left, type === 'vxlan' ? ['link del flannel.1'] : ['route del 10.1.2.0/24 proto 44'])
  }
})

test('direct routing needs no tunnel between machines on one network', () => {
  const via = (backend: Subnet['spec']['backend']) => [...mesh(backend).routes.values()].map(({ via }) => via)
  assert.equal(via({ type: 'vxlan' }), ['10.1.2.0', '10.1.3.0'])
  assert.equal(via({ type: 'vxlan', directRouting: true }), ['192.0.2.2', '10.1.3.0'])
  assert.equal(via({ type: 'host-gw' }), ['192.0.2.2'])
  assert.equal(via({ type: 'alloc' }), [])
})

test('an unreachable peer is reported and does not affect the others', () => {
  for (const [spec, why] of [
    [{ publicIP: 'x; rm' }, /^10.1.4.0\/24 at x; rm: not an IPv4 address/],
    [{ vtepMAC: '02:00:00:00:00:02' }, /another machine also uses the vtepMAC 02:00:00:00:00:02/],
    [{ vtepMAC: 'x dev eth0' }, /it has no vtepMAC/],
  ] as const) {
    const { unreachable, routes } = mesh({ type: 'vxlan' }, { m4: spec })
    assert.match(unreachable.join(), why)
    assert.equal([...routes.keys()], ['10.1.2.0/24', '10.1.3.0/24'])
  }
  assert.match(mesh({ type: 'host-gw' }).unreachable.join(), /^10.1.3.0\/24 at 198.51.100.3: it is behind a router/)
})

test('behind 1:1 NAT a peer is tunneled to at its public address, and routed to at its private one by host-gw', () => {
  const others = { m2: { publicIP: '203.0.113.2', privateIP: '192.0.2.2' } }
  assert.is(mesh({ type: 'vxlan', directRouting: true }, others).forwarding.get('02:00:00:00:00:02'), '203.0.113.2')
  assert.is(mesh({ type: 'host-gw' }, others).routes.get('10.1.2.0/24')?.via, '192.0.2.2')
})

const TUNNEL = { name: 'flannel.1', vni: 1, port: 8_472 }

test('a foreign device is not taken over, and is reported only if it conflicts', () => {
  const wanted = mesh({ type: 'vxlan' })
  const theirs = (other: Partial<ObservedDevice>): ObservedNetwork => ({
    ...EMPTY,
    devices: after(wanted).devices.map((device) => ({ ...device, alias: undefined, ...other })),
  })
  assert.match(
    findDeviceConflict(TUNNEL, theirs({})) ?? '',
    /^flannel.1 already exists and was not created by Flotilla; stop flanneld/,
  )
  assert.match(findDeviceConflict(TUNNEL, theirs({ name: 'vx' })) ?? '', /^vx already exists/)
  assert.is(findDeviceConflict(TUNNEL, theirs({ name: 'vx', vni: 9 })), undefined)
  assert.not(steps(NO_MESH, theirs({})).some((line) => line.startsWith('link del')))
})

test('an overlapping local network is a conflict, but a route to a larger one is not', () => {
  const ranges = [range('10.1.0.0/16')]
  for (const [text, isRemote, isInTheWay] of [
    ['10.1.4.0/24', false, true],
    ['10.0.0.0/8', false, true],
    ['10.0.0.0/8', true, false],
    ['10.1.4.0/24', true, true],
    ['10.2.0.0/16', false, false],
  ] as const) {
    const why = findRangeConflict({ ranges }, [{ range: range(text), link: 'lan', isRemote }])
    assert.is(why !== undefined, isInTheWay, `${text} ${isRemote}`)
  }
})

test("a machine's MAC address is unique and stable", () => {
  assert.is(vtepMac('m1', 'a'), vtepMac('m1', 'a'))
  assert.is.not(vtepMac('m1', 'a'), vtepMac('m2', 'a'))
  assert.match(vtepMac('m1', 'a'), /^[0-9a-f][26ae](?::[0-9a-f]{2}){5}$/)
})

test.run()
