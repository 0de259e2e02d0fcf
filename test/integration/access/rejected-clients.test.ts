/** The audit log records the time, address, claimed identity and reason of each rejection, but never the token. */
import { generateKeyPairSync } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { connect as connectTcp } from 'node:net'
import { join } from 'node:path'
import { decodeJwt, SignJWT, UnsecuredJWT } from 'jose'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { API_AUDIENCE, createAccountTokens, type KubernetesClaim } from '../../../api-server/auth/account-tokens.ts'
import { openPki } from '../../../api-server/pki/files.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import {
  type ApiResponse,
  type Json,
  LEASES,
  MACHINES,
  MERGE,
  type RawRequestOptions,
  UNITS,
} from '../../support/api/raw-api.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('auditing of rejected clients')
const ACCOUNTS = '/api/v1/namespaces/default/serviceaccounts'
let api: TestServer
let holder: KubernetesClaim

test.before(async () => {
  api = await startTestServer()
  holder = { namespace: 'default', serviceaccount: await create('robot') }
})
test.after(async () => api[Symbol.asyncDispose]())

async function create(name: string): Promise<{ name: string; uid: string }> {
  const { body } = await api.request('POST', ACCOUNTS, { body: { metadata: { name } } })
  return { name, uid: body.metadata.uid }
}

const text = ({ dataDir } = api) => readFileSync(join(dataDir, 'audit.log'), 'utf8')
const lines = (of = api): Json[] =>
  text(of)
    .split('\n')
    .filter(Boolean)
    .map((line) => JSON.parse(line))

/** Waits for the newest matching line. */
const recorded = (matches: (line: Json) => boolean, what: string, of = api): Promise<Json> =>
  until(async () => lines(of).findLast(matches), { what: `a line of ${what}` })

const sign = (whose = holder, terms = {}) =>
  createAccountTokens(api.pki.tokenKeys).sign(whose, {
    audiences: [API_AUDIENCE],
    issuedMs: Date.now(),
    seconds: 3_600,
    ...terms,
  })

async function forged(alg: string, key: Parameters<SignJWT['sign']>[0], kid = 'theirs'): Promise<string> {
  return new SignJWT(decodeJwt(await sign())).setProtectedHeader({ alg, kid }).sign(key)
}

const TOKENS: Readonly<Record<string, readonly [token: () => Promise<string> | string, why: RegExp, claimed: object]>> =
  {
    'an expired token': [() => sign(holder, { issuedMs: 0 }), /the token expired at 1970/, { alg: 'ES256' }],
    'a token of an unknown key': [
      () => forged('ES256', generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey),
      /was not signed by this installation/,
      { kid: 'theirs' },
    ],
    'a token without a signature': [
      async () => new UnsecuredJWT(decodeJwt(await sign())).encode(),
      /only tokens signed/,
      { alg: 'none' },
    ],
    'a token signed with a password': [() => forged('HS256', Buffer.alloc(32)), /only tokens signed/, { alg: 'HS256' }],
    'a token for another audience': [
      () => sign(holder, { audiences: ['vault'] }),
      /the token is for vault/,
      { alg: 'ES256' },
    ],
    'a token of a deleted account': [
      async () => {
        const token = await sign({ ...holder, serviceaccount: await create('gone') })
        await api.request('DELETE', `${ACCOUNTS}/gone`)
        return token
      },
      /default\/gone that the token belongs to was deleted/,
      { sub: 'system:serviceaccount:default:gone' },
    ],
    'a token that was revoked': [() => 'abcdef.0123456789abcdef', /mistyped or revoked/, { token: 'abcdef' }],
    'a malformed token': [() => 'secret-password', /format is not recognized/, { token: 'of no known form' }],
  }

for (const [what, [create, why, claimed]] of Object.entries(TOKENS))
  test(what, async () => {
    const token = await create()
    // Each uses its own address, because repeated rejections from one address are logged only as a total.
    const { code } = await requestWith(token)
    assert.is(code, 401)
    const line = await recorded(({ source }) => source === addressOf(from), what)
    assert.match(line.why, why)
    assert.equal([line.code, line.verb, line.resource], [401, 'list', 'units'])
    assert.ok(Date.parse(line.time) > 0)
    for (const [name, value] of Object.entries(claimed)) assert.is(line.claimed[name], value)
    assert.not.ok(text().includes(token), 'the token itself is nowhere')
  })

