// deadline: 90 s
/** Certificates, proxies in front of the fleet, reloads, access logs and metrics, with a real HAProxy. */
import { once } from 'node:events'
import { Agent, createServer } from 'node:http'
import { Agent as HttpsAgent } from 'node:https'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import * as assert from 'uvu/assert'
import { WebSocket, WebSocketServer } from 'ws'
import { EndpointSlice } from '../../../crds/kubernetes/index.ts'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { run } from '../../../lib/os/command.ts'
import { sendCommand } from '../../../node-agent/ingress/admin-socket.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { driveStage, outcome } from '../../support/ingress/drive.ts'
import { echo, listen, received, selfSigned } from '../../support/ingress/echo.ts'
import { pathTo, ruleOf, send } from '../../support/ingress/objects.ts'
import { ADDRESS, STAGE_REQUIREMENTS, type Stage, startStage } from '../../support/ingress/stage.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('ingress connections', { needs: STAGE_REQUIREMENTS })
const OWN = 'ingress.flotilla.dev'
const [A, B, PROXY, BALANCER] = ['10.77.0.11', '10.77.0.12', '10.77.0.20', '10.77.0.21']
let stage: Stage
let port: number
const { create, createSecret, eventually, routes } = driveStage(() => stage)
const flotilla = (line: string) => runCommand(line.split(' '), { kubeconfig: stage.kubeconfig })
const site = (host: string, service = 'a') => ({ rules: [ruleOf(host, pathTo(service))] })
const fromAgent = async (path: string) => (await send('127.0.0.1', `http://agent${path}`, { port: 10_250 })).body

test.before(async () => {
  stage = await startStage()
  const server = createServer({ maxHeaderSize: 100_000 }, echo)
  new WebSocketServer({ server })
  port = await listen(server)
  await stage.expose('a', port, [A])
  await until(() => stage.admin.get(IngressClass, 'flotilla'), { what: 'the class' })
})
test.after(async () => await stage?.[Symbol.asyncDispose]())

test("a host gets its own certificate under any spelling, beside a wildcard's and while it is blocked", async () => {
  await createSecret('own', await selfSigned('own', 'rsa'))
  await createSecret('wild', await selfSigned('wild'))
  const tls = (host: string, secretName: string) => ({ hosts: [host], secretName })
  const rules = [...site('b.wild.test').rules, ...site('c.wild.test').rules]
  await create(
    'own',
    { ...site('a.wild.test'), tls: [tls('a.wild.test', 'own')] },
    { [`${OWN}/https-redirect`]: 'true' },
  )
  await create('both', { rules, tls: [tls('*.wild.test', 'wild'), tls('b.wild.test', 'own')] })
  await create('wild', { ...site('*.wild.test'), tls: [tls('*.wild.test', 'wild')] })
  await create(
    'blocked',
    { ...site('blocked.test'), tls: [tls('blocked.test', 'own')] },
    { 'nginx.ingress.kubernetes.io/server-snippet': 'deny all;' },
  )
  const hosts = ['a.wild.test', 'A.wild.test.', 'b.wild.test', 'c.wild.test', 'd.wild.test.', 'blocked.test']
  const served = (servername: string) =>
    send(ADDRESS, `https://${servername}/`, { servername }).then(({ status, subject }) => `${status} ${subject}`)
  await eventually(
    () => Promise.all(hosts.map(served)),
    ['200 own', '200 own', '200 own', '200 wild', '200 wild', '503 own'],
  )
  for (const host of ['a.wild.test:80', 'A.wild.test.', 'a.wild.test.:8080'])
    assert.is(
      (await send(ADDRESS, 'http://a.wild.test/x?y', { headers: { host } })).headers.location,
      'https://a.wild.test/x?y',
    )
})

test('a request may have 32 KB of headers, or hundreds of them', async () => {
  await create('large', site('large.test'))
  await routes({ 'http://large.test/': `${A} /` })
  const headersOf = (count: number, bytes: number) =>
    Object.fromEntries(Array.from({ length: count }, (_, at) => [`x-${at}`, 'x'.repeat(bytes)]))
  for (const headers of [headersOf(4, 8_192), headersOf(300, 1)])
    assert.is(await outcome('https://large.test/', { headers }), `${A} /`)
})

