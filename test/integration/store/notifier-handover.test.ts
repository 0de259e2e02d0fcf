// extended, deadline: 180 s
/** Notifications with two API servers on one etcd, of which the sending one is cut off. */
import { once } from 'node:events'
import { cpSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { hostname } from 'node:os'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Lease } from '../../../crds/index.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { startEtcd } from '../../support/etcd/etcd.ts'
import { startReceiver } from '../../support/network/receiver.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('the handover of notifications', { needs: ['etcd'] })
const STORE = 'controlplane/store'
const LEASE = ['flotilla-notifier', { namespace: 'kube-system' }] as const
const timeoutMs = 60_000

/** Forwards connections to `target`, unless it is cut. */
async function startLink(target: URL) {
  const sockets = new Set<Socket>()
  let isCut = false
  const server = createServer((client) => {
    if (isCut) return void client.destroy()
    const upstream = connect(Number(target.port), target.hostname)
    for (const socket of [client, upstream]) sockets.add(socket.on('error', () => undefined))
    client.pipe(upstream).pipe(client)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const cut = (): void => {
    isCut = true
    for (const socket of sockets) socket.destroy()
  }
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    cut,
    repair: () => (isCut = false),
    [Symbol.dispose]: () => {
      cut()
      server.close()
    },
  }
}

test('a server that was cut off names itself, and resolves its outage after another has taken over', async () => {
  await using etcd = await startEtcd()
  using link = await startLink(new URL(etcd.url))
  await using receiver = await startReceiver()
  const options = { store: 'etcd', advertise: '127.0.0.1' } as const
  await using first = await startTestServer({ ...options, etcd: { endpoints: [link.url] } })
  await receiver.addTo(first, 'hook', '--after', '0s')
  await until(() => receiver.about('controlplane/leader').length > 0, { what: 'the first message', timeoutMs })
  const dataDir = tempDir()
  cpSync(join(first.dataDir, 'pki'), join(dataDir, 'pki'), { recursive: true })
  await using second = await startTestServer({ ...options, etcd: { endpoints: [etcd.url] }, dataDir })
  const readHolder = async () => (await second.admin.get(Lease, ...LEASE)).spec?.holderIdentity
  const firstHolder = await readHolder()

  link.cut()
  const findMessages = () => receiver.messages().filter(({ object }) => object === STORE)
  const problem = await until(() => findMessages()[0], { what: 'the outage', timeoutMs })
  assert.match(problem.text, `PROBLEM: ${STORE} is unavailable to the reporting server`)
  assert.match(problem.text, `server ${hostname()} gets no answer from the store`)
  // This saves the wait for its expiry.
  await second.admin.delete(Lease, ...LEASE)
  await until(async () => (await readHolder()) !== firstHolder, { what: 'the takeover', timeoutMs })

  receiver.respond = (response) => response.writeHead(503).end()
  link.repair()
  const isRefused = () =>
    receiver.requests.some(({ body }) => body.includes(problem.id ?? '') && body.includes('RESOLVED'))
  await until(isRefused, { what: 'an attempt to send the resolution', timeoutMs })
  receiver.respond = (response) => response.end()
  const resolution = await until(() => findMessages()[1], { what: 'the resolution', timeoutMs })
  assert.equal([resolution.type, resolution.id], ['resolved', problem.id])
})

test.run()
