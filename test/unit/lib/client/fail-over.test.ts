import { createServer, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { KubeConfig } from '@kubernetes/client-node'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Lease } from '../../../../crds/kubernetes/index.ts'
import { Machine } from '../../../../crds/machine/machine.ts'
import { type ApiClient, connect } from '../../../../lib/client/client.ts'
import { createServerList, failOver } from '../../../../lib/client/server-list.ts'
import { DeadlineError } from '../../../../lib/time/deadline.ts'
import { type FaultyNetwork, openFaultyNetwork } from '../../../support/network/faulty-network.ts'
import { until } from '../../../support/until.ts'

const test = suite('one client, several servers')
let server: Server
let code = 200
let watches = 0
const held: ServerResponse[] = []

test.before(async () => {
  server = createServer((request, response) => {
    if (request.url?.includes('resourceVersion=held')) return void held.push(response)
    if (request.url?.includes('watch=true')) {
      watches++
      response.writeHead(200).flushHeaders()
    } else response.writeHead(code).end('{}')
    code = 200
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
})
test.after(() => {
  server.closeAllConnections()
  server.close()
})

/** Two proxies to one server, which the client sees as two servers. */
async function withTwo(
  use: (client: ApiClient, networks: [FaultyNetwork, FaultyNetwork]) => Promise<void>,
): Promise<void> {
  const { port } = server.address() as AddressInfo
  const paths: [FaultyNetwork, FaultyNetwork] = [await openFaultyNetwork(port), await openFaultyNetwork(port)]
  const kubeconfig = new KubeConfig()
  const url = `http://127.0.0.1:${paths[0].port}`
  kubeconfig.loadFromClusterAndUser({ name: 't', server: url, skipTLSVerify: true }, { name: 't' })
  const servers = createServerList(paths.map((network) => ({ host: '127.0.0.1', port: network.port })))
  const client = connect({ kubeconfig, servers })
  try {
    await client.get(Machine, 'm1')
    assert.equal([paths[0].open > 0, paths[1].open], [true, 0], 'the first is asked while it answers')
    await use(client, paths)
  } finally {
    await client.close()
    for (const network of paths) await network.shut()
  }
}

test('calls and watches fail over when a server is down', () =>
  withTwo(async (client, [first]) => {
    await first.shut()
    await client.patch(Machine, 'm1', { type: 'merge', body: {} })
    const stop = new AbortController()
    const watching = client.watch(Machine, { resourceVersion: '1', onEvent: () => undefined, signal: stop.signal })
    await until(() => watches > 0, { what: 'the watch at the other' })
    stop.abort()
    await watching
  }))

test('an unresponsive server times out only one call, however many connections are open', () =>
  withTwo(async (client, [first, second]) => {
    await Promise.all(Array.from({ length: 5 }, () => client.get(Machine, 'm1')))
    first.swallow()
    const lost = await client.get(Machine, 'm1', { timeoutMs: 200 }).catch((error: unknown) => error)
    assert.instance(lost, DeadlineError)
    await client.get(Machine, 'm1')
    assert.ok(second.open > 0)
  }))

test('a lease renewal keeps its connection when another call fails over, and then fails over on its own', () =>
  withTwo(async (client, [first, second]) => {
    const renew = (timeoutMs = 5_000) => client.get(Lease, 'm1', { namespace: 'default', timeoutMs })
    await renew()
    code = 503
    await client.get(Machine, 'm1').catch(() => undefined)
    await renew()
    assert.is(second.open, 0)
    await client.get(Machine, 'm1')
    first.swallow()
    assert.instance(await renew(200).catch((error: unknown) => error), DeadlineError)
    await renew()
  }))

test('watches are opened a few at a time, and a waiting one can be stopped', () =>
  withTwo(async (client) => {
    const watch = (signal: AbortSignal) =>
      client.watch(Machine, { resourceVersion: 'held', onEvent: () => undefined, signal })
    const [stop, stopLast] = [new AbortController(), new AbortController()]
    const watching = Array.from({ length: 8 }, () => watch(stop.signal))
    const last = watch(stopLast.signal)
    await until(() => held.length >= 4, { what: 'the first watches' })
    stopLast.abort()
    await last
    await client.get(Machine, 'm1')
    assert.is(held.length, 4)
    for (const response of held) response.writeHead(200).flushHeaders()
    await until(() => held.length === 8, { what: 'the other watches' })
    stop.abort()
    await Promise.all(watching)
  }))

test('calls fail over from a server that has lost its store', () =>
  withTwo(async (client, [, second]) => {
    code = 503
    await client.get(Machine, 'm1').catch(() => undefined)
    await client.get(Machine, 'm1')
    assert.ok(second.open > 0)
  }))

test('a hanging connect does not delay the next server, and its late connection is closed', async () => {
  const servers = createServerList([
    { host: 'slow', port: 1 },
    { host: 'quick', port: 1, serverName: 'flotilla' },
  ])
  const late = { destroyed: false, on: () => late, destroy: () => Object.assign(late, { destroyed: true }) }
  const quick = {} as Socket
  let finish = () => {}
  const dialled: unknown[] = []
  const dial = failOver(({ hostname, servername }, callback) => {
    dialled.push([hostname, servername])
    if (hostname === 'slow') finish = () => callback(null, late as unknown as Socket)
    else callback(null, quick)
  }, servers)
  const target = { hostname: 'slow', protocol: 'https:', port: '1', servername: 'api' }
  assert.is(await new Promise((resolve) => dial(target, (_error, socket) => resolve(socket))), quick)
  finish()
  assert.ok(late.destroyed)
  assert.equal(dialled, [
    ['slow', 'api'],
    ['quick', 'flotilla'],
  ])
})

test('the error names the cause when no server is reachable', async () => {
  const servers = createServerList([
    { host: 'a', port: 1 },
    { host: 'b', port: 1 },
  ])
  const dial = failOver(({ hostname }, callback) => callback(new Error(`no way to ${hostname}`), null), servers)
  const target = { hostname: 'a', protocol: 'https:', port: '1' }
  const error = await new Promise((resolve) => dial(target, (...[failure]) => resolve(failure)))
  assert.match(String(error), 'no way to b')
})

test.run()