test('a connection that was kept across a reload gets the current endpoints, and its requests are logged once', async () => {
  await stage.expose('rolling', port, [A])
  const { metadata } = await create('rolling', site('rolling.test', 'rolling'))
  await routes({ 'http://rolling.test/': `${A} /` })
  const agents = { http: new Agent({ keepAlive: true }), https: new HttpsAgent({ keepAlive: true }) }
  for (const [scheme, agent] of Object.entries(agents))
    await outcome(`${scheme}://rolling.test/`, { agent, localAddress: B })
  const socket = new WebSocket(`ws://${ADDRESS}/socket`, { headers: { host: 'rolling.test' } })
  await once(socket, 'open')
  await create('added', site('added.test'))
  await routes({ 'http://added.test/': `${A} /` })
  await stage.setEndpoints('rolling', [B])
  await routes({ 'http://rolling.test/': `${B} /` })
  for (const [scheme, agent] of Object.entries(agents)) {
    assert.is(Object.keys(agent.freeSockets).length, 1)
    const { body, headers } = await send(ADDRESS, `${scheme}://rolling.test/kept`, { agent, localAddress: B })
    const { 'x-forwarded-for': client, 'x-forwarded-proto': proto } = JSON.parse(String(headers['x-received']))
    assert.equal([body, client, proto], [`${B} /kept`, B, scheme])
    agent.destroy()
  }
  socket.terminate()
  const logged = async () => (await fromAgent(`/ingresses/${metadata.uid}/log`)).match(/\/kept|\/socket/g)?.sort()
  await eventually(logged, ['/kept', '/kept', '/socket'])
  const countWorkers = async () =>
    (await sendCommand(`${stage.directory}/master.sock`, 'show proc')).match(/ worker /g)?.length
  await eventually(countWorkers, 1)
})

test('an Ingress with a WebSocket snippet is served, and a change that would block it is refused', async () => {
  const key = 'nginx.ingress.kubernetes.io/server-snippets'
  const directives = 'proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection "upgrade";'
  await create('snippet', site('snippet.test'), { [key]: `location /only-in-the-snippet { ${directives} }` })
  await routes({ 'http://snippet.test/': `${A} /` })
  const socket = new WebSocket(`ws://${ADDRESS}/`, { headers: { host: 'snippet.test' } })
  await once(socket, 'open')
  socket.terminate()
  const findFiles = async (word: string) => (await run('grep', ['-rl', '--devices=skip', word, stage.directory])).stdout
  assert.not.equal(await findFiles('default:snippet:'), '')
  assert.is(await findFiles('only-in-the-snippet'), '')

  const body = { metadata: { annotations: { [key]: `${directives} deny all;` } } }
  const update = stage.admin.patch(Ingress, 'snippet', { namespace: 'default', type: 'merge', body })
  assert.match(await update.then(() => 'accepted', String), /would take it out of service: .*deny/)
  await routes({ 'http://snippet.test/': `${A} /` })
})

test('the proxy prefers the endpoints of its zone, unless clients stick to one', async () => {
  await stage.admin.patch(Machine, 'm1', { type: 'merge', body: { metadata: { labels: { zone: 'near' } } } })
  await stage.expose('zoned', port, [])
  const endpointIn = (name: string, address: string) => ({ addresses: [address], hints: { forZones: [{ name }] } })
  const body = { endpoints: [endpointIn('far', A), endpointIn('near', B)] }
  await stage.admin.patch(EndpointSlice, 'zoned', { namespace: 'default', type: 'merge', body })
  await create('zoned', site('zoned.test', 'zoned'))
  await create('sticky', site('sticky.test', 'zoned'), { [`${OWN}/affinity`]: 'cookie' })
  const responders = async (host: string) => {
    const answers = await Promise.all(Array.from({ length: 8 }, () => outcome(`http://${host}/`)))
    return [...new Set(answers)].sort()
  }
  await eventually(() => responders('zoned.test'), [`${B} /`])
  await eventually(() => responders('sticky.test'), [`${A} /`, `${B} /`])
})

