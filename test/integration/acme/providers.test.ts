/** The DNS providers, against Knot and the mock of Cloudflare's API. */
import * as assert from 'uvu/assert'
import { openProvider } from '../../../lib/domain/dns/open.ts'
import { type DnsRecord, type Provider, RateLimitError } from '../../../lib/domain/dns/provider.ts'
import { suiteOf } from '../../support/requirements.ts'
import { type Cloudflare, failure, READ_ONLY_TOKEN, rateLimited, startCloudflare, TOKEN } from './cloudflare.ts'
import { type Knot, startKnot, TSIG_KEY } from './knot.ts'

const test = suiteOf('DNS providers', { needs: ['knot'] })
const { signal } = new AbortController()
const ZONE = 'shop.test'
const RECORDS = [
  '@ A 192.0.2.1',
  'alias CNAME @',
  'external CNAME balancer.elsewhere.test.',
  '*.apps A 192.0.2.2',
  'same.apps A 192.0.2.2',
  '*.aliases CNAME @',
  'child NS ns.elsewhere.test.',
  'hosted NS ns',
]
let knot: Knot
let txtOnly: Knot
let cloudflare: Cloudflare

const openKnot = (name = ZONE, key = TSIG_KEY, server = knot.address): Promise<Provider> =>
  openProvider({ provider: 'rfc2136', name, server }, key, signal)
const openMock = (name = ZONE, token = TOKEN): Promise<Provider> =>
  openProvider({ provider: 'cloudflare', name, server: cloudflare.url }, token, signal)
const address = (name: string, value: string): DnsRecord => ({ name, type: 'A', value })

async function rejects(work: Promise<unknown>, pattern: RegExp): Promise<unknown> {
  const error = await work.then(() => 'no error').catch((caught: unknown) => caught)
  assert.match(String(error), pattern, String(error))
  return error
}

test.before(async () => {
  knot = await startKnot({ [ZONE]: RECORDS, 'hosted.shop.test': [] })
  txtOnly = await startKnot({ [ZONE]: RECORDS }, { updateTypes: ['TXT'] })
  cloudflare = await startCloudflare(ZONE)
})

test.after.each(() => {
  cloudflare.state.fault = undefined
  cloudflare.records.clear()
})

test.after(async () => {
  cloudflare.stop()
  await Promise.all([knot.stop(), txtOnly.stop()])
})

for (const [title, open] of Object.entries({ 'RFC 2136': openKnot, Cloudflare: openMock })) {
  test(`${title}: updates are idempotent, keep other records and set the TTL`, async () => {
    for (const name of ['www.shop.test', '*.eu.shop.test']) {
      const provider = await open(name)
      assert.is(provider.zone, ZONE)
      const [first, second] = [address(name, '192.0.2.10'), address(name, '192.0.2.11')]
      await provider.update({ add: [first, { name, type: 'TXT', value: 'owner=a b' }] })
      for (let run = 0; run < 2; run++) await provider.update({ add: [second], remove: [first] })
      await provider.update({ add: [second], ttlSeconds: 86_400 })
      await provider.checkAccess(name)
      assert.equal(await provider.list(name, 'A'), [{ value: second.value, ttlSeconds: 86_400 }])
      assert.equal(await provider.list(name, 'TXT'), [{ value: 'owner=a b', ttlSeconds: 60 }])
    }
  })
}

test("RFC 2136: a name does not list the records of a wildcard or of its CNAME's target", async () => {
  const provider = await openKnot('external.shop.test')
  const serial = await knot.serial(ZONE)
  assert.is(provider.zone, ZONE)
  assert.equal(await provider.list('new.apps.shop.test', 'A'), [])
  assert.equal(await provider.list('same.apps.shop.test', 'A'), [{ value: '192.0.2.2', ttlSeconds: 60 }])
  assert.equal(await provider.list('new.aliases.shop.test', 'CNAME'), [])
  assert.equal(await provider.list('alias.shop.test', 'A'), [])
  assert.equal(await provider.list('alias.shop.test', 'CNAME'), [{ value: ZONE, ttlSeconds: 60 }])
  await provider.checkAccess(ZONE)
  assert.is(await knot.serial(ZONE), serial)
})

