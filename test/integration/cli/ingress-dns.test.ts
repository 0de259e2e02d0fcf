// extended, deadline: 120 s
/** `flotilla ingress dns`, with the controllers, an agent, Knot and the mock of Cloudflare's API. */
import * as assert from 'uvu/assert'
import { DNSName } from '../../../crds/dns/dns-name.ts'
import { Secret } from '../../../crds/kubernetes/index.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { startReceiver } from '../../support/network/receiver.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { type Cloudflare, failure, READ_ONLY_TOKEN, startCloudflare, TOKEN } from '../acme/cloudflare.ts'
import { type Knot, startKnot, TSIG_KEY } from '../acme/knot.ts'

const test = suiteOf('flotilla ingress dns', { needs: ['knot'] })
const ZONE = 'shop.test'
const ADDRESS = '203.0.113.1'
const WRONG_KEY = 'hmac-sha256:flotilla:d3Jvbmc='
const RECORDS = [
  `@ 3600 A ${ADDRESS}`,
  'foreign A 198.51.100.1',
  'alias CNAME @',
  'child NS ns.elsewhere.test.',
  ...['owned', 'lost'].flatMap((name) => [
    `${name} A 198.51.100.2`,
    `_flotilla.${name} TXT "flotilla-owner=other"`,
    `_flotilla.${name} TXT "flotilla-address=198.51.100.2"`,
  ]),
]
let fleet: ControlPlane
let knot: Knot
let cloudflare: Cloudflare

const flotilla = (line: string, stdin = TSIG_KEY) =>
  runCommand(line.split(' '), { kubeconfig: fleet.kubeconfig, stdin })
const add = (words: string): string => `ingress dns add ${words} --rfc2136 ${knot.address} --key-file -`
const wait = <T>(what: string, condition: () => T | Promise<T>) => until(condition, { what, timeoutMs: 60_000 })

async function succeed(line: string, stdin?: string): Promise<string> {
  const { code, stdout, stderr } = await flotilla(line, stdin)
  assert.is(code, 0, `${line}: ${stderr}`)
  return stdout
}

async function fail(line: string, message: string, stdin?: string): Promise<void> {
  const { code, stderr } = await flotilla(line, stdin)
  assert.is(code, 1, line)
  assert.match(stderr, message, `${line}: ${stderr}`)
}

async function listKeys(): Promise<string[]> {
  const { items } = await fleet.admin.list(Secret, { namespace: 'kube-system' })
  return items.map(({ metadata }) => metadata.name).filter((name) => name.startsWith('flotilla-dns-'))
}

test.before(async () => {
  fleet = await startControlPlane()
  knot = await startKnot({ [ZONE]: RECORDS })
  cloudflare = await startCloudflare('cloud.test')
  await fleet.startMachine('m1')
})

test.before.each(async () => {
  await succeed(`ingress dns set-address m1 ${ADDRESS}`)
})

test.after.each(async () => {
  for (const { metadata } of (await fleet.admin.list(DNSName)).items)
    await succeed(`ingress dns remove ${metadata.name}`)
  await wait('the deletion of the keys', async () => (await listKeys()).length === 0)
})

test.after(async () => {
  await fleet[Symbol.asyncDispose]()
  cloudflare.stop()
  await knot.stop()
})

test('add discovers the zone, a second run changes no record or key, and remove keeps the A records', async () => {
  const line = add('Shop.test. *.eu.shop.test')
  assert.match(await succeed(line), `dnsname/shop.test created; the name points to ${ADDRESS}`)
  assert.equal(await knot.a('www.eu.shop.test'), [ADDRESS])
  const before = [await knot.serial(ZONE), await listKeys()]
  assert.match(await succeed(line), 'dnsname/shop.test unchanged')
  assert.equal([await knot.serial(ZONE), await listKeys()], before)
  await fail(add('shop.test foreign.shop.test --ttl 5'), 'The settings of shop.test were not changed')
  assert.equal([await knot.serial(ZONE), await listKeys()], before)
  await succeed('ingress dns add shop.test --ttl 5')
  assert.match(await succeed('ingress dns status'), /^shop.test +Published +203.0.113.1 .* rfc2136 +5$/m)
  assert.match(await succeed('why dnsname/*.eu.shop.test'), 'follows the healthy proxies')
  assert.not.match(await succeed('why dnsname/shop.test'), 'only checked')
  await fail('ingress dns remove shop.test typo.shop.test', 'does not maintain typo.shop.test')
  await succeed('ingress dns remove shop.test')
  assert.equal([await knot.a(ZONE), await knot.txt('_flotilla.shop.test')], [[ADDRESS], []])
})

