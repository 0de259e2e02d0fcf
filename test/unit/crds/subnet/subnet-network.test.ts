import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parseRange, rangeText } from '../../../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../../../crds/subnet/subnet.ts'
import { freeBlocks, readSubnets } from '../../../../lib/domain/network/subnet-network.ts'

const test = suite('the network derived from Subnets')

/** Subnets are listed oldest first. */
function subnets(all: Readonly<Record<string, Subnet['spec']>>, status: Subnet['status'] = undefined): Subnet[] {
  return Object.entries(all).map(([name, spec], at) => ({
    apiVersion: 'flotilla.dev/v1',
    kind: 'Subnet',
    metadata: { name, creationTimestamp: `2026-01-01T00:00:${String(at).padStart(2, '0')}Z` },
    spec,
    ...(status && at === 0 && { status }),
  }))
}

const ROOT = { cidr: '10.244.0.0/16' }
const part = (cidr: string) => ({ cidr, parent: 'net', machineName: 'm1' })

test('the root Subnet is interpreted like a flannel configuration', () => {
  for (const [spec, expected] of [
    [{ cidr: '10.244.0.0/16' }, ['10.244.1.0/24', '10.244.255.0/24']],
    [{ cidr: '10.1.0.0/23' }, ['10.1.0.128/25', '10.1.1.128/25']],
    [{ cidr: '10.1.0.0/16', prefixLength: 26, min: '10.1.2.0', max: '10.1.4.64/26' }, ['10.1.2.0/26', '10.1.4.64/26']],
  ] as const) {
    const { network } = readSubnets(subnets({ net: spec }))
    assert.ok(network)
    const asRange = (first: number) => rangeText({ first, length: network?.leaseLength ?? 0 })
    assert.equal(
      [asRange(network?.min ?? 0), asRange(network?.max ?? 0)],
      expected.map((text) => text),
    )
  }
})

test('an invalid Subnet is reported and does not affect the others', () => {
  for (const [title, all, name, fault] of [
    ['no range', { net: { cidr: 'ten' } }, 'net', /^Invalid: spec.cidr "ten" is not an IPv4 range/],
    ['host bits', { net: { cidr: '10.1.2.3/16' } }, 'net', /^Invalid: .*without host bits/],
    ['IPv6', { net: { cidr: 'fd00::/48' } }, 'net', /^Invalid: .*not an IPv4 range/],
    ['too small a root', { net: { cidr: '10.1.0.0/29' } }, 'net', /^Invalid: .*minimum size is \/28/],
    [
      'leases as large as the root',
      { net: { ...ROOT, prefixLength: 17 } },
      'net',
      /^Invalid: .*must be between 18 and 30/,
    ],
    ['an unaligned bound', { net: { ...ROOT, min: '10.244.1.7' } }, 'net', /^Invalid: spec.min is not the first/],
    ['a bound outside', { net: { ...ROOT, max: '10.245.0.0' } }, 'net', /^Invalid: spec.max is not the first/],
    ['reversed bounds', { net: { ...ROOT, min: '10.244.9.0', max: '10.244.3.0' } }, 'net', /higher/],
    [
      'a second root',
      { net: ROOT, more: { cidr: '10.9.0.0/16' } },
      'more',
      /^SecondRoot: the root Subnet is already net/,
    ],
    ['too small a lease', { net: ROOT, a: part('10.244.3.0/31') }, 'a', /^Invalid: .*too small/],
    [
      'a lease outside',
      { net: ROOT, a: part('0.0.0.0/1') },
      'a',
      /^OutsideOfRoot: 0.0.0.0\/1 is outside 10.244.0.0\/16/,
    ],
    [
      'one lease in another',
      { net: ROOT, a: part('10.244.3.0/24'), b: part('10.244.0.0/20') },
      'b',
      /^Overlaps: .* of a, /,
    ],
  ] as const) {
    const { faults } = readSubnets(subnets(all))
    assert.equal([...faults.keys()], [name], title)
    assert.match(`${faults.get(name)?.reason}: ${faults.get(name)?.message}`, fault, title)
  }
})

test('previous root ranges stay valid while the status lists them', () => {
  const all = { net: { cidr: '10.9.0.0/16' }, old: part('10.244.3.0/24') }
  assert.is(readSubnets(subnets(all)).faults.get('old')?.reason, 'OutsideOfRoot')
  const { leases } = readSubnets(subnets(all, { ranges: ['10.244.0.0/16'] }))
  assert.equal(
    leases.map(({ subnet }) => subnet.metadata.name),
    ['old'],
  )
})

test('free ranges are found between the taken ones', () => {
  const { network } = readSubnets(subnets({ net: { cidr: '10.1.0.0/20' } }))
  const taken = ['10.1.4.0/22', '10.1.5.0/24', '10.1.9.64/26', '10.1.15.0/24'].map((text) => parseRange(text))
  const runs = network
    ? freeBlocks(
        network,
        taken.flatMap((range) => range ?? []),
      )
    : []
  const shown = runs.map(({ first, count }) => `${rangeText({ first, length: 24 })} ${count}`)
  assert.equal(shown, ['10.1.1.0/24 3', '10.1.8.0/24 1', '10.1.10.0/24 5'])
})

test.run()
