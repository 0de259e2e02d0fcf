// deadline: 90 s
/** The Ingresses of popular applications, unchanged, through a real HAProxy. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { connect as connectHttp2, createServer as createHttp2Server } from 'node:http2'
import { createServer as createHttpsServer } from 'node:https'
import { resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import * as assert from 'uvu/assert'
import { WebSocket, WebSocketServer } from 'ws'
import { EndpointSlice, Service } from '../../../crds/kubernetes/index.ts'
import { IngressClass } from '../../../crds/kubernetes/network.ts'
import { IS_DEFAULT } from '../../../lib/domain/ingress/class.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { driveStage, outcome } from '../../support/ingress/drive.ts'
import { echo, listen, received, selfSigned } from '../../support/ingress/echo.ts'
import { send } from '../../support/ingress/objects.ts'
import { ADDRESS, STAGE_REQUIREMENTS, type Stage, startStage } from '../../support/ingress/stage.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('the Ingresses of applications', { needs: STAGE_REQUIREMENTS })
const MANIFEST = resolve(import.meta.dirname, '../../fixtures/ingress/applications.yaml')
const [A, B] = ['10.77.0.11', '10.77.0.12']
let stage: Stage
const { createSecret, eventually, routes } = driveStage(() => stage)
const flotilla = (line: string, stdin = '') => runCommand(line.split(' '), { kubeconfig: stage.kubeconfig, stdin })
const apply = () => flotilla('apply -f -', readFileSync(MANIFEST, 'utf8'))
let beforeClass: string
let afterClass: string

/** Each port is its name, its number in the Service, and the backend's port. */
async function expose(name: string, addresses: string[], ...ports: [string, number, number][]): Promise<void> {
  const inDefault = { namespace: 'default' }
  await stage.admin.create(
    Service,
    { metadata: { name }, spec: { ports: ports.map(([name, port]) => ({ name, port })) } },
    inDefault,
  )
  const metadata = { name, labels: { 'kubernetes.io/service-name': name } }
  const endpoints = addresses.map((address) => ({ addresses: [address] }))
  await stage.admin.create(
    EndpointSlice,
    { metadata, addressType: 'IPv4', ports: ports.map(([name, , port]) => ({ name, port })), endpoints },
    inDefault,
  )
}

test.before(async () => {
  stage = await startStage()
  const certificate = await selfSigned('application')
  const server = createServer(echo)
  new WebSocketServer({ server }).on('connection', (socket, { url }) => socket.send(String(url)))
  const http = await listen(server)
  const https = await listen(createHttpsServer({ cert: certificate['tls.crt'], key: certificate['tls.key'] }, echo))
  const grpc = await listen(
    createHttp2Server(({ url }, response) => {
      response.addTrailers({ 'grpc-status': '0' })
      response.end(url)
    }),
  )
  const ports = {
    'harbor-core': 80,
    'immich-server': 2283,
    jellyfin: 8096,
    'home-assistant': 8080,
    'gitea-http': 3000,
    grafana: 80,
    vaultwarden: 80,
  }
  for (const [name, port] of Object.entries(ports)) await expose(name, [A], ['http', port, http])
  await expose('harbor-portal', [B], ['http', 80, http])
  await expose('keycloak', [A, B], ['https', 8443, https])
  await expose('argocd-server', [A], ['http', 80, http], ['https', 443, grpc])
  for (const name of ['harbor', 'jellyfin', 'keycloak', 'gitea', 'gitea-subpath', 'argocd-http', 'argocd-grpc'])
    await createSecret(`${name}-tls`, certificate)
  await until(() => stage.admin.get(IngressClass, 'flotilla'), { what: 'the class' })
  beforeClass = (await apply()).stderr
  await flotilla('delete -f -', readFileSync(MANIFEST, 'utf8'))
  const added = await flotilla('ingress add-class nginx')
  assert.is(added.code, 0, added.stderr)
  afterClass = (await apply()).stderr
  await eventually(async () => (await send(ADDRESS, 'https://git.example/')).subject, 'application')
  // The Ingresses are created concurrently, so they may be loaded in any order. The other tests wait for their routes.
  const hosts = ['immich', 'jellyfin', 'keycloak', 'home', 'grpc.argocd']
  const isRouted = async (host: string) => (await send(ADDRESS, `https://${host}.example/`)).status === 200
  for (const host of hosts) await eventually(() => isRouted(host), true)
})
test.after(async () => await stage?.[Symbol.asyncDispose]())

async function firstMessage(scheme: string, host: string, path: string): Promise<string> {
  const socket = new WebSocket(`${scheme}://${ADDRESS}${path}`, { headers: { host }, rejectUnauthorized: false })
  const [message] = await once(socket, 'message')
  socket.terminate()
  return String(message)
}

