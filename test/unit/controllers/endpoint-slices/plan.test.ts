import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Endpoint } from '../../../../controllers/endpoint-slices/backends.ts'
import { type Action, type Group, plan } from '../../../../controllers/endpoint-slices/plan.ts'
import type { EndpointSlice } from '../../../../crds/kubernetes/index.ts'

const test = suite('slices of a Service')

const HTTP = [{ name: '', port: 80, protocol: 'TCP' }]
const LABELS = { app: 'web' }

const endpoint = (at: number, ready = true): Endpoint => ({
  addresses: [`10.1.${at >> 8}.${at & 255}`],
  conditions: { ready },
  targetRef: { kind: 'Pod', uid: `pod-${at}` },
})
const range = (from: number, to: number) => Array.from({ length: to - from }, (_, at) => endpoint(from + at))
const group = (endpoints: readonly Endpoint[], ports = HTTP): Group => ({ addressType: 'IPv4', ports, endpoints })

/** Returns the slices after the actions are applied. */
function after(slices: readonly EndpointSlice[], actions: readonly Action[]): EndpointSlice[] {
  const next = new Map(slices.map((slice) => [slice.metadata.name, slice]))
  for (const action of actions) {
    const name = action.do === 'create' ? `s${next.size}` : action.slice.metadata.name
    if (action.do === 'delete') next.delete(name)
    else {
      const { labels, ...content } = structuredClone(action.content)
      const head = { apiVersion: 'discovery.k8s.io/v1', kind: 'EndpointSlice', metadata: { name, labels } }
      next.set(name, { ...head, ...content } as unknown as EndpointSlice)
    }
  }
  return [...next.values()]
}

const step = (slices: readonly EndpointSlice[], ...groups: Group[]) => {
  const actions = plan({ groups, labels: LABELS }, slices)
  return { done: actions.map((action) => action.do), slices: after(slices, actions) }
}
const sizes = (slices: readonly EndpointSlice[]) => slices.map(({ endpoints }) => endpoints.length)

test('no slice exceeds a hundred endpoints, and a second plan is empty', () => {
  const first = step([], group(range(0, 250)))
  assert.equal(sizes(first.slices), [100, 100, 50])
  assert.equal(step(first.slices, group(range(0, 250))).done, [])
})

test('one change rewrites one slice, regardless of the input order', () => {
  const { slices } = step([], group(range(0, 250)))
  const changed = range(0, 250).toReversed()
  changed[100] = endpoint(149, false)
  assert.equal(step(slices, group(changed)).done, ['update'])
})

test('a new endpoint fills the slot of a removed one', () => {
  const { slices } = step([], group(range(0, 200)))
  const next = step(slices, group([...range(0, 50), ...range(51, 201)]))
  assert.equal([next.done, sizes(next.slices)], [['update'], [100, 100]])
})

test('a port change updates the existing slice, so that endpoints never disappear', () => {
  const { slices } = step([], group(range(0, 3)))
  const other = [{ name: '', port: 81, protocol: 'TCP' }]
  const next = step(slices, group(range(0, 3), other))
  assert.equal([next.done, next.slices[0]?.ports], [['update'], other])
})

test('endpoints with different ports get their own slice, which is deleted with the last of them', () => {
  const other = [{ name: '', port: 81, protocol: 'TCP' }]
  const both = step([], group(range(0, 2)), group(range(2, 3), other))
  assert.equal(sizes(both.slices), [2, 1])
  assert.equal(step(both.slices, group(range(0, 2))).done, ['delete'])
})

test('a Service without endpoints has one empty slice', () => {
  const { slices } = step([], group(range(0, 150)))
  const empty = step(slices, group([], []))
  assert.equal([empty.done, sizes(empty.slices)], [['update', 'delete'], [0]])
  assert.equal(step(empty.slices, group([], [])).done, [])
})

test('all slices are deleted when none is needed', () => {
  const { slices } = step([], group(range(0, 150)))
  assert.equal(step(slices).done, ['delete', 'delete'])
})

test.run()