test('RFC 2136: a delegation, an unknown zone and a wrong key are errors instead of empty lists', async () => {
  const provider = await openKnot()
  await rejects(provider.list('www.child.shop.test', 'A'), /delegated to the zone child.shop.test/)
  await rejects(provider.checkAccess('www.hosted.shop.test'), /delegated to the zone hosted.shop.test/)
  await rejects((await openKnot('other.test')).list('other.test', 'A'), /refused a query .* the zone's primary/)
  await rejects((await openKnot(ZONE, 'hmac-sha256:flotilla:d3Jvbmc=')).list('new.shop.test', 'A'), /BADSIG/)
})

test('RFC 2136: a key for TXT records fails the access check, and applies no part of an update', async () => {
  const provider = await openKnot(ZONE, TSIG_KEY, txtOnly.address)
  await rejects(provider.checkAccess(ZONE), /the key may update A records/)
  const add: DnsRecord[] = [{ name: ZONE, type: 'TXT', value: 'owner' }, address(ZONE, '192.0.2.9')]
  await rejects(provider.update({ add }), /the key may update TXT and A records/)
  assert.is(await txtOnly.serial(ZONE), 1)
})

test('Cloudflare: a list reads every page, and fails if a later page fails', async () => {
  for (let host = 1; host <= 120; host++) await cloudflare.save({ name: ZONE, type: 'A', content: `192.0.2.${host}` })
  const provider = await openMock()
  await provider.update({ remove: [address(ZONE, '192.0.2.120')] })
  assert.is((await provider.list(ZONE, 'A')).length, 119)
  cloudflare.state.fault = (_, query) => (query.get('page') === '2' ? { status: 502, body: '<html>' } : undefined)
  await rejects(provider.list(ZONE, 'A'), /HTTP 502$/)
})

test('Cloudflare: a name stays proxied when all of its records are replaced', async () => {
  await cloudflare.save({ name: ZONE, type: 'A', content: '192.0.2.1', proxied: true })
  const provider = await openMock()
  await provider.update({ add: [address(ZONE, '192.0.2.2')], remove: [address(ZONE, '192.0.2.1')] })
  assert.equal(await provider.list(ZONE, 'A'), [{ value: '192.0.2.2', ttlSeconds: undefined }])
  assert.ok([...cloudflare.records.values()].every(({ proxied }) => proxied))
})

test('Cloudflare: a short Retry-After is awaited, and a long one is passed to the caller', async () => {
  const provider = await openMock()
  const replies = [rateLimited(1)]
  const startMs = Date.now()
  cloudflare.state.fault = () => replies.shift()
  assert.equal(await provider.list(ZONE, 'A'), [])
  assert.ok(Date.now() - startMs >= 900)
  replies.push(rateLimited(300))
  const error = await rejects(provider.list(ZONE, 'A'), /HTTP 429: Please wait/)
  assert.ok(error instanceof RateLimitError && error.retryAtMs >= startMs + 300_000)
})

test('Cloudflare: errors give the cause, and a failed addition removes nothing', async () => {
  await cloudflare.save({ name: ZONE, type: 'A', content: '192.0.2.1' })
  await cloudflare.save({ name: 'child.shop.test', type: 'NS', content: 'ns.elsewhere.test' })
  const provider = await openMock()
  await rejects(openMock(ZONE, 'revoked'), /HTTP 403: Invalid access token; check/)
  await rejects(openMock('other.test'), /no zone for other.test/)
  await rejects((await openMock(ZONE, READ_ONLY_TOKEN)).checkAccess(ZONE), /may edit the zone/)
  await rejects(provider.checkAccess('www.child.shop.test'), /delegated to the zone child.shop.test/)
  const update = { add: [address(ZONE, '192.0.2.2')], remove: [address(ZONE, '192.0.2.1')], ttlSeconds: 30 }
  await rejects(provider.update(update), /DNS Validation Error: TTL must be between 60/)
  assert.equal(await provider.list(ZONE, 'A'), [{ value: '192.0.2.1', ttlSeconds: 300 }])
  cloudflare.state.fault = () => failure(200, 10001, 'Internal error')
  await rejects(provider.list(ZONE, 'A'), /Internal error/)
})

test.run()
