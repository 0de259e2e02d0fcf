/** Which workloads an agent watches for its NetworkPolicies, and which of their changes make it plan again. */
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Namespace, type NetworkPolicy, Pod } from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import { createWorkloadCache } from '../../../node-agent/network-policy/workload-cache.ts'
import type { Workload } from '../../../node-agent/network-policy/workloads.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { until } from '../../support/until.ts'

const test = suite('the workloads of NetworkPolicies')
const log = pino({ level: 'silent' })
let server: TestServer
let admin: ApiClient
let count = 0

test.before(async () => {
  server = await startTestServer()
  admin = server.admin
})

test.after(async () => {
  await server[Symbol.asyncDispose]()
})

/** A machine and a namespace of their own, with a policy that admits the pods of `client` to those of `web`. */
async function setUp(rules: object = { ingress: [{ from: [{ podSelector: { matchLabels: { app: 'client' } } }] }] }) {
  const namespace = `test-${++count}`
  await admin.create(Namespace, { metadata: { name: namespace } })
  const spec = { podSelector: { matchLabels: { app: 'web' } }, ...rules }
  const policies = [{ metadata: { name: 'web', namespace }, spec } as unknown as NetworkPolicy]
  const state = { fleetWatches: 0, changes: 0, skewMs: 0, starting: [] as Workload[] }
  const watch: ApiClient['watch'] = async (kind, options) => {
    const weight = kind.kind === 'Pod' && options.fieldSelector === undefined ? 1 : 0
    state.fleetWatches += weight
    await admin.watch(kind, options).finally(() => (state.fleetWatches -= weight))
  }
  const cache = createWorkloadCache({
    client: { ...admin, watch },
    machineName: namespace,
    subnets: () => [],
    starting: () => state.starting,
    onChange: () => state.changes++,
    clock: { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + state.skewMs },
    log,
  })
  const patch = (name: string, body: object) =>
    admin.patch(Pod, name, { namespace, type: 'merge', body, ...('status' in body && { subresource: 'status' }) })
  const run = async (app: string, podIP: string, nodeName = 'elsewhere'): Promise<void> => {
    const containers = [{ name: 'main', image: 'main:1' }]
    await admin.create(Pod, { metadata: { name: app, namespace, labels: { app } }, spec: { nodeName, containers } })
    await patch(app, { status: { phase: 'Running', podIP } })
  }
  const peers = () =>
    cache
      .snapshot(policies)
      ?.parties.flatMap((party) => (party.namespace === namespace ? party.addresses : []))
      .toSorted()
      .join()
  const hasPeers = (expected: string) => until(() => peers() === expected, { what: `the peers are "${expected}"` })
  const sync = () => cache.sync(() => policies)
  return { namespace, state, run, patch, peers, hasPeers, sync, [Symbol.asyncDispose]: cache.stop }
}

test('all pods are watched only while a policy of a local pod selects peers', async () => {
  await using machine = await setUp()
  const { namespace, state, run, hasPeers } = machine
  await run('client', '10.1.0.1')
  await run('unselected', '10.1.0.2', namespace)
  await hasPeers('')
  assert.is(state.fleetWatches, 0)
  await run('web', '10.1.0.3', namespace)
  await hasPeers('10.1.0.1')
  await admin.delete(Pod, 'web', { namespace, graceSeconds: 0 })
  await hasPeers('')
  assert.is(state.fleetWatches, 1)
  state.skewMs = 3_600_000
  await until(() => machine.peers() === '' && state.fleetWatches === 0, { what: 'the watch has stopped' })
})

test('only a change to the address or the selection of a peer makes the agent plan again', async () => {
  await using machine = await setUp()
  const { namespace, state, run, patch, hasPeers } = machine
  await run('web', '10.2.0.1', namespace)
  await run('client', '10.2.0.2')
  await hasPeers('10.2.0.2')
  state.changes = 0
  await run('other', '10.2.0.3')
  await patch('client', { metadata: { annotations: { changed: 'yes' } } })
  await patch('other', { metadata: { labels: { app: 'client' } } })
  await hasPeers('10.2.0.2,10.2.0.3')
  assert.is(state.changes, 1)
  await patch('client', { metadata: { labels: { app: 'former' } } })
  await hasPeers('10.2.0.3')
})

test('the peers of a starting pod are known before the API shows that pod', async () => {
  await using machine = await setUp()
  const { namespace, state, run, hasPeers } = machine
  await run('client', '10.3.0.1')
  await hasPeers('')
  state.starting = [{ uid: 'starting', namespace, labels: { app: 'web' }, addresses: ['10.3.0.2'], ports: [] }]
  await machine.sync()
  assert.is(machine.peers(), '10.3.0.1')
})

test('a named egress port without peers refers to every pod', async () => {
  await using machine = await setUp({ egress: [{ ports: [{ port: 'http' }] }] })
  await machine.run('web', '10.4.0.1', machine.namespace)
  await machine.run('other', '10.4.0.2')
  await machine.hasPeers('10.4.0.1,10.4.0.2')
})

test.run()
