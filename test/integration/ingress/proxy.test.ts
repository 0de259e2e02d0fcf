// deadline: 90 s
/** The ingress controller and the agent's proxy, with a real HAProxy in a private network namespace. */

import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, renameSync } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { connect as connectHttp2, createServer as createHttp2Server } from 'node:http2'
import { type AddressInfo, createServer as createTcpServer } from 'node:net'
import { text } from 'node:stream/consumers'
import * as assert from 'uvu/assert'
import { WebSocket, WebSocketServer } from 'ws'
import {
  ACME_DIRECTORY,
  ACME_THUMBPRINT,
  HOST_CLAIMS,
  INGRESS_EXCLUDE_LABEL,
  TAKE_PORTS_ANNOTATION,
} from '../../../crds/keys/ingress.ts'
import { Namespace, Secret } from '../../../crds/kubernetes/index.ts'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { generatePrivateKey, publicKeyOf, signLeaf, validity } from '../../../lib/pki/certificates.ts'
import { sendCommand } from '../../../node-agent/ingress/admin-socket.ts'
import { driveStage, outcome } from '../../support/ingress/drive.ts'
import { backendOf, pathTo, ruleOf, send } from '../../support/ingress/objects.ts'
import { ADDRESS, STAGE_REQUIREMENTS, type Stage, startStage } from '../../support/ingress/stage.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('ingress proxy', { needs: STAGE_REQUIREMENTS })
const IN_DEFAULT = { namespace: 'default' }
const NGINX = 'nginx.ingress.kubernetes.io'
/** The backend answers with the local address, so each Service has its own. */
const [A, B, C] = ['10.77.0.11', '10.77.0.12', '10.77.0.13']
let stage: Stage

function respond(request: IncomingMessage, response: ServerResponse): void {
  if (request.url === '/silent') return
  response.setHeader('x-received', JSON.stringify(request.headers))
  request.resume().on('end', () => response.end(request.socket.localAddress))
}
const backend = createServer(respond)
new WebSocketServer({ server: backend }).on('connection', (socket) => socket.on('message', (data) => socket.send(data)))
const portOf = (server: { address(): unknown }) => (server.address() as AddressInfo).port

/** Every agent in a pod network listens there. */
const apiAddress = createTcpServer().unref()

test.before(async () => {
  stage = await startStage()
  await runOrThrow('ip', ['address', 'add', '10.96.0.1/32', 'dev', 'lo'])
  await once(apiAddress.listen(443, '10.96.0.1'), 'listening')
  await once(backend.listen(0, '0.0.0.0'), 'listening')
  await stage.admin.create(Namespace, { metadata: { name: 'other' } })
  await stage.expose('a', portOf(backend), [A])
  await stage.expose('b', portOf(backend), [B])
  await stage.expose('c', portOf(backend), [C], 'other')
  await until(() => stage.admin.get(IngressClass, 'flotilla'), { what: 'the class' })
})
test.after.each(async () => {
  for (const { metadata } of (await stage.admin.list(Ingress)).items)
    await stage.admin.delete(Ingress, metadata.name, { namespace: metadata.namespace ?? '' })
  await until(() => !existsSync(stage.directory), { what: 'the proxy stops without Ingresses', timeoutMs: 15_000 })
})
test.after(async () => {
  backend.close().closeAllConnections()
  await stage?.[Symbol.asyncDispose]()
})

const { create, createSecret, eventually, routes, warning } = driveStage(() => stage)

const addressesOf = async (name: string, namespace = 'default') =>
  (await stage.admin.get(Ingress, name, { namespace })).status?.loadBalancer?.ingress ?? []

async function certificateFor(commonName: string) {
  const key = await generatePrivateKey()
  const subject = { commonName }
  const usage = { names: ['tls.example', 'broken.example'], serverAuth: true, clientAuth: false }
  const template = { subject, publicKey: publicKeyOf(key), ...usage, ...validity(1, Date.now()) }
  return { 'tls.crt': await signLeaf({ subject, key }, template), 'tls.key': key }
}

