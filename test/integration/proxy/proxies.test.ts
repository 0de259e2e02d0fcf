/** The proxy subresources of Services and nodes, through a real agent. Those of pods are in test/faults/monitoring. */
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type RequestListener } from 'node:http'
import { createServer as createTlsServer, type RequestOptions, request } from 'node:https'
import { buffer, json, text } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { WebSocket, WebSocketServer } from 'ws'
import { Machine } from '../../../crds/index.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { until } from '../../support/until.ts'
import { exposeUnit, listenOnLoopback } from './support.ts'

const test = suite('proxies to Services and nodes')
const SERVICES = '/api/v1/namespaces/default/services'
const WEB = `${SERVICES}/web/proxy`
const PAGE = '<a href="/next">/text</a><img src=//other/x><form action="near">'
let fleet: ControlPlane
let admin: RequestOptions
let openStreams = 0

const backend: RequestListener = (incoming, response) => {
  const { method, url, headers } = incoming
  const html = { 'content-type': 'text/html' }
  if (url === '/page') response.writeHead(200, html).end(PAGE)
  else if (url === '/packed') response.writeHead(200, { ...html, 'content-encoding': 'gzip' }).end(gzipSync(PAGE))
  else if (url === '/large') response.writeHead(200, html).end(PAGE.repeat(50_000))
  else if (url === '/moved') response.writeHead(302, { location: '/page' }).end()
  else if (url === '/broken') response.destroy()
  else if (url === '/stream') {
    openStreams += 1
    response.once('close', () => openStreams--).write('first')
  } else void buffer(incoming).then((body) => response.end(JSON.stringify({ method, url, headers, hash: hash(body) })))
}
const hash = (bytes: Buffer) => createHash('sha256').update(bytes).digest('hex')
const plain = createServer(backend)
const secure = createTlsServer(backend)
new WebSocketServer({ server: plain, path: '/socket' }).on('connection', (socket) =>
  socket.on('message', (data) => socket.send(`echo ${data}`)),
)

test.before(async () => {
  fleet = await startControlPlane({ controllers: false })
  const { certificate: cert, key } = await fleet.pki.adminCredentials()
  admin = { cert, key, ca: fleet.pki.caCertificate, agent: false }
  const serving = await fleet.pki.issueClient({ commonName: 'other', dnsNames: ['other'] })
  secure.setSecureContext({ cert: serving.certificate, key: serving.key })
  await fleet.startMachine('m1')
  await exposeUnit(fleet.admin, 'web', await listenOnLoopback(plain))
  await exposeUnit(fleet.admin, 'secure', await listenOnLoopback(secure))
})
test.after(async () => {
  await fleet[Symbol.asyncDispose]()
  for (const server of [plain, secure]) server.close().closeAllConnections()
})

async function send(path: string, options: RequestOptions = {}, body?: Buffer): Promise<IncomingMessage> {
  const [incoming] = await once(request(fleet.url, { ...admin, path, ...options }).end(body), 'response')
  return incoming
}

const codeOf = async (path: string, options?: RequestOptions) => (await send(path, options)).resume().statusCode

interface Echo {
  readonly method: string
  readonly url: string
  readonly headers: Readonly<Record<string, string>>
  readonly hash: string
}
const echoOf = async (...call: Parameters<typeof send>) => (await json(await send(...call))) as Echo

test('the method, path, query and a body above the API limit arrive unchanged', async () => {
  const body = randomBytes(5_000_000)
  for (const method of ['POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS']) {
    const sent = method === 'POST' ? body : body.subarray(0, 10)
    const headers = { 'transfer-encoding': 'chunked', 'content-type': 'anything' }
    const echo = await echoOf(`${WEB}/a%2Fb//c/?x=%20&x`, { method, headers }, sent)
    assert.equal([echo.method, echo.url, echo.hash], [method, '/a%2Fb//c/?x=%20&x', hash(sent)])
  }
})

test('a port is selected by name or number, and https by its scheme', async () => {
  for (const name of ['web:main', 'web:443', 'http:web:', 'https:secure:main'])
    assert.is((await echoOf(`${SERVICES}/${name}/proxy/`)).url, '/', name)
  const codes = { 'web:80': 503, 'ftp:web:main': 400, 'a:b:c:d': 400, absent: 404, 'https:web:main': 503 }
  for (const [name, code] of Object.entries(codes)) assert.is(await codeOf(`${SERVICES}/${name}/proxy/`), code, name)
})

test('credentials and identity headers are withheld from the backend', async () => {
  const identity = { 'impersonate-user': 'ann', 'impersonate-group': 'system:masters', 'x-remote-user': 'root' }
  const { headers } = await echoOf(`${WEB}/`, { headers: { ...identity, authorization: 'Bearer x', 'x-own': 'kept' } })
  const received = Object.keys(headers).filter((name) => !name.startsWith('x-forwarded-'))
  assert.equal(received.sort(), ['connection', 'host', 'x-own'])
})

test('the proxy requires its own permission, and no other spelling reaches the Service object', async () => {
  assert.is(await codeOf(`${WEB}/`, { headers: { 'impersonate-user': 'ann' } }), 403)
  assert.is(await codeOf(`${WEB}/`, { cert: undefined, key: undefined }), 401)
  for (const path of [`${SERVICES}/web/%70roxy`, '/apis//v1/namespaces/default/services/web/proxy'])
    assert.is(await codeOf(path), 404, path)
})

test('links and redirects stay inside the proxy', async () => {
  const rewritten = PAGE.replace('/next', `${WEB}/next`)
  for (const path of ['page', 'packed']) assert.is(await text(await send(`${WEB}/${path}`)), rewritten)
  assert.ok((await text(await send(`${WEB}/large`))) === PAGE.repeat(50_000))
  assert.is((await send(`${WEB}/moved`)).resume().headers.location, `${WEB}/page`)
  assert.is((await send(`${WEB}?a=1`)).resume().headers.location, `${WEB}/?a=1`)
})

test('a response is streamed, and a client that leaves closes the backend connection', async () => {
  const incoming = await send(`${WEB}/stream`)
  assert.is(String(await once(incoming, 'data')), 'first')
  incoming.destroy()
  await until(() => openStreams === 0, { what: 'the backend connection to close' })
  assert.is(await codeOf(`${WEB}/broken`), 503)
})

test('a WebSocket is relayed, and a refused upgrade returns the response of the backend', async () => {
  const open = (path: string) => new WebSocket(`${fleet.url.replace('https', 'wss')}${WEB}${path}`, admin as object)
  const socket = open('/socket')
  await once(socket, 'open')
  socket.send('hello')
  assert.is(String((await once(socket, 'message'))[0]), 'echo hello')
  socket.close()
  assert.match(String(await once(open('/elsewhere'), 'error')), 'Unexpected server response: 400')
})

test("a node's proxy reaches only the read-only endpoints of its agent", async () => {
  const port = (await fleet.admin.get(Machine, 'm1')).status?.agent?.port
  for (const name of ['m1', `m1:${port}`])
    assert.is(await text(await send(`/api/v1/nodes/${name}/proxy/healthz`)), 'ok')
  const codes = { 'm1:22/proxy/healthz': 400, 'm1/proxy/healthz/../log': 404, 'm1/proxy/tunnel': 404, 'm2/proxy/': 404 }
  for (const [path, code] of Object.entries(codes)) assert.is(await codeOf(`/api/v1/nodes/${path}`), code, path)
})

test.run()
