import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { BATCH_MS, FIRST_ENDPOINT_BATCH_MS, maxBatchDelayMs } from '../../../../controllers/endpoint-slices/batching.ts'
import { hasLostAddress } from '../../../../controllers/endpoint-slices/legacy-endpoints.ts'
import type { EndpointSlice, Endpoints, Service } from '../../../../crds/kubernetes/index.ts'

const test = suite('batching of endpoint updates')

const endpoint = (host: number, ready: boolean, serving = ready, terminating = false) => ({
  addresses: [`10.244.1.${host}`],
  conditions: { ready, serving, terminating },
})
const READY = endpoint(2, true)
const STARTING = endpoint(3, false)
const TERMINATING = endpoint(4, false, true, true)

function delayMs(listed: (typeof READY)[], current: (typeof READY)[], spec = {}): number {
  const backends = current.map((each) => ({ endpoint: each, ports: [] }))
  return maxBatchDelayMs({ spec } as Service, [{ endpoints: listed } as EndpointSlice], backends)
}

test('additions can wait, but the first ready address only briefly', () => {
  assert.is(delayMs([READY, endpoint(3, true)], [READY, endpoint(3, true), endpoint(5, true)]), BATCH_MS)
  assert.is(maxBatchDelayMs({ spec: {} } as Service, [], []), BATCH_MS)
  assert.is(delayMs([STARTING], [READY]), FIRST_ENDPOINT_BATCH_MS)
})

test('a change of the ports cannot wait', () => {
  const slice = { endpoints: [READY], ports: [{ name: '', port: 80 }] } as EndpointSlice
  const backends = [{ endpoint: READY, ports: [{ name: '', protocol: 'TCP', port: 8080 }] }]
  assert.is(maxBatchDelayMs({ spec: {} } as Service, [slice], backends), 0)
})

test('the loss of a ready address cannot wait', () => {
  assert.is(delayMs([READY, STARTING], [READY]), BATCH_MS)
  assert.is(delayMs([READY, STARTING], [STARTING]), 0)
  assert.is(delayMs([READY], [endpoint(2, false, true)]), 0)
})

test('the loss of a terminating address waits only if no proxy can be using it', () => {
  assert.is(delayMs([READY, TERMINATING], [READY]), BATCH_MS)
  assert.is(delayMs([TERMINATING], []), 0)
  assert.is(delayMs([READY, TERMINATING], [READY], { externalTrafficPolicy: 'Local' }), 0)
})

test('the replacement of a terminating address that is in use cannot wait', () => {
  assert.is(delayMs([TERMINATING], [TERMINATING, READY]), 0)
})

test('the loss of an address on an isolated machine cannot wait', () => {
  assert.is(delayMs([READY, endpoint(5, false, true)], [READY]), 0)
})

test('the second ready address cannot wait, because it may replace the first', () => {
  assert.is(delayMs([READY], [READY, endpoint(3, true)]), 0)
})

test('the loss of an address that only the Endpoints list is detected', () => {
  const stored = { subsets: [{ addresses: [{ ip: '10.244.1.2' }] }] } as Endpoints
  assert.not.ok(hasLostAddress(stored, [{ endpoint: READY, ports: [] }]))
  assert.ok(hasLostAddress(stored, [{ endpoint: endpoint(2, false), ports: [] }]))
})

test.run()
