/** OIDC ID token authentication, claim mapping and provider outages. */
import { createPublicKey, generateKeyPairSync, type JsonWebKey } from 'node:crypto'
import { get } from 'node:https'
import { json } from 'node:stream/consumers'
import { decodeJwt, decodeProtectedHeader, SignJWT, UnsecuredJWT } from 'jose'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { InvalidTokenError } from '../../../../api-server/auth/bearer.ts'
import { createIdTokens, identityOf, type OidcOptions } from '../../../../api-server/auth/oidc/id-tokens.ts'
import { CLIENT_ID, type OpenId, startOpenId } from '../../../support/auth/openid.ts'

/** A signing key that the provider does not have. */
const UNKNOWN_KEY = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey

const test = suite('ID tokens')

const OPTIONS: Omit<OidcOptions, 'issuerUrl' | 'ca'> = {
  clientId: CLIENT_ID,
  usernameClaim: 'sub',
  usernamePrefix: 'acme:',
  groupsClaim: 'groups',
  groupsPrefix: '',
  requiredClaims: {},
  signingAlgs: ['RS256'],
}

const NAMED: Readonly<
  Record<string, readonly [claims: object, options: object, expected: readonly string[] | RegExp]>
> = {
  'the name gets its prefix': [{}, {}, ['acme:anna', 'system:authenticated']],
  'groups get their prefix': [
    { groups: ['a', 'b'] },
    { groupsPrefix: 'x:' },
    ['acme:anna', 'x:a', 'x:b', 'system:authenticated'],
  ],
  'one group need not be a list': [{ groups: 'a' }, {}, ['acme:anna', 'a', 'system:authenticated']],
  'groups are ignored unless a groups claim is configured': [
    { groups: ['a'] },
    { groupsClaim: undefined },
    ['acme:anna', 'system:authenticated'],
  ],
  'groups that are not strings are refused': [{ groups: [{ a: 1 }] }, {}, /claim "groups" must be a list of strings/],
  'a token cannot claim reserved groups': [
    { groups: ['system:masters', 'flotilla:machines', 'a'] },
    {},
    ['acme:anna', 'a', 'system:authenticated'],
  ],
  'a token cannot claim a machine identity': [
    { sub: 'machine:web-1' },
    { usernamePrefix: '' },
    /"machine:web-1" is a reserved system name/,
  ],
  'a token cannot claim a server identity': [{ sub: 'server:a' }, { usernamePrefix: '' }, /is a reserved system name/],
  'a token cannot claim a system user': [{ sub: 'system:admin' }, { usernamePrefix: '' }, /is a reserved system name/],
  'a token cannot claim a Flotilla component identity': [
    { sub: 'flotilla:controllers' },
    { usernamePrefix: '' },
    /is a reserved system name/,
  ],
  'the user name must be a string': [{ sub: 7 }, {}, /claim "sub" must be a non-empty string/],
  'the user name must not be empty': [{ sub: '' }, {}, /claim "sub" must be a non-empty string/],
  'a verified email address is accepted': [
    { email: 'a@b', email_verified: true },
    { usernameClaim: 'email' },
    ['acme:a@b', 'system:authenticated'],
  ],
  'an email address without email_verified is accepted': [
    { email: 'a@b' },
    { usernameClaim: 'email' },
    ['acme:a@b', 'system:authenticated'],
  ],
  'an address that was not verified is refused': [
    { email: 'a@b', email_verified: false },
    { usernameClaim: 'email' },
    /has not verified the address "a@b"/,
  ],
  'email_verified must be the boolean true': [
    { email: 'a@b', email_verified: 'true' },
    { usernameClaim: 'email' },
    /has not verified/,
  ],
  'a required claim is present': [
    { hd: 'acme' },
    { requiredClaims: { hd: 'acme' } },
    ['acme:anna', 'system:authenticated'],
  ],
  'a required claim is missing': [
    {},
    { requiredClaims: { hd: 'acme' } },
    /claim "hd" does not have the required value/,
  ],
  'a required claim has another value': [
    { hd: ['acme'] },
    { requiredClaims: { hd: 'acme' } },
    /claim "hd" does not have the required value/,
  ],
}

for (const [what, [claims, options, expected]] of Object.entries(NAMED))
  test(what, () => {
    const name = () => {
      const { user, groups } = identityOf({ sub: 'anna', ...claims }, { ...OPTIONS, ...options })
      return [user, ...groups]
    }
    if (expected instanceof RegExp)
      assert.throws(name, (error: Error) => error instanceof InvalidTokenError && expected.test(error.message))
    else assert.equal(name(), expected)
  })

let openId: OpenId
let clockMs = 0
const RETRIED_MS = 10_001

test.before(async () => {
  openId = await startOpenId({ anna: { groups: ['ops'] } })
})
test.after(async () => openId[Symbol.asyncDispose]())

