/** ServiceAccount token authentication and rejection reasons. */
import { createPublicKey, generateKeyPairSync, type KeyObject } from 'node:crypto'
import { decodeJwt, SignJWT, UnsecuredJWT } from 'jose'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  API_AUDIENCE,
  authenticateServiceAccount,
  type BoundObjectState,
  createAccountTokens,
  type KubernetesClaim,
} from '../../../../api-server/auth/account-tokens.ts'
import { InvalidTokenError } from '../../../../api-server/auth/bearer.ts'
import { tokenKeyOf } from '../../../../api-server/auth/token-key.ts'
import { generatePrivateKey } from '../../../../lib/pki/certificates.ts'

const test = suite('ServiceAccount tokens')

const NOW_MS = Date.parse('2026-05-01T12:00:00Z')
const HOUR_MS = 3_600_000
const HOLDER: KubernetesClaim = { namespace: 'team', serviceaccount: { name: 'robot', uid: 'u1' } }
const TERMS = { audiences: [API_AUDIENCE], issuedMs: NOW_MS, seconds: 3_600 }

const authority = await generatePrivateKey()
const key = tokenKeyOf(authority)
const keys = [key]
const tokens = createAccountTokens(() => keys)

type Objects = Readonly<Record<string, BoundObjectState>>
const ROBOT: Objects = { 'ServiceAccount team/robot': { uid: 'u1', deletedMs: undefined } }

async function identify(token: string, objects = ROBOT, nowMs = NOW_MS, audiences?: readonly string[]) {
  const claims = await tokens.read(token, nowMs)
  return authenticateServiceAccount(
    claims,
    (kind, namespace, name) => objects[`${kind} ${namespace}/${name}`],
    nowMs,
    audiences,
  )
}

/** A token with the right claims, signed in some other way. */
async function signed(alg: string, by: KeyObject | Uint8Array): Promise<string> {
  return new SignJWT(decodeJwt(await tokens.sign(HOLDER, TERMS))).setProtectedHeader({ alg }).sign(by)
}

test('a token has the Kubernetes claims and authenticates as its ServiceAccount', async () => {
  const token = await tokens.sign(HOLDER, TERMS)
  const { jti, ...claims } = decodeJwt(token)
  const iat = NOW_MS / 1000
  assert.equal(claims, {
    aud: [API_AUDIENCE],
    exp: iat + 3_600,
    iat,
    iss: API_AUDIENCE,
    'kubernetes.io': HOLDER,
    nbf: iat,
    sub: 'system:serviceaccount:team:robot',
  })
  const { identity, audiences } = await identify(token)
  assert.equal(audiences, [API_AUDIENCE])
  assert.equal(identity, {
    user: 'system:serviceaccount:team:robot',
    groups: ['system:serviceaccounts', 'system:serviceaccounts:team', 'system:authenticated'],
    uid: 'u1',
    extra: { 'authentication.kubernetes.io/credential-id': [`JTI=${jti}`] },
  })
})

test('the signing key is determined by the CA', async () => {
  const jwk = (pem: string) => tokenKeyOf(pem).export({ format: 'jwk' })
  assert.equal(jwk(authority), jwk(authority))
  assert.is.not(jwk(authority).d, jwk(await generatePrivateKey()).d)
  const other = createAccountTokens(() => [tokenKeyOf(authority)])
  assert.is((await other.read(await tokens.sign(HOLDER, TERMS), NOW_MS)).exp, NOW_MS / 1000 + 3_600)
})

test('tokens are valid while their CA is trusted', async () => {
  const next = tokenKeyOf(await generatePrivateKey())
  let now: readonly KeyObject[] = [key]
  const server = createAccountTokens(() => now)
  const before = await server.sign(HOLDER, TERMS)
  now = [next, key]
  const after = await server.sign(HOLDER, TERMS)
  for (const token of [before, after]) assert.equal((await server.read(token, NOW_MS))['kubernetes.io'], HOLDER)
  now = [next]
  assert.equal((await server.read(after, NOW_MS))['kubernetes.io'], HOLDER)
  const failure = await Promise.resolve(server.read(before, NOW_MS)).catch((error: Error) => error.message)
  assert.match(String(failure), /not signed by this installation/)
})

