import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Backend } from '../../../../controllers/endpoint-slices/backends.ts'
import { withdrawIsolated } from '../../../../controllers/endpoint-slices/isolation.ts'
import type { Service } from '../../../../crds/index.ts'
import { selectEndpoints } from '../../../../node-agent/services/endpoints.ts'
import { isolated, withIsolation } from '../../../support/objects/network-conditions.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('endpoints on isolated machines')

function backendOn(nodeName: string, { ready = true, ports = ['http'] } = {}): Backend {
  return {
    endpoint: { addresses: [], nodeName, conditions: { ready, serving: ready, terminating: false } },
    ports: ports.map((name) => ({ name, port: 80, protocol: 'TCP' })),
  }
}

/** The machines to which `client` sends traffic while m3 is isolated. */
function route(client: string, backends: readonly Backend[], spec: object = {}, m3 = isolated(machine('m3'))): string {
  const published = withdrawIsolated({ spec } as Service, backends, (name) => (name === 'm3' ? m3 : undefined))
  const candidates = published.map(({ endpoint }) => ({ endpoint, target: endpoint.nodeName }))
  return selectEndpoints(candidates, client).join()
}

test('only the isolated machine uses its endpoints, and it uses no others', () => {
  const backends = [backendOn('m2'), backendOn('m3')]
  assert.is(route('m1', backends), 'm2')
  assert.is(route('m3', backends), 'm3')
})

test('the last ready endpoint of a Service or of a port stays', () => {
  assert.is(route('m1', [backendOn('m2', { ready: false }), backendOn('m3')]), 'm3')
  assert.is(route('m1', [backendOn('m2'), backendOn('m3', { ports: ['http', 'admin'] })]), 'm2,m3')
})

test('publishNotReadyAddresses keeps every endpoint', () => {
  assert.is(route('m1', [backendOn('m2'), backendOn('m3')], { publishNotReadyAddresses: true }), 'm2,m3')
})

test('a machine with a failed disk uses the endpoints of the others, unless the Service is local', () => {
  const backends = [backendOn('m2'), backendOn('m3')]
  const m3 = withIsolation(machine('m3'), { reason: 'DiskFailure' })
  assert.is(route('m3', backends, {}, m3), 'm2')
  assert.is(route('m3', backends, { internalTrafficPolicy: 'Local' }, m3), 'm3')
  assert.is(route('m1', [backendOn('m3')], {}, m3), 'm3')
})

test.run()