test('routes by host, wildcard, path type, named port and default backend', async () => {
  const named = { ...pathTo('b', '/named'), backend: backendOf('b', 'web') }
  const paths = [pathTo('a', '/app/'), pathTo('b', '/app', 'Exact'), named, pathTo('missing', '/gone')]
  await create('shop', { rules: [ruleOf('shop.example', ...paths), ruleOf('*.wild.example', pathTo('b'))] })
  await create('fallback', { rules: [ruleOf('own.example', pathTo('a', '/a'))], defaultBackend: backendOf('b') })
  await routes({
    'http://shop.example/app': B,
    'http://shop.example/app/': A,
    'http://shop.example/app/x?y=1': A,
    'http://shop.example/named': B,
    'http://shop.example/gone': 503,
    'http://x.wild.example/': B,
    'http://own.example/a': A,
    'http://own.example/ab': B,
    'http://unknown.example/': B,
  })
  assert.is(await outcome('http://shop.example/app/', { headers: { host: 'SHOP.example.:80' } }), A)
  await stage.admin.delete(Ingress, 'fallback', IN_DEFAULT)
  await routes({ 'http://shop.example/apple': 404, 'http://x.y.wild.example/': 404, 'http://wild.example/': 404 })
  await eventually(() => addressesOf('shop'), [{ ip: ADDRESS }])
  assert.match(await warning('shop', 'ServiceNotFound'), '"missing" does not exist')
  const forged = { headers: { 'x-forwarded-for': '192.0.2.1', 'x-forwarded-proto': 'https' }, localAddress: C }
  const received = JSON.parse(String((await send(ADDRESS, 'http://shop.example/app', forged)).headers['x-received']))
  const forwarded = ['for', 'proto', 'host', 'port'].map((name) => received[`x-forwarded-${name}`])
  assert.equal(forwarded, [C, 'http', 'shop.example', '80'])
})

test('a certificate serves only its own hosts, a broken one affects no other, and a new one is picked up', async () => {
  const good = await certificateFor('first')
  await createSecret('good', good)
  await createSecret('mismatched', { ...good, 'tls.key': await generatePrivateKey() })
  const secured = (host: string, secretName: string) => ({
    rules: [ruleOf(host, pathTo('a')), ruleOf(`plain.${host}`, pathTo('a'))],
    tls: [{ hosts: [host], secretName }],
  })
  await create('broken', secured('broken.example', 'mismatched'))
  await create('tls', secured('tls.example', 'good'), { [`${NGINX}/ssl-redirect`]: 'true' })
  const subjectOf = async (host: string) => (await send(ADDRESS, `https://${host}/`)).subject
  await eventually(() => subjectOf('tls.example'), 'first')
  assert.is(await subjectOf('broken.example'), 'Flotilla ingress default certificate')
  assert.match(await warning('broken', 'CertificateUnusable'), 'does not match')
  await routes({ 'https://tls.example/': A, 'http://plain.tls.example/': A, 'http://broken.example/': A })
  assert.is((await send(ADDRESS, 'http://tls.example/x?y')).headers.location, 'https://tls.example/x?y')
  const body = { stringData: await certificateFor('second') }
  await stage.admin.patch(Secret, 'good', { ...IN_DEFAULT, type: 'merge', body })
  await eventually(() => subjectOf('tls.example'), 'second')
})

test('HTTP/2 reaches a gRPC backend with its trailers', async () => {
  const grpc = createHttp2Server((_, response) => {
    response.addTrailers({ 'grpc-status': '0' })
    response.end('reply')
  })
  await once(grpc.listen(0, A), 'listening')
  await stage.expose('grpc', portOf(grpc), [A])
  await create('grpc', { rules: [ruleOf('grpc.example', pathTo('grpc'))] }, { [`${NGINX}/backend-protocol`]: 'GRPC' })
  await routes({ 'http://grpc.example/': 'reply' })
  const session = connectHttp2(`https://${ADDRESS}`, { rejectUnauthorized: false })
  const call = session.request({ ':method': 'POST', ':authority': 'grpc.example', te: 'trailers' }).end('request')
  const [[trailers], reply] = await Promise.all([once(call, 'trailers'), text(call)])
  session.close()
  grpc.close()
  assert.equal([reply, trailers['grpc-status']], ['reply', '0'])
})

