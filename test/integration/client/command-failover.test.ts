/** Which requests a command sends where, against two scripted servers that fail at exact moments. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { type AddressInfo, connect, Server, type Socket } from 'node:net'
import { delimiter, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openPki, type Pki } from '../../../api-server/pki/files.ts'
import { openApi } from '../../../bin/cli/client/api.ts'
import { readKubeconfigFile } from '../../../bin/cli/client/kubeconfig-files.ts'
import { CLIENT_CONFIG_PATH } from '../../../lib/client/client-config.ts'
import { Failover } from '../../../lib/client/failover.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { parseServerUrl } from '../../../lib/client/server-addresses.ts'
import type { ServerConnection } from '../../../lib/client/server-connection.ts'
import { withServerContexts } from '../../../lib/client/server-contexts.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('failover of a command')

async function startServer(pki: Pki, name: string) {
  const { certificate: cert, key } = await pki.serverCredentials(['flotilla'])
  const config = { fleetID: 'original', isReady: true, servers: [], isComplete: false, caCertificate: '' }
  const requests: unknown[] = []
  const stop = (): void => server.close().closeAllConnections()
  const server = createServer({ cert, key }, ({ method, url }, response) => {
    if (url !== CLIENT_CONFIG_PATH) requests.push(method)
    if (url === `/crash/${name}`) stop()
    else response.end(JSON.stringify(config))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
  /** Unlike `close` of an HTTP server, this keeps the idle connections. */
  const closeListener = () => Server.prototype.close.call(server)
  /** The kernel does this to the connections in the backlog of a listener that closes. */
  const resetNewConnections = (): void => {
    server.removeAllListeners('connection').on('connection', (socket: Socket) => {
      socket.once('data', () => socket.resetAndDestroy())
    })
  }
  return { name, url, config, requests, stop, closeListener, resetNewConnections }
}

/** The kubeconfig is the second file of a list. */
async function startFleet() {
  const pki = await openPki(tempDir())
  const first = await startServer(pki, 'first')
  const second = await startServer(pki, 'second')
  const servers = [first, second].map(({ name, url }) => ({ name, url }))
  const { caCertificate } = pki
  const text = renderKubeconfig({ server: first.url, tlsServerName: 'flotilla', caCertificate, user: 'a', token: 't' })
  const path = join(tempDir(), 'config')
  writeFileSync(path, withServerContexts(text, { fleet: { fleetID: 'original', servers, isComplete: true } }))
  writeFileSync(`${path}.selection`, 'current-context: flotilla\n')
  const api = openApi({}, { KUBECONFIG: `${path}.selection${delimiter}${path}` })
  const dispose = async (): Promise<void> => {
    await api.close()
    first.stop()
    second.stop()
  }
  return { first, second, path, api, [Symbol.asyncDispose]: dispose }
}

test('a server without a quorum gets no write, and loses its place in the kubeconfig', async () => {
  await using fleet = await startFleet()
  const { api, first, second, path } = fleet
  first.config.isReady = false
  await api.request('POST', '/')
  assert.equal([first.requests, second.requests], [[], ['POST']])
  assert.is(readKubeconfigFile(path).config.getCurrentCluster()?.server, second.url)
})

for (const method of ['GET', 'POST'] as const)
  test(`a ${method} that a crashing server received is repeated only if it is a read`, async () => {
    await using fleet = await startFleet()
    const { api, second } = fleet
    second.config.isReady = false
    await api.refreshServers()
    second.config.isReady = true
    const outcome = await api.request(method, '/crash/first').then(() => 'succeeded', String)
    assert.match(outcome, method === 'GET' ? 'succeeded' : 'may have been applied')
    assert.equal(second.requests, method === 'GET' ? ['GET'] : [])
  })

test('a write moves on from a server that refuses new connections but still responds on an open one', async () => {
  await using fleet = await startFleet()
  const { first, second, path } = fleet
  const servers = [first, second].map(({ url }) => ({ ...parseServerUrl(url), serverName: 'flotilla' }))
  const failover = new Failover({ kubeconfig: readKubeconfigFile(path).config, servers })
  const dial = async ({ address, url }: ServerConnection) => {
    const socket = connect(address.port, address.host)
    await once(socket, 'connect').finally(() => socket.destroy())
    return url
  }
  second.config.isReady = false
  await failover.check()
  second.config.isReady = true
  first.closeListener()
  assert.is(await failover.run(dial, { isRepeatable: false }).finally(() => failover.close()), second.url)
})

test('a write moves on from a server that resets its connection during the TLS handshake', async () => {
  await using fleet = await startFleet()
  const { first, second, path } = fleet
  const servers = [first, second].map(({ url }) => ({ ...parseServerUrl(url), serverName: 'flotilla' }))
  const failover = new Failover({ kubeconfig: readKubeconfigFile(path).config, servers })
  const write = ({ credentials, transport }: ServerConnection) => {
    credentials.reconnect()
    return transport.request('POST', '/')
  }
  second.config.isReady = false
  await failover.check()
  second.config.isReady = true
  first.resetNewConnections()
  await failover.run(write, { isRepeatable: false }).finally(() => failover.close())
  assert.equal([first.requests, second.requests], [[], ['POST']])
})

test("a restored copy at a former server's address gets no request", async () => {
  await using fleet = await startFleet()
  const { api, first, second, path } = fleet
  const before = readFileSync(path, 'utf8')
  first.stop()
  second.config.fleetID = 'copy'
  assert.match(String(await api.request('GET', '/').catch(String)), 'belongs to another fleet')
  assert.equal(second.requests, [])
  assert.is(readFileSync(path, 'utf8'), before)
})

test('a restored fleet that replaces the original at its address is accepted', async () => {
  await using fleet = await startFleet()
  const { api, first, second } = fleet
  first.config.fleetID = 'restored'
  second.stop()
  await api.request('POST', '/')
  assert.equal(first.requests, ['POST'])
})

test.run()
