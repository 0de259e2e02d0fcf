import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { EndpointSlice } from '../../../../crds/kubernetes/index.ts'
import { createObjectCache, type Informer } from '../../../../lib/client/informer.ts'
import {
  MAX_DEPARTURE_MS,
  PROPAGATION_MS,
  trackDepartingPorts,
  trackRotation,
} from '../../../../node-agent/services/departures.ts'
import type { LocalUnit } from '../../../../node-agent/services/endpoints.ts'
import { deferDepartures } from '../../../../node-agent/units/departures.ts'

const test = suite('leaving a Service')

function buildSlice(resourceVersion: string, uids: readonly string[]): EndpointSlice {
  return {
    metadata: { name: 'web', namespace: 'default', resourceVersion, labels: { 'kubernetes.io/service-name': 'web' } },
    endpoints: uids.map((uid) => ({ nodeName: 'm1', targetRef: { uid }, conditions: { ready: true } })),
  } as unknown as EndpointSlice
}

test('a replica with a peer is in rotation until its withdrawal has propagated', () => {
  let nowMs = 0
  const slices = createObjectCache(pino({ level: 'silent' }))
  const isInRotation = trackRotation(slices as unknown as Informer<EndpointSlice>, 'm1', () => nowMs)
  const listInRotation = (): string[] => ['a', 'b', 'unlisted'].filter(isInRotation)
  slices.replace([buildSlice('1', ['a', 'b'])])
  assert.equal(listInRotation(), ['a', 'b'])
  slices.replace([buildSlice('2', ['b'])])
  assert.equal(listInRotation(), ['a'])
  nowMs = PROPAGATION_MS
  assert.equal(listInRotation(), [])
})

test('a unit restarts even if its endpoint is never withdrawn', () => {
  const unit = { uid: 'a', name: 'a', unitName: 'a.service', reason: 'content changed' }
  const actions = (['install', 'restart'] as const).map((verb) => ({ ...unit, do: verb }))
  const first = deferDepartures(actions, new Map(), () => true, 0)
  assert.equal(first.due, [])
  assert.equal(deferDepartures(actions, first.departingSinceMs, () => true, MAX_DEPARTURE_MS).due, actions)
})

test('the port of a unit that has left is forwarded only while the unit may still run', () => {
  let nowMs = 0
  const ports = trackDepartingPorts(() => nowMs)
  const units = [{ protocol: 'tcp', port: 80, endpoint: '127.0.0.1 . 80' }] as unknown as LocalUnit[]
  ports.extend(units)
  assert.equal(ports.extend([]), units)
  nowMs += ports.nextExpiryMs() ?? 0
  assert.equal(ports.extend([]), [])
  assert.is(ports.nextExpiryMs(), undefined)
})

test.run()