test('endpoints change without a reload, a dead one is retried, and a WebSocket survives a reload', async () => {
  await stage.expose('moving', portOf(backend), [A])
  await create('moving', { rules: [ruleOf('moving.example', pathTo('moving'))] })
  await routes({ 'http://moving.example/': A })
  const socket = new WebSocket(`ws://${ADDRESS}/`, { headers: { host: 'moving.example' } })
  await once(socket, 'open')
  const workerPid = async () => /^Pid: \d+/m.exec(await sendCommand(`${stage.directory}/admin.sock`, 'show info'))?.[0]
  const before = await workerPid()
  for (const address of [B, A, C]) {
    await stage.setEndpoints('moving', [address])
    await eventually(() => Promise.all([1, 2].map(() => outcome('http://moving.example/'))), [address, address])
  }
  const pools = await sendCommand(`${stage.directory}/admin.sock`, 'show servers conn')
  assert.match(pools, new RegExp(`/${C}:.* - 5000 `), 'an added server keeps idle connections')
  await stage.setEndpoints('moving', ['192.0.2.1', B])
  await routes({ 'http://moving.example/': B })
  for (let count = 0; count < 4; count++) assert.is(await outcome('http://moving.example/'), B)
  assert.is(await workerPid(), before)
  await create('added', { rules: [ruleOf('added.example', pathTo('a'))] })
  await routes({ 'http://added.example/': A })
  socket.send('still here')
  assert.is(String((await once(socket, 'message'))[0]), 'still here')
  socket.terminate()
})

test('basic auth, source ranges, body size and timeouts are enforced under any spelling of the path', async () => {
  const hashes = [
    'apr:$apr1$Qx7.fr/a$9iIEIwvCbmsBmiaa7sX.m0',
    'sha512:$6$flotilla$BR2VQ7rfeSYoymgV/i1LcCjrQZGxmoXHmjStwNw5DG/qkIVuilK9AH82eg8ZEFq7PY3SaAVaoQovq/qYGIGCf/',
    `sha1:{SHA}${createHash('sha1').update('secret').digest('base64')}`,
  ]
  await createSecret('users', { auth: hashes.join('\n') })
  await createSecret('plain', { username: 'a "b" #', password: "$HOME \\ '" }, 'kubernetes.io/basic-auth')
  const at = (path: string) => ({ rules: [ruleOf('guard.example', pathTo('b', path))] })
  await create('open', { rules: [ruleOf('guard.example', pathTo('a'))] })
  const auth = { [`${NGINX}/auth-type`]: 'basic', [`${NGINX}/auth-secret`]: 'users', [`${NGINX}/auth-realm`]: "a' #$X" }
  await create('admin', at('/admin'), auth)
  await create('plain', at('/plain'), { 'ingress.flotilla.dev/basic-auth-secret': 'plain' })
  await create('no-secret', at('/no-secret'), { 'ingress.flotilla.dev/basic-auth-secret': 'absent' })
  await create('sso', at('/sso'), { [`${NGINX}/auth-url`]: 'http://sso.example' })
  await create('office', at('/office'), { [`${NGINX}/whitelist-source-range`]: `${C}/32, 2001:db8::/32` })
  await create('small', at('/small'), { [`${NGINX}/proxy-body-size`]: '1k' })
  await create('silent', at('/silent'), { [`${NGINX}/proxy-read-timeout`]: '1' })
  const url = (path: string) => `http://guard.example${path}`
  const expected = { '/': A, '/admin': 401, '//admin': 401, '/%61dmin': 401, '/x/../admin': 400, '/%61dmin/%z': 400 }
  const others = { '/plain': 401, '/no-secret': 503, '/sso': 503, '/office': 403, '/small': B, '/silent/x': B }
  await routes(Object.fromEntries(Object.entries({ ...expected, ...others }).map(([path, is]) => [url(path), is])))
  // Not polled with the others: until its own route is loaded, this request would hang on the open one.
  assert.is(await outcome(url('/silent')), 504)
  assert.is((await send(ADDRESS, url('/admin'))).headers['www-authenticate'], `Basic realm="a' #$X"`)
  for (const user of ['apr', 'sha512', 'sha1']) {
    assert.is(await outcome(url('/admin'), { auth: `${user}:secret` }), B, user)
    assert.is(await outcome(url('/admin'), { auth: `${user}:wrong` }), 401, user)
  }
  assert.is(await outcome(url('/plain'), { auth: `a "b" #:$HOME \\ '` }), B)
  assert.is(await outcome(url('/office'), { localAddress: C }), B)
  // HAProxy 3.0 rejects this Host header itself.
  assert.match(String(await outcome(url('/admin'), { headers: { host: 'guard.example/x' } })), /^40[01]$/)
  assert.is(await outcome(url('/small'), { method: 'POST', body: 'x'.repeat(1_024) }), B)
  assert.is(await outcome(url('/small'), { method: 'POST', body: 'x'.repeat(1_025) }), 413)
  const chunked = (bytes: number) =>
    outcome(url('/small'), { method: 'POST', headers: { 'transfer-encoding': 'chunked' }, body: 'x'.repeat(bytes) })
  assert.is(await chunked(1_024), B)
  for (const bytes of [2_000, 20_000_000])
    assert.match(String(await chunked(bytes).catch(({ code }) => code)), /^(413|ECONNRESET|EPIPE)$/)
  const socket = new WebSocket(`ws://${ADDRESS}/small`, { headers: { host: 'guard.example' } })
  await once(socket, 'open')
  socket.send('x'.repeat(5_000))
  assert.is(String((await once(socket, 'message', { signal: AbortSignal.timeout(20_000) }))[0]).length, 5_000)
  socket.terminate()
  assert.match(await warning('sso', 'AccessRestrictionNotEnforced'), 'auth-url')
  assert.match(await warning('no-secret', 'AuthSecretUnusable'), 'does not exist')
})

