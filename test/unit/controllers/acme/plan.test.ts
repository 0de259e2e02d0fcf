import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { RENEW_AT } from '../../../../crds/keys/ingress.ts'
import { parseToken, parseTsigKey } from '../../../../lib/domain/acme/credentials.ts'
import { chooseRenewalMs, renewalTimeMs } from '../../../../lib/domain/acme/renewal.ts'
import { checkNamespace, findZone, parseServer } from '../../../../lib/domain/acme/zones.ts'

const test = suite('ACME plans')
const DAY = 86_400_000
const at = (days: number) => new Date(days * DAY).toISOString()
const lasting = (days: number, fingerprint256 = '80:00') => ({ validFrom: at(0), validTo: at(days), fingerprint256 })

test("renewal is at two thirds of the lifetime, at half of a short one, or at the CA's time", () => {
  const days = (lifetime: number, renewAt = '') =>
    renewalTimeMs({ metadata: { annotations: { [RENEW_AT]: renewAt } } }, lasting(lifetime)) / DAY
  assert.equal([days(90), days(6), days(90, at(5)), days(90, at(70)), days(90, at(100))], [60, 3, 5, 70, 81])
})

test("the chosen time is in the CA's window, and before the certificate expires", () => {
  const days = (start: number, end: number, fingerprint?: string) =>
    chooseRenewalMs(lasting(90, fingerprint), { start: start * DAY, end: end * DAY }) / DAY
  assert.equal(
    [days(58, 62, '00:FF'), days(58, 62), days(-2, -1), days(95, 99), days(-500, 500)],
    [58, 60, -1, 81, 40.5],
  )
})

test('the most specific zone decides, and only whole labels match', () => {
  const zone = (name: string, ...namespaces: string[]) => ({
    name,
    namespaces,
    provider: 'delegated' as const,
    server: '',
  })
  const zones = [zone('shop.example', '*'), zone('pay.shop.example', 'pay')]
  assert.is(findZone(zones, 'workshop.example'), undefined)
  assert.is(checkNamespace(zones, 'web', ['*.shop.example', 'repay.shop.example', 'other.example']), undefined)
  for (const host of ['pay.shop.example', '*.pay.shop.example'])
    assert.match(checkNamespace(zones, 'web', [host]) ?? '', 'zone pay.shop.example')
})

test('a server has an optional port', () => {
  assert.equal(parseServer('ns.example'), { host: 'ns.example', port: 53 })
  assert.equal(parseServer('fd00::1:53'), { host: 'fd00::1:53', port: 53 })
  assert.equal(parseServer('[fd00::1]:5353'), { host: 'fd00::1', port: 5353 })
  for (const text of ['', 'a:0', 'a:b', 'dns://a', 'a b']) assert.throws(() => parseServer(text), /not a DNS server/)
})

test('TSIG keys are read as BIND and Knot write them', () => {
  const expected = { algorithm: 'hmac-sha512', name: 'acme', secret: Buffer.from('a//b', 'base64') }
  const bind = '# the key for updates\nkey "acme" {\n\talgorithm hmac-sha512;\n\tsecret "a//b";\n};\n'
  const knot = '# hmac-sha512:acme:a//b\nkey:\n  - id: acme\n    algorithm: hmac-sha512\n    secret: a//b\n'
  for (const text of [bind, knot, 'HMAC-SHA512:Acme:a//b\r\n']) assert.equal(parseTsigKey(text), expected)
  for (const text of ['', 'a//b', 'hmac-md5:acme:a//b']) assert.throws(() => parseTsigKey(text), /expected an HMAC/)
  assert.throws(() => parseTsigKey(bind + bind), /only one/)
  assert.throws(() => parseToken('dns_cloudflare_api_token = abc'), /only the token/)
})

test.run()