test('the warning about a missing class names the command, which keeps the default class', async () => {
  assert.match(beforeClass, /IngressClass "nginx" does not exist.*run: flotilla ingress add-class nginx/)
  assert.is((await stage.admin.get(IngressClass, 'flotilla')).metadata.annotations?.[IS_DEFAULT], 'true')
  assert.match((await flotilla('ingress add-class nginx')).stdout, 'already serves')
  const warnings = afterClass.trim().split('\n')
  assert.equal(warnings.map((line) => /custom-headers|secretName/.exec(line)?.[0] ?? line).sort(), [
    'custom-headers',
    'secretName',
  ])
})

test('Harbor splits its paths, redirects to HTTPS and accepts large layers', async () => {
  await routes({
    'https://harbor.example/v2/': `${A} /v2/`,
    'https://harbor.example/harbor/projects': `${B} /harbor/projects`,
    'http://harbor.example/': 308,
  })
  const layer = { method: 'PATCH', headers: { 'transfer-encoding': 'chunked' }, body: 'x'.repeat(5_000_000) }
  assert.is((await received('https://harbor.example/v2/library/app/blobs/uploads/1', layer)).bytes, 5_000_000)
})

test('Immich accepts large uploads over plain HTTP', async () => {
  assert.is(
    (await received('http://immich.example/api/assets', { method: 'POST', body: 'x'.repeat(5_000_000) })).bytes,
    5_000_000,
  )
})

test('Jellyfin gets the redirect and HSTS of ingress-nginx, ranges and its WebSocket', async () => {
  assert.is(
    (await send(ADDRESS, 'http://jellyfin.example/web?a=b')).headers.location,
    'https://jellyfin.example/web?a=b',
  )
  const { headers } = await send(ADDRESS, 'https://jellyfin.example/Videos/1/stream', {
    headers: { range: 'bytes=5-' },
  })
  assert.is(headers['strict-transport-security'], 'max-age=31536000; includeSubDomains')
  assert.match(String(headers['x-received']), '"range":"bytes=5-"')
  assert.is(await firstMessage('wss', 'jellyfin.example', '/socket?api_key=k'), '/socket?api_key=k')
})

test('Keycloak sets large cookies over HTTPS, and a session stays on one endpoint', async () => {
  const { status, body, headers } = await send(ADDRESS, 'https://keycloak.example/login')
  assert.equal([status, headers['set-cookie']?.length], [200, 26])
  const cookie = headers['set-cookie']?.at(-1) ?? ''
  assert.match(cookie, /^route=[\w-]+; Expires=\w{3}, .* GMT; Max-Age=172800; Path=\/; HttpOnly; Secure$/)
  for (let count = 0; count < 4; count++)
    assert.is(await outcome('https://keycloak.example/login', { headers: { cookie: cookie.split(';')[0] } }), body)
  assert.is((await received('https://keycloak.example/realms/a'))['x-forwarded-proto'], 'https')
})

test('Home Assistant gets one forwarded address and its WebSocket', async () => {
  assert.is((await received('http://home.example/', { localAddress: B }))['x-forwarded-for'], B)
  assert.is(await firstMessage('ws', 'home.example', '/api/websocket'), '/api/websocket')
})

test('Gitea receives encoded paths at the root and below a subpath', async () => {
  await routes({
    'https://git.example/a%2Fb': `${A} /a%2Fb`,
    'https://common.example/gitea/api/packages/@a%2Fb?x=%2F': `${A} /api/packages/@a%2Fb?x=%2F`,
    'https://common.example/gitea': `${A} /`,
    'https://common.example/v2/_catalog': `${A} /v2/_catalog`,
    'http://common.example/v2/': 308,
    'https://common.example/giteax': 404,
  })
})

test('Grafana is served below its prefix', async () => {
  await routes({
    'http://k8s.example/grafana': `${A} /`,
    'http://k8s.example/grafana/d/1?orgId=1': `${A} /d/1?orgId=1`,
  })
  assert.is(await firstMessage('ws', 'k8s.example', '/grafana/api/live/ws'), '/api/live/ws')
})

test('Argo CD serves HTTP and gRPC', async () => {
  await routes({ 'http://argocd.example/': 308, 'https://argocd.example/applications': `${A} /applications` })
  const session = connectHttp2(`https://${ADDRESS}`, { rejectUnauthorized: false })
  const headers = {
    ':method': 'POST',
    ':authority': 'grpc.argocd.example:443',
    ':path': '/version.VersionService/Version',
    te: 'trailers',
  }
  const call = session.request(headers).end('request')
  const [[trailers], reply] = await Promise.all([once(call, 'trailers'), text(call)])
  session.close()
  assert.equal([reply, trailers['grpc-status']], ['/version.VersionService/Version', '0'])
})

test('Vaultwarden gets its paths unchanged, CORS and its WebSocket', async () => {
  await routes({ 'https://vault.example/api/sync': `${A} /api/sync`, 'http://vault.example/': 308 })
  const { status, headers } = await send(ADDRESS, 'https://vault.example/api/sync', { method: 'OPTIONS' })
  assert.equal([status, headers['access-control-allow-origin']], [204, '*'])
  assert.is(await firstMessage('wss', 'vault.example', '/notifications/hub'), '/notifications/hub')
})

test.run()
