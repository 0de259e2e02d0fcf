import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Service } from '../../../../crds/kubernetes/index.ts'
import { type ServiceState, statesOf } from '../../../../node-agent/services/endpoints.ts'
import { createListenerCache } from '../../../../node-agent/services/listener-cache.ts'

const test = suite("the cache of the machine's listening sockets")

function buildChanges(nodePort?: number): readonly ServiceState[] {
  const ports = [{ port: 80, protocol: 'TCP', nodePort }]
  const spec = { type: nodePort ? 'NodePort' : 'ClusterIP', ports } as Service['spec']
  return statesOf([{ apiVersion: 'v1', kind: 'Service', metadata: { name: 'web', namespace: 'shop' }, spec }], [])
}

test('a newly published port sees a listener that has just started, and reports it once', async () => {
  let nowMs = 0
  const cache = createListenerCache(() => nowMs)
  cache.read([])('tcp', 0)
  assert.not(cache.takeChange())

  await using server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  assert.is(cache.read(buildChanges(port))('tcp', port, '127.0.0.1'), '127.0.0.1')
  assert.ok(cache.takeChange())

  nowMs += 10_000
  cache.read([])('tcp', port, '127.0.0.1')
  assert.not(cache.takeChange())
})

test('endpoint changes and internal Services reuse the snapshot until it expires', () => {
  let nowMs = 0
  const cache = createListenerCache(() => nowMs)
  const changes = buildChanges(30_080)
  const snapshot = cache.read(changes)
  assert.is(cache.read(changes), snapshot)
  assert.is(cache.read(buildChanges()), snapshot)
  nowMs += 10_000
  assert.is.not(cache.read([]), snapshot)
})

test.run()