const readers = (options = {}) => {
  const { issuerUrl, ca } = openId
  const about = { log: pino({ level: 'silent' }), nowMs: () => clockMs }
  return createIdTokens({ ...OPTIONS, issuerUrl, ca, ...options }, about)
}
const whyNot = async (read: unknown): Promise<string> => {
  const error = await Promise.resolve(read).then(
    () => undefined,
    (reason: unknown) => reason,
  )
  assert.instance(error, InvalidTokenError)
  return (error as InvalidTokenError).message
}
async function publicKey(): Promise<string> {
  const response = await new Promise<import('node:http').IncomingMessage>((resolve) =>
    get(`${openId.issuerUrl}/jwks`, { ca: openId.ca }, resolve),
  )
  const { keys } = (await json(response)) as { keys: JsonWebKey[] }
  return createPublicKey({ format: 'jwk', key: keys[0] ?? {} }).export({ type: 'spki', format: 'pem' }) as string
}

test('a token authenticates its user until it expires, with tolerance for clock skew', async () => {
  const token = await openId.login('anna', { seconds: 600 })
  const tokens = readers()
  assert.ok(tokens.isFromProvider(token))
  const { identity, expiresAtMs } = await tokens.read(token, Date.now())
  assert.equal([identity.user, identity.groups], ['acme:anna', ['ops', 'system:authenticated']])
  const { exp = 0 } = decodeJwt(token)
  assert.is(expiresAtMs, (exp + 60) * 1000)
  assert.not.instance(tokens.read(token, Date.now()), Promise, 'its signature is checked once')
  assert.match(
    await whyNot(tokens.read(token, expiresAtMs)),
    /the ID token expired at 20\S+Z; log in with your provider again$/,
  )
})

const FORGED: Readonly<Record<string, readonly [token: (good: string) => Promise<string> | string, why: RegExp]>> = {
  'for another client': [() => openId.login('anna', { clientId: 'another' }), /is for another, not for flotilla/],
  'without a signature': [(good) => new UnsecuredJWT(decodeJwt(good)).encode(), /only ID tokens signed with RS256/],
  'signed with the public key as a password': [
    async (good) =>
      new SignJWT(decodeJwt(good)).setProtectedHeader({ alg: 'HS256' }).sign(Buffer.from(await publicKey())),
    /only ID tokens signed with RS256/,
  ],
  'signed with another key under the same key ID': [
    (good) => {
      return new SignJWT(decodeJwt(good)).setProtectedHeader({ alg: 'RS256', kid: kidOf(good) }).sign(UNKNOWN_KEY)
    },
    /was not signed with a key of its provider/,
  ],
  'with claims that were changed': [
    (good) => {
      const [head, , signature] = good.split('.')
      return [
        head,
        Buffer.from(JSON.stringify({ ...decodeJwt(good), sub: 'boss' })).toString('base64url'),
        signature,
      ].join('.')
    },
    /was not signed with a key of its provider/,
  ],
}
const kidOf = (token: string): string => decodeProtectedHeader(token).kid ?? ''

for (const [what, [forge, why]] of Object.entries(FORGED))
  test(`a token ${what} is refused`, async () => {
    assert.match(await whyNot(readers().read(await forge(await openId.login('anna')), Date.now())), why)
  })

test('a new provider key is accepted, and unknown keys do not cause a flood of fetches', async () => {
  const tokens = readers()
  await tokens.read(await openId.login('anna'), Date.now())
  const before = openId.requestCount
  openId.rotate()
  const renewed = await openId.login('anna')
  const madeUp = (at: number) =>
    new SignJWT(decodeJwt(renewed)).setProtectedHeader({ alg: 'RS256', kid: `k${at}` }).sign(UNKNOWN_KEY)
  const flood = async () => {
    for (let at = 0; at < 50; at++) await whyNot(tokens.read(await madeUp(at), Date.now()))
  }
  await flood()
  assert.is(openId.requestCount, before, 'they were asked for a moment ago')
  clockMs += RETRIED_MS
  await flood()
  assert.is(openId.requestCount, before + 1)
  assert.is((await tokens.read(renewed, Date.now())).identity.user, 'acme:anna')
})

test('a provider outage is reported to its users, and cached keys stay valid', async () => {
  const [first, second] = [await openId.login('anna'), await openId.login('anna', { seconds: 1_000 })]
  const early = readers()
  await early.read(first, Date.now())
  openId.away = true
  const late = readers()
  assert.match(await whyNot(late.read(first, Date.now())), /failed to fetch the keys .*; try again later$/)
  assert.match(late.provider.failure ?? '', /openid-configuration: /)
  clockMs += 1_000_000
  assert.is((await early.read(second, Date.now())).identity.user, 'acme:anna')
  openId.away = false
  clockMs += RETRIED_MS
  assert.is((await late.read(first, Date.now())).identity.user, 'acme:anna')
  assert.is(late.provider.failure, undefined)
})

test('an issuer mismatch is reported', async () => {
  const tokens = readers({ issuerUrl: `${openId.issuerUrl}/` })
  const token = new UnsecuredJWT({ iss: `${openId.issuerUrl}/` }).encode()
  await whyNot(tokens.read(token, Date.now()))
  const signed = await new SignJWT({}).setProtectedHeader({ alg: 'RS256' }).sign(UNKNOWN_KEY)
  assert.match(
    await whyNot(tokens.read(signed, Date.now())),
    /reports the issuer "https:\S+"; --oidc-issuer-url must match it/,
  )
})

test.run()