const bound = { ...HOLDER, secret: { name: 'door', uid: 's1' } }
const publicPem = Buffer.from(createPublicKey(key).export({ type: 'spki', format: 'pem' }))
const sign = (holder = HOLDER, terms = {}) => tokens.sign(holder, { ...TERMS, ...terms })
const claimsOf = async () => decodeJwt(await sign())

const REFUSED: Readonly<Record<string, readonly [token: () => Promise<string>, why: RegExp, objects?: Objects]>> = {
  'without a signature': [async () => new UnsecuredJWT(await claimsOf()).encode(), /only tokens signed with ES256/],
  'signed with the public key as a password': [() => signed('HS256', publicPem), /only tokens signed with ES256/],
  'signed with another key': [
    async () => signed('ES256', tokenKeyOf(await generatePrivateKey())),
    /not signed by this install/,
  ],
  'signed with another kind of key': [
    () => signed('RS256', generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey),
    /only tokens signed with ES256/,
  ],
  'with claims that were changed': [
    async () => {
      const [head, , signature] = (await sign()).split('.')
      const claims = { ...(await claimsOf()), sub: 'system:serviceaccount:team:boss' }
      return [head, Buffer.from(JSON.stringify(claims)).toString('base64url'), signature].join('.')
    },
    /not signed by this installation/,
  ],
  'of nonsense': [async () => 'a.b.c', /not signed by this installation/],
  'that ended': [
    () => sign(HOLDER, { issuedMs: NOW_MS - 2 * HOUR_MS }),
    /expired at 2026-05-01T11:00:00.000Z; create an/,
  ],
  'that is not valid yet': [() => sign(HOLDER, { issuedMs: NOW_MS + HOUR_MS }), /not valid before 2026-05-01T13:00:00/],
  'for another audience': [() => sign(HOLDER, { audiences: ['vault'] }), /the token is for vault, not for https:/],
  'of an account that was deleted': [sign, /ServiceAccount team\/robot that the token belongs to was deleted/, {}],
  'of an account that was recreated': [
    sign,
    /ServiceAccount team\/robot that/,
    { 'ServiceAccount team/robot': { uid: 'u2', deletedMs: undefined } },
  ],
  'of a terminating account': [
    sign,
    /ServiceAccount team\/robot that/,
    { 'ServiceAccount team/robot': { uid: 'u1', deletedMs: NOW_MS - HOUR_MS } },
  ],
  'bound to a Secret that was deleted': [() => sign(bound), /the Secret team\/door that the token belongs to was del/],
}

for (const [what, [token, why, objects]] of Object.entries(REFUSED))
  test(`a token ${what} is rejected with a one-line message`, async () => {
    const error = await identify(await token(), objects).then(
      () => undefined,
      (reason: unknown) => reason,
    )
    assert.instance(error, InvalidTokenError)
    assert.match((error as InvalidTokenError).message, why)
    assert.match((error as InvalidTokenError).message, /^Unauthorized: [^\n]+$/)
  })

test('a cached token is still rejected after it expires', async () => {
  const token = await sign()
  assert.instance(tokens.read(token, NOW_MS), Promise)
  await tokens.read(token, NOW_MS)
  assert.not.instance(tokens.read(token, NOW_MS), Promise)
  const late = await identify(token, ROBOT, NOW_MS + 2 * HOUR_MS).catch((error: Error) => error.message)
  assert.match(String(late), /the token expired at/)
})

test('requested audiences are checked against the token', async () => {
  const token = await sign(HOLDER, { audiences: ['vault', 'bank'] })
  assert.equal((await identify(token, ROBOT, NOW_MS, ['vault', 'post'])).audiences, ['vault'])
})

test('a token bound to a Secret or Pod is valid while that object exists', async () => {
  const secret = { 'Secret team/door': { uid: 's1', deletedMs: undefined } }
  assert.is((await identify(await sign(bound), { ...ROBOT, ...secret })).identity.uid, 'u1')
  const pod = { 'Pod team/web': { uid: 'p1', deletedMs: NOW_MS + HOUR_MS } }
  const ofPod = await sign({ ...HOLDER, pod: { name: 'web', uid: 'p1' } })
  const { identity } = await identify(ofPod, { ...ROBOT, ...pod })
  assert.equal(identity.extra?.['authentication.kubernetes.io/pod-name'], ['web'])
})

test.run()
