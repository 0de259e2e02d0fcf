/** The informer sees each change exactly once across restarts of a real API server. */
import { KubeConfig } from '@kubernetes/client-node'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { EVENT_NAMESPACE } from '../../../crds/group.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { createInformer, type Informer } from '../../../lib/client/informer.ts'
import { createElection } from '../../../lib/controller/leader.ts'
import { aborted } from '../../../lib/time/clock.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { log } from '../../support/log.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('informer and election with a real API server')

interface Setup {
  readonly server: TestServer
  readonly client: ApiClient
  /** Stops the server; the returned function starts it on the same port and data. */
  stopServer(): Promise<() => Promise<void>>
}

async function withServer(use: (setup: Setup) => Promise<void>): Promise<void> {
  const dataDir = tempDir()
  const start = (listen: string) => startTestServer({ dataDir, listen, store: 'embedded' })
  let server = await start('127.0.0.1:0')
  const client = connect({ kubeconfigPath: server.kubeconfigPath })
  const stopServer = async () => {
    await server.close()
    return async () => {
      server = await start(new URL(server.url).host)
    }
  }
  try {
    await use({ server, client, stopServer })
  } finally {
    await client.close()
    await server.close()
  }
}

async function withInformer(
  client: ApiClient,
  use: (informer: Informer<Machine>, received: string[]) => Promise<void>,
) {
  const reported: string[] = []
  const informer = createInformer({ client, kind: Machine, log, onChange: (key) => reported.push(key) })
  const stop = new AbortController()
  const running = informer.start(stop.signal)
  try {
    await use(informer, reported)
  } finally {
    stop.abort()
    await running
  }
}

test('every change is observed once across server restarts', () =>
  withServer(async ({ client, stopServer }) => {
    await client.create(Machine, { metadata: { name: 'm0' } })
    await withInformer(client, async (informer, received) => {
      await informer.ready
      for (let round = 1; round <= 3; round++) {
        await client.create(Machine, { metadata: { name: `m${round}` } })
        await until(() => informer.get(`m${round}`), { what: 'the machine made before the restart' })
        const startServer = await stopServer()
        await startServer()
        const label = { metadata: { labels: { round: `${round}` } } }
        await until(() => client.patch(Machine, 'm0', { type: 'merge', body: label }), { what: 'the server back' })
        const isSeen = () => informer.get('m0')?.metadata.labels?.round === `${round}`
        await until(isSeen, { what: 'the change after the restart', timeoutMs: 8_000 })
      }
      assert.equal(received, ['m0', 'm1', 'm0', 'm2', 'm0', 'm3', 'm0'])
    })
  }))

test('a crashed leader is replaced within five seconds', () =>
  withServer(async ({ server, client }) => {
    const kubeconfig = new KubeConfig()
    kubeconfig.loadFromFile(server.kubeconfigPath)
    const ownClient = connect({ kubeconfig })
    const contend = (identity: string, c: ApiClient, signal: AbortSignal) => {
      const lead = () => ({ name: 'work', start: aborted })
      const election = createElection({ client: c, identity, log, lead, name: 'test', namespace: EVENT_NAMESPACE })
      return { election, running: election.start(signal) }
    }
    const stop = new AbortController()
    const first = contend('first', ownClient, stop.signal)
    await until(first.election.isLeader, { what: 'the first leads' })
    const second = contend('second', client, stop.signal)
    // From here on the leader can neither renew nor release its lease, as after kill -9.
    await ownClient.close()
    let sawTwo = false
    const isFollowed = () => {
      sawTwo ||= first.election.isLeader() && second.election.isLeader()
      return second.election.isLeader()
    }
    await until(isFollowed, { what: 'the second leads', timeoutMs: 6_000 })
    assert.not.ok(sawTwo, 'two leaders at once')
    assert.not.ok(first.election.isLeader(), 'the first knows that it lost')
    stop.abort()
    await Promise.all([first.running, second.running])
  }))

test.run()