test('quotes, newlines and HAProxy syntax in paths and annotations cannot inject configuration', async () => {
  const paths = ['/a b', '/"q\'', '/x\n  http-request deny', '/%[src]', '/$HOME', '/#{ }\\', '/ü']
  const rules = [ruleOf('odd.example', ...paths.map((path) => pathTo('b', path, 'ImplementationSpecific')))]
  await create('odd', { rules }, { [`${NGINX}/proxy-read-timeout`]: '5\n  http-request deny' })
  const injected = { [`${NGINX}/whitelist-source-range`]: '0.0.0.0/0 }\n' }
  await create('injected', { rules: [ruleOf('injected.example', pathTo('a'))] }, injected)
  const urls = paths.map((path) => [`http://odd.example/${encodeURIComponent(path.slice(1))}`, B])
  await routes({ ...Object.fromEntries(urls), 'http://odd.example/a': 404, 'http://injected.example/': 503 })
  assert.match(await warning('odd', 'AnnotationIgnored'), 'invalid value')
})

test('a namespace cannot take over a host, even by editing an older Ingress or forging its claim', async () => {
  await create('older', { rules: [ruleOf('', pathTo('c'))] }, {}, 'other')
  await create('owner', { rules: [ruleOf('mine.example', pathTo('a', '/a')), ruleOf('*.mine.example', pathTo('a'))] })
  const rules = ['', 'mine.example', 'x.mine.example', 'new.example'].map((host) => ruleOf(host, pathTo('c')))
  const annotations = { [HOST_CLAIMS]: '{"2000-01-01T00:00:00.000Z":["mine.example"]}' }
  const body = { metadata: { annotations }, spec: { rules } }
  await stage.admin.patch(Ingress, 'older', { namespace: 'other', type: 'merge', body })
  assert.match(await warning('older', 'HostTaken'), ': an Ingress in another namespace claimed it first')
  await routes({ 'http://mine.example/a': A, 'http://mine.example/': 404, 'http://x.mine.example/': A, 'http://z/': C })
  const shared = { metadata: { annotations: { 'ingress.flotilla.dev/share-hosts-with': 'other' } } }
  await stage.admin.patch(Ingress, 'owner', { ...IN_DEFAULT, type: 'merge', body: shared })
  await routes({ 'http://mine.example/a': A, 'http://mine.example/': C })
})

