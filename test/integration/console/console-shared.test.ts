/** The shared console: users sign in with a token or through OIDC and have only their own permissions. */
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { request as httpsRequest } from 'node:https'
import { text } from 'node:stream/consumers'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type SharedConsole, startSharedConsole } from '../../../bin/console/server/shared.ts'
import { Secret, ServiceAccount } from '../../../crds/kubernetes/index.ts'
import { connect } from '../../../lib/client/client.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type OpenId, SITE, startOpenId } from '../../support/auth/openid.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('shared console')
const log = pino({ level: 'silent' })
const dataDir = tempDir()
let openId: OpenId
let server: TestServer
let plain: SharedConsole
let proxied: SharedConsole

const serve = async (origin?: string): Promise<SharedConsole> => {
  const provider = { issuerUrl: openId.issuerUrl, ca: openId.ca, clientId: SITE.clientId }
  const listen = '127.0.0.1:0'
  return await startSharedConsole({ listen, origin, server, dataDir, openId: provider, log })
}

test.before(async () => {
  openId = await startOpenId({ anna: { email: 'anna@example.com' } })
  const claims = { usernameClaim: 'sub', usernamePrefix: 'people:', groupsClaim: undefined, groupsPrefix: '' }
  const rules = { requiredClaims: {}, signingAlgs: ['RS256'] }
  const oidc = { issuerUrl: openId.issuerUrl, ca: openId.ca, clientId: SITE.clientId, ...claims, ...rules }
  server = await startTestServer({ dataDir, oidc, store: 'embedded' })
  plain = await serve()
  proxied = await serve(SITE.origin)
})
test.after(async () => {
  await proxied?.close()
  await plain?.close()
  await server?.close()
  await openId[Symbol.asyncDispose]()
})

interface RequestOptions {
  readonly method?: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: unknown
}

/** Sends a request as a browser that reaches the console at `origin`. */
async function sendRequest(
  site: SharedConsole,
  path: string,
  { method = 'GET', headers, body }: RequestOptions = {},
  origin = site.url,
) {
  const own = method === 'GET' ? {} : { origin, 'content-type': 'application/json' }
  const request = httpsRequest(`${site.url}${path}`, {
    ca: server.pki.caCertificate,
    servername: 'localhost',
    method,
    headers: { host: new URL(origin).host, ...own, ...headers },
  })
  request.end(body === undefined ? undefined : JSON.stringify(body))
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  const cookies = response.headers['set-cookie'] ?? []
  return { code: response.statusCode, headers: response.headers, cookies, body: await text(response) }
}

const cookieIn = (cookies: readonly string[]) => cookies.map((cookie) => cookie.split(';')[0]).join('; ')
const messageOf = ({ body }: { readonly body: string }): string => JSON.parse(body).message

test('a user signs in with a token, which is then used for API requests', async () => {
  const admin = connect({ kubeconfigPath: server.kubeconfigPath })
  await admin.create(ServiceAccount, { metadata: { name: 'viewer', namespace: 'default' } })
  const { metadata } = await admin.create(Secret, { metadata: { name: 'bound', namespace: 'default' } })
  const boundObjectRef = { apiVersion: 'v1', kind: 'Secret', name: 'bound', uid: metadata.uid ?? '' }
  const request = { namespace: 'default', audiences: [], expirationSeconds: 3_600, boundObjectRef }
  const { token } = await admin.createToken('viewer', request)
  await admin.close()
  assert.is((await sendRequest(plain, '/session', { method: 'POST', body: { token: 'no' } })).code, 401)
  const pasted = `users:- name: viewer  user:    token: "${token}"contexts:- context:    namespace: "shop"`
  const { cookies, body } = await sendRequest(plain, '/session', { method: 'POST', body: { token: pasted } })
  assert.equal(JSON.parse(body), { user: 'system:serviceaccount:default:viewer' })
  assert.match(cookies[0] ?? '', /^__Host-flotilla=[\w-]+; Path=\/; HttpOnly; Secure; SameSite=Strict$/)
  const headers = { cookie: cookieIn(cookies) }
  assert.is(JSON.parse((await sendRequest(plain, '/session', { headers })).body).namespace, 'shop')
  const refused = await sendRequest(plain, '/api/v1/secrets', { headers })
  assert.is(refused.code, 403)
  assert.match(messageOf(refused), 'User "system:serviceaccount:default:viewer" cannot list')
  await sendRequest(plain, '/session', { method: 'DELETE', headers })
  assert.is((await sendRequest(plain, '/api/v1/secrets', { headers })).code, 401)
})

test('an OIDC session outlives its first ID token', async () => {
  const about = async (cookie: string) =>
    JSON.parse((await sendRequest(proxied, '/session', { headers: { cookie } }, SITE.origin)).body)
  assert.equal(await about(''), { mode: 'served', user: null, server: server.url, oidc: true })
  const started = await sendRequest(proxied, '/session/oidc?to=/machines/m7', {}, SITE.origin)
  const back = await openId.visit(started.headers.location ?? '', 'anna', { seconds: 1 })
  const path = back.slice(SITE.origin.length)
  const stolen = await sendRequest(proxied, path, {}, SITE.origin)
  assert.is(stolen.code, 400)
  const ended = await sendRequest(proxied, path, { headers: { cookie: cookieIn(started.cookies) } }, SITE.origin)
  assert.equal([ended.code, ended.headers.location], [302, `${SITE.origin}/machines/m7`])
  for (const set of ended.cookies) assert.match(set, /; Path=\/;.* HttpOnly; Secure;/)
  const cookie = cookieIn(ended.cookies)
  assert.is((await about(cookie)).user, 'people:anna')
  const before = openId.granted
  assert.match(
    messageOf(await sendRequest(proxied, '/api/v1/secrets', { headers: { cookie } }, SITE.origin)),
    'people:anna',
  )
  assert.is(openId.granted, before + 1)
})

test('an OIDC login checks the state, reports provider errors and never redirects to another site', async () => {
  const started = await sendRequest(proxied, '/session/oidc?to=//other.example.org/', {}, SITE.origin)
  assert.match(started.cookies[0] ?? '', /; Max-Age=600; Path=\/; HttpOnly; Secure; SameSite=Lax$/)
  const back = new URL(await openId.visit(started.headers.location ?? '', 'anna'))
  const finish = (changes: Record<string, string>) => {
    const query = new URLSearchParams({ ...Object.fromEntries(back.searchParams), ...changes })
    return sendRequest(
      proxied,
      `${back.pathname}?${query}`,
      { headers: { cookie: cookieIn(started.cookies) } },
      SITE.origin,
    )
  }
  assert.is((await finish({ state: 'other' })).code, 400)
  assert.is((await finish({ error: 'access_denied' })).code, 403)
  assert.is((await finish({ code: 'wrong' })).code, 401)
  openId.away = true
  const unreachable = await finish({})
  openId.away = false
  assert.is(unreachable.code, 503)
  assert.is((await finish({})).headers.location, SITE.origin)
})

test('the response for an unknown host names the flag to set', async () => {
  const host = await sendRequest(plain, '/', {}, 'https://fleet.example.org')
  assert.is(host.code, 421)
  assert.match(messageOf(host), 'start the server with --console-origin https://fleet.example.org')
  const origin = await sendRequest(plain, '/session', { method: 'POST', headers: { origin: SITE.origin }, body: {} })
  assert.is(origin.code, 403)
  assert.match(messageOf(origin), `--console-origin ${SITE.origin}`)
  assert.match(messageOf(await sendRequest(proxied, '/')), 'must forward the header "Host: fleet.example.com"')
})

test.run()