let from = 1
const addressOf = (host: number) => `127.0.0.${host}`
function requestWith(token: string, options: RawRequestOptions = {}): Promise<ApiResponse> {
  from++
  const caller = api.caller(undefined)
  Object.assign(caller.agent.options, { localAddress: addressOf(from) })
  return api.request('GET', UNITS, { ...options, as: caller, headers: { authorization: `Bearer ${token}` } })
}

test('foreign and expired certificates are audited', async () => {
  const stranger = await openPki(tempDir())
  const foreign = api.caller(await stranger.issueClient({ commonName: 'admin', organizations: ['system:masters'] }))
  assert.is((await api.request('GET', UNITS, { as: foreign })).code, 401)
  const { claimed } = await recorded((each) => /CN=admin/.test(each.claimed?.certificate ?? ''), 'the stranger')
  assert.match(claimed.certificate, /O=system:masters/)
  const old = api.caller(await api.pki.issueClient({ commonName: 'old', organizations: [], days: 0 }))
  assert.is((await api.request('GET', UNITS, { as: old })).code, 401)
  assert.match(
    (await recorded((each) => /CN=old/.test(each.claimed?.certificate ?? ''), 'the old one')).why,
    /has expired/,
  )
})

test('a machine that accesses objects of another machine is audited', async () => {
  const admitted = await api.pki.issueClient({ commonName: 'machine:m1', organizations: ['flotilla:machines'] })
  await api.request('POST', MACHINES, { body: { metadata: { name: 'm1' } } })
  const status = { status: { keyHashes: [admitted.keyHash] } }
  assert.is((await api.request('PATCH', `${MACHINES}/m1/status`, { body: status, type: MERGE })).code, 200)
  const as = api.caller(admitted)
  assert.is((await api.request('PATCH', `${MACHINES}/m2/status`, { as, body: {}, type: MERGE })).code, 403)
  assert.is((await api.request('GET', `${LEASES}/m2`, { as })).code, 403)
  const write = await recorded((each) => each.verb === 'patch' && each.user === 'machine:m1', 'the write')
  assert.equal([write.name, write.code, /cannot patch/.test(write.why)], ['m2', 403, true])
  assert.is(
    (await recorded((each) => each.verb === 'get' && each.user === 'machine:m1', 'the read')).resource,
    'leases',
  )
})

test('oversized bodies, timeouts and TLS failures are audited', async () => {
  assert.is((await api.request('POST', UNITS, { body: Buffer.alloc(4 * 1024 * 1024, ' ') })).code, 413)
  assert.is((await recorded((each) => each.code === 413, 'the large body')).user, 'admin')
  // A separate server, because a stall would make these timeouts hit ordinary requests too.
  await using strict = await startTestServer({ limits: { headersMs: 1_000, requestMs: 1_000, checkEveryMs: 100 } })
  const slowBody = await strict.connect()
  slowBody.on('error', () => undefined).resume()
  slowBody.write(`POST ${UNITS} HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\n{`)
  const late = await recorded((each) => each.code === 408, 'the slow body', strict)
  assert.equal([late.user, late.verb, late.why], ['admin', 'create', 'the request did not arrive in time'])
  const slowHead = await strict.connect()
  slowHead.on('error', () => undefined).resume()
  slowHead.write('GET /version HTTP/1.1\r\nhost:')
  const unknown = await recorded((each) => each.code === 408 && each.verb === undefined, 'the slow headers', strict)
  assert.match(unknown.source, /^127\./)
  const plain = connectTcp(api.port, '127.0.0.1')
  plain.on('error', () => undefined).resume()
  plain.write('GET / HTTP/1.1\r\n\r\n')
  assert.match((await recorded((each) => /TLS handshake failed/.test(each.why ?? ''), 'no TLS')).source, /^127\./)
})

test('a flood of rejected requests from one address is aggregated into a few audit lines', async () => {
  const before = lines().length
  const caller = api.caller(undefined)
  Object.assign(caller.agent.options, { localAddress: addressOf(200) })
  const headers = { authorization: 'Bearer nothing' }
  for (let at = 0; at < 200; at++) await api.request('POST', UNITS, { as: caller, headers, body: {} })
  await api.close()
  const logged = lines()
    .slice(before)
    .filter(({ source }) => source === addressOf(200))
  const sum = logged.pop()
  assert.equal([logged.length, sum.repeated, sum.code], [10, 190, 401])
})

test.run()
