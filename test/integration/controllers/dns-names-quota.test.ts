// deadline: 120 s
/** The dns-name controller in a Cloudflare zone that has reached its quota of records. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DNSName } from '../../../crds/dns/dns-name.ts'
import { addressOf, beforeUpgrade } from '../../support/objects/proxy-machines.ts'
import { type Cloudflare, failure, startCloudflare, TOKEN } from '../acme/cloudflare.ts'
import { HOST, machinesOf, startName } from './dns-sync.ts'

const test = suite('a DNSName in a full zone')
let cloudflare: Cloudflare
let name: Awaited<ReturnType<typeof startName>>

function contentsOf(type: string): string[] {
  return [...cloudflare.records.values()].flatMap((record) => (record.type === type ? record.content : [])).sort()
}

function fillZone(): void {
  cloudflare.state.quota = cloudflare.records.size
}

test.before.each(async () => {
  cloudflare = await startCloudflare(HOST)
  name = await startName('cloudflare', cloudflare.url, TOKEN)
})

test.after.each(async () => {
  await name[Symbol.asyncDispose]()
  cloudflare.stop()
})

test('a dead address is withdrawn while new ones do not fit, and the status names the next step', async () => {
  await name.sync(machinesOf([1, 2]))
  fillZone()
  await name.sync(machinesOf([1, 2, 3, 4, 5]))
  const full = await name.sync(machinesOf([1, 3, 4, 5], [2]))
  assert.equal(contentsOf('A'), [1, 3].map(addressOf))
  assert.equal([full.reason, full.addresses], ['ZoneFull', [1, 3].map(addressOf)])
  assert.is(full.withdrawn?.[0]?.address, addressOf(2))
  assert.match(full.message, /Record quota exceeded.*delete records that you do not need/)
  assert.is(full.failure, undefined, 'fast retries would use up the rate limit')

  cloudflare.state.quota += 2
  assert.is((await name.sync(machinesOf([1, 3, 4, 5], [2]))).reason, 'Published')
  assert.equal(contentsOf('A'), [1, 3, 4, 5].map(addressOf))
})

test('a dead address is withdrawn whatever prevents an addition', async () => {
  await name.sync(machinesOf([1, 2]))
  cloudflare.state.fault = (method) => (method === 'POST' ? failure(500, 1000, 'Internal error') : undefined)
  const { reason, addresses } = await name.sync(machinesOf([1, 3], [2]))
  assert.equal([reason, addresses, contentsOf('A')], ['ProviderFailed', [addressOf(1)], [addressOf(1)]])
})

test('the only address is replaced without a gap, even in a zone that exceeds its quota', async () => {
  await name.sync(machinesOf([1]))
  cloudflare.state.quota = 1
  const counts = new Set<number>()
  cloudflare.state.fault = () => void counts.add(contentsOf('A').length)
  assert.is((await name.sync(machinesOf([2], [1]))).reason, 'Published')
  assert.equal([contentsOf('A'), [...counts]], [[addressOf(2)], [1]])
})

test('thirty machines take 34 records, and another fleet takes them over in a full zone', async () => {
  const thirty = Array.from({ length: 30 }, (_, index) => 100 + index)
  await name.sync(machinesOf(thirty))
  assert.is(cloudflare.records.size, 34)
  fillZone()
  await using successor = await startName('cloudflare', cloudflare.url, TOKEN)
  const { otherOwnerID } = await successor.sync(machinesOf([1]))
  await successor.admin.patch(DNSName, HOST, { type: 'merge', body: { spec: { takeOverFrom: otherOwnerID } } })
  assert.is((await successor.sync(machinesOf([1]))).reason, 'Published')
  assert.equal([contentsOf('A'), cloudflare.records.size], [[addressOf(1)], 3])
})

test('the TXT records of single addresses are merged after the upgrade, which makes room', async () => {
  await name.sync(machinesOf([1, 2, 3]).map(beforeUpgrade))
  assert.is(contentsOf('TXT').length, 4)
  fillZone()
  const { reason, ownerID } = await name.sync(machinesOf([1, 2, 3, 4, 5]))
  const addresses = [1, 2, 3, 4, 5].map(addressOf)
  assert.equal([reason, contentsOf('A')], ['Published', addresses])
  assert.equal(contentsOf('TXT'), [`"flotilla-address=${addresses.join(',')}"`, `"flotilla-owner=${ownerID}"`])
})

test.run()
