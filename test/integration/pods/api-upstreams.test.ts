/** The API relay's failover between servers. */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { KubeConfig } from '@kubernetes/client-node'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { serverOf } from '../../../lib/client/server-addresses.ts'
import { ServerConnection } from '../../../lib/client/server-connection.ts'
import { createServerList } from '../../../lib/client/server-list.ts'
import { createUpstreams } from '../../../node-agent/pods/api-upstreams.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { until } from '../../support/until.ts'

const test = suite('API relay upstreams')
const WAIT = { timeoutMs: 60_000 }

/** Starts with a connection to a server that accepts connections but never responds. */
async function startOnHungServer({ hasAlternative }: { readonly hasAlternative: boolean }) {
  const healthy = await startTestServer()
  const kubeconfig = new KubeConfig()
  kubeconfig.loadFromFile(healthy.kubeconfigPath)
  const accepted: Socket[] = []
  const hung = createServer((socket) => accepted.push(socket.on('error', () => undefined)))
  await once(hung.listen(0, '127.0.0.1'), 'listening')
  const hungAddress = { host: '127.0.0.1', port: (hung.address() as AddressInfo).port }
  const servers = createServerList([hungAddress])
  const upstreams = createUpstreams(servers)
  const watch = await upstreams.open()
  if (hasAlternative) servers.replace([hungAddress, serverOf(kubeconfig)])
  const stop = new AbortController()
  const monitoring = upstreams.monitor((address) => new ServerConnection(kubeconfig, address), stop.signal)
  const dispose = async (): Promise<void> => {
    stop.abort()
    await monitoring
    hung.close()
    for (const socket of [watch, ...accepted]) socket.destroy()
    await healthy[Symbol.asyncDispose]()
  }
  return { upstreams, watch, hung, accepted, healthyPort: serverOf(kubeconfig).port, [Symbol.asyncDispose]: dispose }
}

test('connections move from a hung server to a healthy one', async () => {
  await using relay = await startOnHungServer({ hasAlternative: true })
  await until(() => relay.watch.destroyed, { what: 'the watch is closed', ...WAIT })
  const next = await relay.upstreams.open()
  const port = next.remotePort
  next.destroy()
  assert.is(port, relay.healthyPort)
})

test('the only server keeps its connections while it is slow, and loses them once it is unreachable', async () => {
  await using relay = await startOnHungServer({ hasAlternative: false })
  // The watch, the three connections of the first check, and one of the second.
  await until(() => relay.accepted.length >= 5, { what: 'a second check', ...WAIT })
  assert.not(relay.watch.destroyed)
  relay.hung.close()
  await until(() => relay.watch.destroyed, { what: 'the watch is closed', ...WAIT })
  assert.match(await relay.upstreams.open().then(String, String), 'ECONNREFUSED')
})

test.run()
