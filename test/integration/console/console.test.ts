/**
 * Tests the console server with the requests that its page sends, against a real API server that is stopped and
 * restarted.
 */
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { request as httpRequest, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { WebSocket } from 'ws'
import { type Console, startConsole } from '../../../bin/console/server/loopback.ts'
import { createFileSource } from '../../../bin/console/server/upstream.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { flotilla, startProduct } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('console')
const dataDir = tempDir()
const page = tempDir()
const MAPS = '/api/v1/namespaces/default/configmaps'
const SCRIPT = 'console.log("a fleet")\n'.repeat(200)
let server: TestServer
let running: Console
let token: string

const startServer = () => startTestServer({ dataDir, store: 'embedded' })

test.before(async () => {
  mkdirSync(join(page, 'assets'))
  writeFileSync(join(page, 'index.html'), '<!doctype html><title>Fleet</title>')
  writeFileSync(join(page, 'terminal.html'), '<!doctype html><title>Terminal</title>')
  writeFileSync(join(page, 'assets/main-1a2b.js'), SCRIPT)
  server = await startServer()
  const paths = [server.kubeconfigPath] as const
  const source = createFileSource(paths)
  running = await startConsole({ source, port: 0, page })
})
test.after(async () => {
  await running?.close()
  await server?.close()
})

interface RequestOptions {
  readonly method?: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: unknown
}
interface TestResponse extends Pick<IncomingMessage, 'headers'> {
  readonly code: number | undefined
  readonly body: string
}

/** Sends a request as the page would. `Host` and `Origin` default to the console's. */
async function sendRequest(
  path: string,
  { method = 'GET', headers, body }: RequestOptions = {},
): Promise<TestResponse> {
  const own = method === 'GET' ? {} : { origin: running.url, 'content-type': 'application/json' }
  const request = httpRequest(`${running.url}${path}`, { method, headers: { ...own, ...headers } })
  request.end(body === undefined ? undefined : JSON.stringify(body))
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  return { code: response.statusCode, headers: response.headers, body: await text(response) }
}

const signedIn = () => ({ authorization: `Bearer ${token}` })
const create = (name: string) =>
  sendRequest(MAPS, { method: 'POST', headers: signedIn(), body: { metadata: { name }, data: { text: 'é' } } })

test('every view URL serves the page, and assets are compressed and cached as immutable', async () => {
  for (const path of ['/', '/machines/m7', '/units/web@.service?state=failed']) {
    const { code, headers, body } = await sendRequest(path)
    assert.is(code, 200)
    assert.match(body, 'Fleet')
    assert.match(String(headers['content-security-policy']), "require-trusted-types-for 'script'; trusted-types 'none'")
    assert.is(headers['cache-control'], 'no-store')
  }
  const terminal = await sendRequest('/terminal.html')
  assert.match(String(terminal.headers['content-security-policy']), "style-src 'self' 'unsafe-inline';")
  const script = await sendRequest('/assets/main-1a2b.js', { headers: { 'accept-encoding': 'gzip, br' } })
  assert.is(script.headers['content-encoding'], 'br')
  assert.match(String(script.headers['cache-control']), 'immutable')
  assert.is((await sendRequest('/assets/main-1a2b.js')).body, SCRIPT)
  assert.is((await sendRequest('/assets/..%2findex.html')).code, 404)
})

test('a sign-in link works once, and its token has the permissions of the kubeconfig until sign-out', async () => {
  const secret = running.createLink().split('#k=')[1]
  assert.is(JSON.parse((await sendRequest('/session')).body).user, null)
  assert.is((await sendRequest('/api/v1/namespaces')).code, 401)
  const first = await sendRequest('/session', { method: 'POST', body: { secret } })
  assert.is(first.code, 200)
  assert.is((await sendRequest('/session', { method: 'POST', body: { secret } })).code, 401)
  token = JSON.parse(first.body).token
  const about = JSON.parse((await sendRequest('/session', { headers: signedIn() })).body)
  assert.equal(about, { mode: 'loopback', user: 'admin', server: server.url, oidc: false })
})

test('API requests are proxied, including warnings and errors', async () => {
  assert.is((await create('first')).code, 201)
  const again = await create('first')
  assert.is(again.code, 409)
  assert.is(JSON.parse(again.body).reason, 'AlreadyExists')
  const found = await sendRequest(`${MAPS}/first`, { headers: signedIn() })
  assert.is(JSON.parse(found.body).data.text, 'é')
  assert.match(String(found.headers['content-security-policy']), 'sandbox')
  const patch = { method: 'PATCH', headers: { ...signedIn(), 'content-type': 'application/merge-patch+json' } }
  const strict = await sendRequest(`${MAPS}/first?fieldValidation=Warn`, { ...patch, body: { surprise: 1 } })
  assert.match(String(strict.headers.warning), 'surprise')
})

const bearer = () => `base64url.bearer.authorization.k8s.io.${Buffer.from(token).toString('base64url')}`

test('WebSocket connections to the API are proxied', async () => {
  const url = `${running.url.replace('http', 'ws')}${MAPS}`
  const socket = new WebSocket(`${url}?watch=1`, ['spoken', bearer()], { origin: running.url })
  const [first] = (await once(socket, 'message')) as [Buffer]
  assert.is(JSON.parse(String(first)).type, 'ADDED')
  assert.is(socket.protocol, 'spoken')
  socket.terminate()
  const refused = new WebSocket(`${url}/none/exec`, ['spoken', bearer()], { origin: running.url })
  const [, response] = (await once(refused, 'unexpected-response')) as [unknown, IncomingMessage]
  assert.is(JSON.parse(await text(response)).reason, 'NotFound')
})

/** Opens the watch socket. `frames` collects the JSON values of each received frame. */
async function openWatches() {
  const socket = new WebSocket(`${running.url.replace('http', 'ws')}/watches`, ['watches.flotilla.dev', bearer()], {
    origin: running.url,
  })
  const frames: Frame[][] = []
  socket.on('message', (data) =>
    frames.push(
      String(data)
        .trimEnd()
        .split('\n')
        .map((line) => JSON.parse(line)),
    ),
  )
  await once(socket, 'open')
  assert.is(socket.protocol, 'watches.flotilla.dev')
  const send = (wish: object) => socket.send(JSON.stringify(wish))
  const frame = (what: string, isIt: (frame: Frame[]) => boolean) => until(() => frames.find(isIt), { what })
  return { socket, frames, say: send, frame }
}

interface Frame {
  readonly id?: number
  readonly begun?: true
  readonly end?: { readonly code: number; readonly message: string }
  readonly type?: string
  readonly object?: { readonly kind: string; readonly metadata: { readonly name: string } }
}

const versionNow = async () =>
  JSON.parse((await sendRequest(MAPS, { headers: signedIn() })).body).metadata.resourceVersion

test('one socket multiplexes watches that start and stop independently', async () => {
  const { socket, frames, say, frame } = await openWatches()
  const from = await versionNow()
  const accept = 'application/json;as=Table;v=v1;g=meta.k8s.io'
  say({ id: 1, path: `${MAPS}?watch=1&resourceVersion=${from}` })
  say({ id: 2, path: `${MAPS}?watch=1&resourceVersion=${from}`, accept })
  say({ id: 3, path: MAPS })
  say({ id: 4, path: `/api/v1/nothings?watch=1` })
  for (const id of [1, 2]) await frame(`the head of ${id}`, ([one]) => one?.id === id && one.begun === true)
  assert.match((await frame('a refusal', ([one]) => one?.id === 3))[0]?.end?.message ?? '', 'only watches')
  assert.is((await frame('a refusal', ([one]) => one?.id === 4))[0]?.end?.code, 404)
  await create('second')
  const whole = await frame('an event', ([one, event]) => one?.id === 1 && event !== undefined)
  assert.is(whole[1]?.object?.metadata.name, 'second')
  const table = await frame('a row', ([one, event]) => one?.id === 2 && event !== undefined)
  assert.is(table[1]?.object?.kind, 'Table')
  say({ id: 2 })
  await create('third')
  await frame('another event', ([one, event]) => one?.id === 1 && event?.object?.metadata.name === 'third')
  assert.is(frames.filter(([one, event]) => one?.id === 2 && event).length, 1)
  socket.terminate()
})

test('the console reports an unreachable API server and reconnects at its new address', async () => {
  const { socket, say, frame } = await openWatches()
  const old = await versionNow()
  await create('fourth')
  say({ id: 1, path: `${MAPS}?watch=1` })
  await frame('the head', ([one]) => one?.begun === true)
  const { store } = server.registry
  await store.compact(store.revision)
  await server.close()
  await frame('its end', ([one]) => one?.end !== undefined)
  const away = await sendRequest(MAPS, { headers: signedIn() })
  assert.is(away.code, 503)
  assert.match(JSON.parse(away.body).message, /does not answer/)
  assert.is(JSON.parse((await sendRequest('/session', { headers: signedIn() })).body).user, 'admin')
  server = await startServer()
  assert.is((await sendRequest(`${MAPS}/first`, { headers: signedIn() })).code, 200)
  say({ id: 2, path: `${MAPS}?watch=1` })
  await frame('the next head', ([one]) => one?.id === 2 && one.begun === true)
  say({ id: 3, path: `${MAPS}?watch=1&resourceVersion=${old}` })
  assert.is((await frame('an end', ([one]) => one?.id === 3 && one.end !== undefined))[0]?.end?.code, 410)
  await sendRequest('/session', { method: 'DELETE', headers: signedIn() })
  await once(socket, 'close')
  assert.is((await sendRequest(MAPS, { headers: signedIn() })).code, 401)
})

test('unknown hosts and cross-origin requests are rejected with advice', async () => {
  const host = await sendRequest('/', { headers: { host: 'fleet.example.com:8420' } })
  assert.is(host.code, 421)
  assert.match(JSON.parse(host.body).message, `does not serve the host "fleet.example.com:8420". Open ${running.url}.`)
  const other = { origin: 'http://fleet.example.com' }
  assert.is((await sendRequest('/session', { method: 'POST', headers: other, body: {} })).code, 403)
  assert.is((await sendRequest('/session', { headers: other })).code, 403)
  for (const origin of ['http://fleet.example.com', undefined]) {
    const socket = new WebSocket(`${running.url.replace('http', 'ws')}/watches`, ['watches.flotilla.dev'], { origin })
    const [, response] = (await once(socket, 'unexpected-response')) as [unknown, IncomingMessage]
    assert.is(response.statusCode, 403)
    response.destroy()
  }
})

test('malformed and unsupported requests get an error with the security headers', async () => {
  const post = (body: unknown) => sendRequest('/session', { method: 'POST', body })
  const responses = [
    await sendRequest('/%zz'),
    await post(undefined),
    await post({ secret: 'x'.repeat(70_000) }),
    await sendRequest('/machines', { method: 'POST' }),
  ]
  assert.equal(
    responses.map(({ code }) => code),
    [400, 400, 413, 405],
  )
  for (const { headers } of responses) assert.is(headers['x-frame-options'], 'DENY')
})

test('up serves a console, and flotilla console prints more links to it', async () => {
  await using up = await startProduct(['up', '--machines', '0'])
  const [, origin = ''] = await up.process.waitForLine(/^console: (http:\S+)\/#k=/, { timeoutMs: 10_000 })
  const { code, stdout } = await flotilla(['console'], up)
  assert.is(code, 0)
  const [, url, secret] = /^console: (\S+)\/#k=(\S+)$/m.exec(stdout) ?? []
  assert.is(url, origin)
  const headers = { origin, 'content-type': 'application/json' }
  const signIn = () => fetch(`${origin}/session`, { method: 'POST', headers, body: JSON.stringify({ secret }) })
  assert.equal([(await signIn()).status, (await signIn()).status], [200, 401])
})

test.run()