test('bad input changes no record, and leaves no object or key', async () => {
  const serial = await knot.serial(ZONE)
  await fail(add('new.shop.test'), 'BADSIG', WRONG_KEY)
  await fail(add('new.shop.test'), 'expected an HMAC-SHA key', TOKEN)
  await fail(add('foreign.shop.test --take-over'), 'A 198.51.100.1')
  await fail(add('new.shop.test owned.shop.test foreign.shop.test --take-over'), 'new.shop.test was not added')
  await fail(add('alias.shop.test'), 'CNAME shop.test')
  await fail(add('www.child.shop.test'), 'delegated to the zone child.shop.test')
  await fail(add('owned.shop.test'), '--take-over')
  await fail(add('new.shop.test shop.test/cart'), 'is not a DNS name')
  await fail(add('new.shop.test other.test --zone shop.test'), 'must be a zone that contains other.test')
  await fail(add('new.shop.test --ttl 1h'), '--ttl must be')
  await fail('ingress dns add new.shop.test', 'specify --rfc2136 or --cloudflare')
  await fail(`ingress dns add new.shop.test --rfc2136 ${knot.address}`, '--key-file')
  await fail('ingress dns set-address m1 shop.test', 'must be a unicast IPv4 address')
  await succeed('ingress dns set-address m1 10.0.0.1')
  await fail(add('new.shop.test'), '--private')
  assert.equal([await knot.serial(ZONE), await listKeys(), (await fleet.admin.list(DNSName)).items], [serial, [], []])
  assert.match(await succeed(add('internal.shop.test --private')), '10.0.0.1')
})

test('only a working key replaces the stored one', async () => {
  await succeed(add('key.shop.test'))
  const keys = await listKeys()
  await fail(add('key.shop.test'), 'were not changed', WRONG_KEY)
  assert.equal(await listKeys(), keys)
  await succeed('ingress dns add key.shop.test')
  await succeed(add('key.shop.test'), `${TSIG_KEY}\n`)
  const { spec } = await fleet.admin.get(DNSName, 'key.shop.test')
  assert.not.equal(keys, [spec.secretRef.name])
  assert.equal(await listKeys(), [spec.secretRef.name])
})

test('--take-over replaces the addresses of the other fleet', async () => {
  await succeed(add('lost.shop.test --take-over'))
  await wait('the replacement', async () => (await knot.a('lost.shop.test')).join() === ADDRESS)
})

test("a name uses its ACME zone's key, which then cannot be removed", async () => {
  await succeed(`acme zone set acme.shop.test --namespaces default --rfc2136 ${knot.address} --key-file -`)
  await succeed('ingress dns add www.acme.shop.test')
  await fail('acme zone remove acme.shop.test', 'dnsname/www.acme.shop.test uses the key')
  await fail(`acme zone set acme.shop.test --cloudflare-api ${cloudflare.url} --key-file -`, 'uses the key', TOKEN)
  await succeed('acme zone set acme.shop.test --key-file -', `${TSIG_KEY}\n`)
  await succeed('ingress dns add www.acme.shop.test --key-file -')
  await succeed('acme zone remove acme.shop.test')
})

test('a provider that fails later is a problem in status, why and notifications, until it recovers', async () => {
  await using receiver = await startReceiver()
  await succeed(`notify add chat --url ${receiver.url} --after 1s`)
  const line = `ingress dns add cloud.test --cloudflare-api ${cloudflare.url} --key-file -`
  await fail(line, 'may edit the zone', READ_ONLY_TOKEN)
  await fail(`${line} --ttl 30`, 'TTL must be between 60', TOKEN)
  assert.is(cloudflare.records.size, 0)
  await succeed(line, TOKEN)
  cloudflare.state.fault = () => failure(403, 9109, 'Invalid access token')
  await succeed('ingress dns set-address m1 203.0.113.2')
  await wait('the notification', () => JSON.stringify(receiver.requests).includes('Invalid access token'))
  for (const report of ['status', 'why dnsname/cloud.test', 'ingress dns status'])
    assert.match((await flotilla(report)).stdout, /Invalid\s+access\s+token/, report)
  cloudflare.state.fault = undefined
  assert.match(await succeed('ingress dns add cloud.test'), '203.0.113.2')
  assert.not.match((await flotilla('status')).stdout, 'ProviderFailed')
  await succeed('notify remove chat')
})

test.run()
