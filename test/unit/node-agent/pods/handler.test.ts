/** Probe and hook handlers against real servers. */
import { createServer, type RequestListener } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import { type AddressInfo, createServer as createPlainServer, type Server } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { newAuthority } from '../../../../api-server/pki/authorities.ts'
import { DeadlineError } from '../../../../lib/time/deadline.ts'
import { EngineUnavailableError } from '../../../../node-agent/pods/engine.ts'
import { type Handler, runHandler } from '../../../../node-agent/pods/probes/handler.ts'
import { type GrpcHealth, startGrpcHealth } from '../../../support/pods/grpc-health.ts'

const test = suite('pods: probe handlers')
const servers: Server[] = []
let web: number
let secure: number
let silent: number
let grpc: GrpcHealth

const respond: RequestListener = (request, response) => {
  const { host, 'user-agent': agent } = request.headers
  const responses: Record<string, readonly [status: number, location?: string]> = {
    '/ok?a=b': [204],
    '/bad': [500],
    '/round': [302, '/round'],
    '/there': [301, '/bad'],
    '/away': [302, 'http://elsewhere.invalid/bad'],
    '/named': [host === 'web.example' && agent?.startsWith('kube-probe/') ? 200 : 400],
  }
  const [status, location] = responses[request.url ?? ''] ?? [404]
  response.writeHead(status, location ? { location } : {}).end()
}

async function listen(server: Server): Promise<number> {
  servers.push(server)
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  return (server.address() as AddressInfo).port
}

test.before(async () => {
  web = await listen(createServer(respond))
  const { certificate: cert, key } = await newAuthority(Date.now())
  secure = await listen(createSecureServer({ cert, key }, respond))
  silent = await listen(createPlainServer(() => undefined))
  grpc = await startGrpcHealth()
})
test.after(() => {
  grpc?.[Symbol.dispose]()
  for (const server of servers) {
    if ('closeAllConnections' in server) (server as ReturnType<typeof createServer>).closeAllConnections()
    server.close()
  }
})

const engine = {
  run: async (_id: string, [command = '']: readonly string[], timeoutMs: number) => {
    if (command === 'late') throw new DeadlineError(timeoutMs)
    if (command === 'away') throw new EngineUnavailableError('no Docker')
    return { exitCode: Number(command), output: `ended with ${command}` }
  },
}

function outcomeOf(handler: Handler, timeoutMs = 20_000) {
  const ports = [{ name: 'web', containerPort: web, protocol: 'TCP' }]
  const target = { id: 'c1', address: '127.0.0.1', container: { name: 'c', ports } as never }
  return runHandler(handler, target, engine, timeoutMs, new AbortController().signal)
}

const get = (path: string, more: object = {}): Handler => ({ httpGet: { port: web, path, ...more } })
const BAD = 'HTTP probe failed with statuscode: 500'

const CASES: readonly (readonly [string, () => Handler, boolean, RegExp | string])[] = [
  ['a status from 200 to 399 succeeds', () => get('/ok?a=b'), true, ''],
  ['status 500 fails', () => get('/bad'), false, BAD],
  ['a port may have a name', () => get('ok?a=b', { port: 'web' }), true, ''],
  ['an unknown port name fails', () => get('/', { port: 'other' }), false, /container c has no port named other/],
  ['redirects to the same host are followed', () => get('/there'), false, BAD],
  ['a redirect to another host counts as success', () => get('/away'), true, ''],
  ['a redirect loop fails', () => get('/round'), false, 'stopped after 10 redirects'],
  ['headers are sent', () => get('/named', { httpHeaders: [{ name: 'Host', value: 'web.example' }] }), true, ''],
  ['certificates are not verified', () => get('/ok?a=b', { port: secure, scheme: 'HTTPS' }), true, ''],
  ['an accepted connection succeeds', () => ({ tcpSocket: { port: silent } }), true, ''],
  ['a refused connection fails', () => ({ tcpSocket: { port: 1 } }), false, /dial tcp 127.0.0.1:1: .*ECONNREFUSED/],
  ['gRPC: it serves', () => ({ grpc: { port: grpc.port } }), true, /SERVING/],
  ['gRPC: NOT_SERVING fails', () => ({ grpc: { port: grpc.port, service: 'tired' } }), false, /"NOT_SERVING"/],
  ['a command that exits with 0 succeeds', () => ({ exec: { command: ['0'] } }), true, 'ended with 0'],
  ['a command that exits with another code fails', () => ({ exec: { command: ['3'] } }), false, 'ended with 3'],
  [
    'a command that times out fails',
    () => ({ exec: { command: ['late'] } }),
    false,
    'command "late": timed out after 20s',
  ],
]

for (const [name, handler, isSuccess, message] of CASES)
  test(name, async () => {
    const outcome = await outcomeOf(handler())
    assert.is(outcome?.isSuccess, isSuccess, outcome?.message)
    if (typeof message === 'string') assert.is(outcome?.message, message)
    else assert.match(outcome?.message ?? '', message)
  })

test('an unresponsive server times out', async () => {
  const outcome = await outcomeOf(get('/', { port: silent }), 50)
  assert.is(outcome?.isSuccess, false)
  assert.match(outcome?.message ?? '', /^Get "http:\/\/127.0.0.1:\d+\/": timed out after 0.05s$/)
})

test('a failure shows the number of a named port', async () => {
  const outcome = await outcomeOf(get('/', { port: 'web', scheme: 'HTTPS' }))
  assert.match(outcome?.message ?? '', `Get "https://127.0.0.1:${web}/"`)
})

test('the result of an exec handler is unknown without Docker', async () => {
  assert.is(await outcomeOf({ exec: { command: ['away'] } }), undefined)
})

test.run()
