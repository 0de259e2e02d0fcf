/** Every plaintext listener rejects writes from web pages, without affecting other clients. */
import { request } from 'node:http'
import { request as requestOverTls } from 'node:https'
import { text } from 'node:stream/consumers'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createServerList } from '../../../lib/client/server-list.ts'
import { type Forward, forwardEtcdV2 } from '../../../node-agent/etcd-v2-forward/forward.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { RawConnection } from '../../support/etcd-v2/raw-client.ts'

const test = suite('listeners without TLS')
const FORM = { 'Content-Type': 'application/x-www-form-urlencoded' }
const allowedHosts = ['etcd.example.com']
let server: TestServer
let forward: Forward
let admin: { cert: string; key: string; ca: string }

test.before(async () => {
  const any = '127.0.0.1:0'
  const listen = { listen: any, legacyListen: any, fleetListen: any, allowedHosts }
  server = await startTestServer(listen)
  const { certificate: cert, key } = await server.pki.adminCredentials()
  admin = { cert, key, ca: server.pki.caCertificate }
  const servers = createServerList([
    { host: '127.0.0.1', port: Number(new URL(server.url).port), serverName: 'flotilla' },
  ])
  forward = await forwardEtcdV2({ host: '127.0.0.1', port: 0, servers, tls: admin, allowedHosts })
})
test.after(async () => {
  await forward.close()
  await server.close()
})

interface Sent {
  readonly method: string
  readonly path: string
  readonly body: string
}

const key = (path: string): Sent => ({ method: 'POST', path: `/v2/keys/${path}`, body: 'value=1' })
const UNIT: Sent = {
  method: 'PUT',
  path: '/fleet/v1/units/x.service',
  body: JSON.stringify({
    desiredState: 'launched',
    options: [{ section: 'Service', name: 'ExecStart', value: '/bin/true' }],
  }),
}
const LISTENERS: readonly (readonly [name: string, url: () => string, write: Sent, done: number])[] = [
  ['etcd v2', () => server.etcdV2Url ?? '', key('a'), 201],
  ["a machine's etcd v2", () => `http://127.0.0.1:${forward.port}`, key('b'), 201],
  ['fleet', () => server.fleetV1Url ?? '', UNIT, 201],
]

interface PlainResponse {
  readonly status: number | undefined
  readonly body: string
}

function send(
  url: string,
  { method, path, body }: Sent,
  headers: Readonly<Record<string, string>>,
): Promise<PlainResponse> {
  const { hostname, port, protocol } = new URL(url)
  const type = path.startsWith('/fleet') ? { 'Content-Type': 'application/json' } : FORM
  const open = protocol === 'https:' ? requestOverTls : request
  return new Promise((resolve, reject) => {
    const where = { host: hostname, port, ...admin, servername: 'flotilla' }
    const outgoing = open({ ...where, method, path, headers: { ...type, ...headers } })
    outgoing.on('error', reject)
    outgoing.on('response', (response) => {
      text(response).then((text) => resolve({ status: response.statusCode, body: text }), reject)
    })
    outgoing.end(body)
  })
}

const PAGES: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  'a DNS-rebound host name': { Host: 'evil.example:4001' },
  'a DNS-rebound host name with a matching origin': { Host: 'evil.example', Origin: 'http://evil.example' },
  'a cross-site form': { Origin: 'http://evil.example' },
  'a page that hides its origin': { Origin: 'null' },
}

for (const [name, url, write, done] of LISTENERS) {
  test(`${name}: writes from a web page are rejected in the API's error format and change nothing`, async () => {
    for (const [what, headers] of Object.entries(PAGES)) {
      const { status, body } = await send(url(), write, headers)
      assert.is(status, 403, what)
      const text = JSON.parse(body) as { cause?: string; error?: { message: string } }
      assert.match(text.cause ?? text.error?.message ?? '', '--allowed-hosts', what)
    }
    const read = await send(url(), { method: 'GET', path: write.path, body: '' }, {})
    assert.is(read.status, 404)
  })

  test(`${name}: clients other than browsers can write with any Host header`, async () => {
    const { port } = new URL(url())
    const hosts = [`127.0.0.1:${port}`, `[::1]:${port}`, `localhost:${port}`, 'etcd:4001', 'etcd.example.com:4001']
    const first = await send(url(), write, { Host: hosts[0] ?? '' })
    assert.is(first.status, done, first.body)
    for (const host of hosts.slice(1))
      assert.ok([201, 204].includes((await send(url(), write, { Host: host })).status ?? 0))
  })

  test(`${name}: HTTP/1.0 without a Host is answered`, async () => {
    const connection = await RawConnection.open(url())
    connection.write(Buffer.from(`GET ${write.path} HTTP/1.0\r\n\r\n`))
    assert.is((await connection.head()).status, 200)
    connection.close()
  })
}

test('a cross-site form cannot write a key on the TLS port with a client certificate', async () => {
  assert.is((await send(server.url, key('c'), { Origin: 'https://evil.example' })).status, 403)
  assert.is((await send(server.url, key('c'), {})).status, 201)
})

test.run()