test('only trusted proxies can name the client and its scheme', async () => {
  const { metadata } = await create('office', site('office.test'), {
    [`${OWN}/allow-source-ranges`]: '192.0.2.0/24',
    [`${OWN}/force-ssl-redirect`]: 'true',
  })
  await create('open', site('open.test'))
  assert.match(
    (await flotilla('ingress trust --forwarded-headers 10.0.0.0/33')).stderr,
    'is not an address or CIDR range',
  )
  const { stdout } = await flotilla(
    `ingress trust --forwarded-headers ${PROXY},198.51.100.0/24 --proxy-protocol ${BALANCER}`,
  )
  assert.match(stdout, `PROXY protocol:         ${BALANCER}`)
  const agent = new Agent({ keepAlive: true, maxSockets: 1 })
  const via = (localAddress: string, forwarded: string, proto = 'https') => ({
    agent,
    localAddress,
    headers: { 'x-forwarded-for': forwarded, 'x-forwarded-proto': proto },
  })
  const office = (...request: Parameters<typeof via>) => outcome('http://office.test/', via(...request))
  await eventually(() => office(PROXY, '192.0.2.1'), `${A} /`)
  assert.is(await office(PROXY, '203.0.113.1, 192.0.2.2, 198.51.100.7'), `${A} /`)
  assert.is(await office(PROXY, '192.0.2.1', 'http'), 308)
  for (const forged of ['192.0.2.1, 203.0.113.1', '192.0.2.1, unknown'])
    assert.is(await office(PROXY, forged), 403, forged)
  assert.is(await office(B, '192.0.2.1'), 403)
  const seen = async (...request: Parameters<typeof via>) => {
    const headers = await received('http://open.test/', via(...request))
    return ['for', 'proto', 'port'].map((name) => headers[`x-forwarded-${name}`])
  }
  assert.equal(await seen(PROXY, '2001:db8::1'), ['2001:db8::1', 'https', '443'])
  assert.equal(await seen(B, '192.0.2.1'), [B, 'http', '80'])
  agent.destroy()
  const withHeader = (localAddress: string, client: string) => {
    const socket = connect({ host: ADDRESS, port: 80, localAddress })
    socket.write(
      `PROXY TCP4 ${client} ${ADDRESS} 1000 443\r\nGET / HTTP/1.0\r\nHost: office.test\r\nX-Forwarded-For: 192.0.2.1\r\n\r\n`,
    )
    return text(socket).then((response) => response.split(' ')[1])
  }
  assert.equal(
    await Promise.all([
      withHeader(BALANCER, '192.0.2.9'),
      withHeader(BALANCER, '203.0.113.1'),
      withHeader(B, '192.0.2.9'),
    ]),
    ['200', '403', '400'],
  )
  await eventually(
    async () => /: 192\.0\.2\.9 200 .* https /.test(await fromAgent(`/ingresses/${metadata.uid}/log`)),
    true,
  )
})

test('requests are logged and counted for their own Ingress', async () => {
  const { metadata } = await create('counted', {
    rules: [ruleOf('counted.test', pathTo('a'), pathTo('missing', '/gone'))],
  })
  await create('marker', site('marker.test'))
  await routes({ 'http://marker.test/': `${A} /` })
  const read = async (query = '') => (await fromAgent(`/ingresses/${metadata.uid}/log${query}`)).match(/.+/g) ?? []
  // HAProxy logs a request after its response, so another thread could log the next one first.
  for (const [index, path] of ['/one?a=b', '/two', '/gone'].entries()) {
    await send(ADDRESS, `http://counted.test${path}`, { localAddress: B, headers: { 'user-agent': 'a"|}b' } })
    await eventually(async () => (await read()).length, index + 1)
  }
  assert.match(
    (await read())[0] ?? '',
    /ingress: 10\.77\.0\.12 200 ms=\d+ bytes=\d+ -- 10\.77\.0\.11 http \{counted\.test\|a#22#7C#7Db\} "GET \/one\?a=b HTTP\/1\.1"$/,
  )
  assert.match((await read('?lines=1')).join(), /^[^"]* 503 [^"]*"GET \/gone/)
  const metrics = await fromAgent('/metrics')
  const labels = 'namespace="default",ingress="counted"'
  for (const sample of [
    `requests_total{${labels},code="200"} 2`,
    `request_errors_total{${labels}} 1`,
    `request_duration_seconds_bucket{${labels},le="+Inf"} 3`,
  ])
    assert.match(metrics, `flotilla_ingress_${sample}\n`)
})

test.run()
