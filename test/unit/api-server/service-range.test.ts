/** Choosing, validating and publishing the Service range. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { chooseServiceCidr } from '../../../api-server/service-range.ts'
import { SERVICE_CIDR_ANNOTATION } from '../../../crds/keys/network.ts'
import { parseRange } from '../../../crds/subnet/ipv4-range.ts'
import { parseServiceRange, publishedServiceRange } from '../../../crds/subnet/service-range.ts'

const test = suite('the Service range')

const host = (isRemote: boolean, ...cidrs: string[]) => ({
  hostNetworks: cidrs.flatMap((cidr) => parseRange(cidr) ?? []).map((range) => ({ range, link: 'eth0', isRemote })),
})

test("a new fleet avoids the host's networks and routes", () => {
  assert.is(chooseServiceCidr(undefined, true, host(false, '192.168.1.0/24')), '10.96.0.0/16')
  assert.is(chooseServiceCidr(undefined, true, host(false, '10.96.200.0/24')), '10.97.0.0/16')
  assert.is(chooseServiceCidr(undefined, true, host(true, '10.0.0.0/8')), '172.30.0.0/16')
  assert.is(
    chooseServiceCidr(undefined, true, host(true, '10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16')),
    '198.19.0.0/16',
  )
})

test("a requested range must not overlap the host's networks, but may be inside a wider route", () => {
  const request = (isRemote: boolean) =>
    chooseServiceCidr(undefined, true, { serviceCidr: '10.5.0.0/16', ...host(isRemote, '10.0.0.0/8') })
  assert.throws(() => request(false), /overlaps 10\.0\.0\.0\/8, which this host uses on eth0/)
  assert.is(request(true), '10.5.0.0/16')
})

test('an existing fleet keeps its range, unless its first start failed', () => {
  assert.is(chooseServiceCidr(undefined, false, host(false, '10.96.0.0/24')), '10.96.0.0/16')
  assert.throws(
    () => chooseServiceCidr(undefined, false, { serviceCidr: '10.5.0.0/16' }),
    /is 10\.96\.0\.0\/16 and cannot be changed/,
  )
  assert.is(chooseServiceCidr('10.6.0.0/16', true, {}), '10.6.0.0/16')
  assert.is(chooseServiceCidr('10.6.0.0/16', true, { serviceCidr: '10.5.0.0/16' }), '10.5.0.0/16')
})

for (const [text, error] of [
  ['', /not an IPv4 range/],
  ['fd00::/108', /not an IPv4 range/],
  ['10.5.0.1/16', /did you mean 10\.5\.0\.0\/16/],
  ['10.0.0.0/8', /between 12 and 26/],
  ['10.5.0.0/27', /between 12 and 26/],
  ['169.240.0.0/12', /link-local/],
] as const)
  test(`"${text}" is refused`, () => assert.throws(() => parseServiceRange(text), error))

test('the Service range annotation is valid only if it agrees with the cluster IP', () => {
  const published = (clusterIP: string, cidr?: string) =>
    publishedServiceRange({
      metadata: { annotations: cidr ? { [SERVICE_CIDR_ANNOTATION]: cidr } : {} },
      spec: { clusterIP },
    })?.cidr
  assert.is(published('10.96.0.1'), '10.96.0.0/16')
  assert.is(published('10.5.0.1', '10.5.0.0/24'), '10.5.0.0/24')
  assert.equal(
    [published('10.5.0.1'), published('10.5.0.1', '10.6.0.0/16'), published('10.5.0.1', 'x')],
    [undefined, undefined, undefined],
  )
})

test.run()