test('ACME challenges are answered only for hosts that Flotilla orders, and a solver route has priority', async () => {
  const thumbprint = 't'.repeat(43)
  const annotations = { [ACME_DIRECTORY]: 'https://127.0.0.1:1/', [ACME_THUMBPRINT]: thumbprint }
  await stage.admin.patch(IngressClass, 'flotilla', { type: 'merge', body: { metadata: { annotations } } })
  const challenge = '/.well-known/acme-challenge'
  const spec = (host: string) => ({
    rules: [ruleOf(host, pathTo('a'), pathTo('b', `${challenge}/solver`, 'Exact'))],
    tls: [{ hosts: [host], secretName: host }],
  })
  await create('ordered', spec('ordered.example'), { [`${NGINX}/whitelist-source-range`]: ADDRESS })
  await create('managed', spec('managed.example'), { 'cert-manager.io/issuer': 'ca' })
  await routes({ [`http://managed.example${challenge}/token`]: A, [`http://ordered.example${challenge}/solver`]: B })
  await eventually(
    () => outcome(`http://ordered.example${challenge}/token`, { localAddress: C }),
    `token.${thumbprint}`,
  )
})

const patchMachine = (metadata: object) => stage.admin.patch(Machine, 'm1', { type: 'merge', body: { metadata } })
const handOverPorts = () => patchMachine({ annotations: { [TAKE_PORTS_ANNOTATION]: new Date().toISOString() } })

test('an excluded machine releases its ports, and is not an address of the Ingress', async () => {
  await create('site', { defaultBackend: backendOf('a') })
  await eventually(() => addressesOf('site'), [{ ip: ADDRESS }])
  await patchMachine({ labels: { [INGRESS_EXCLUDE_LABEL]: 'true' } })
  await eventually(() => addressesOf('site'), [])
  await eventually(() => outcome('http://any.example/').catch(({ code }) => code), 'ECONNREFUSED')
  await patchMachine({ labels: null })
  await routes({ 'http://any.example/': A })
})

test('a taken port is reported on the Ingress, and stays reserved until it is handed over', async () => {
  const other = createTcpServer().listen(443, ADDRESS)
  await once(other, 'listening')
  await create('waiting', { defaultBackend: backendOf('a') })
  assert.match(await warning('waiting', 'PortInUse'), 'on m1: port 443 is in use')
  await eventually(() => addressesOf('waiting'), [])
  other.close()
  await stage.admin.delete(Ingress, 'waiting', IN_DEFAULT)
  await until(async () => (await stage.admin.get(Machine, 'm1')).status?.conditions?.length === 1, {
    what: 'no IngressReady',
  })
  await create('later', { defaultBackend: backendOf('a') })
  assert.match(await warning('later', 'PortInUse'), /"flotilla ingress exclude m1".*"flotilla ingress include m1"/)
  await handOverPorts()
  await routes({ 'http://any.example/': A })
  await eventually(() => addressesOf('later'), [{ ip: ADDRESS }])
})

test('the files of a proxy that could not start are removed with the last Ingress', async () => {
  const other = createTcpServer().listen(80).unref()
  await once(other, 'listening')
  await create('blocked', { defaultBackend: backendOf('a') })
  await warning('blocked', 'PortInUse')
  await stage.admin.delete(Ingress, 'blocked', IN_DEFAULT)
  await until(() => !existsSync(stage.directory), { what: 'the files are removed' }).finally(() => other.close())
  await handOverPorts()
})

test('a proxy is stopped even if its master does not answer at first, as after a reload', async () => {
  await create('brief', { defaultBackend: backendOf('a') })
  await routes({ 'http://any.example/': A })
  const [socket, moved] = [`${stage.directory}/master.sock`, `${stage.directory}/moved.sock`]
  await until(() => sendCommand(socket, 'show proc'), { what: 'the master answers' })
  renameSync(socket, moved)
  const dropping = createTcpServer((connection) => connection.resume().end()).listen(socket)
  const dropped = once(dropping.unref(), 'connection')
  await stage.admin.delete(Ingress, 'brief', IN_DEFAULT)
  await dropped
  dropping.close()
  renameSync(moved, socket)
  await eventually(() => outcome('http://any.example/').catch(({ code }) => code), 'ECONNREFUSED')
})

test('the address is withdrawn from an Ingress that moves to another class, and the ports are released', async () => {
  await create('leaving', { defaultBackend: backendOf('a') })
  await eventually(() => addressesOf('leaving'), [{ ip: ADDRESS }])
  const body = { spec: { ingressClassName: 'theirs' } }
  await stage.admin.patch(Ingress, 'leaving', { ...IN_DEFAULT, type: 'merge', body })
  await eventually(() => addressesOf('leaving'), [])
  await eventually(() => outcome('http://any.example/').catch(({ code }) => code), 'ECONNREFUSED')
})

test.run()
