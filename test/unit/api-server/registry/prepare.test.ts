import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { StatusError } from '../../../../api-server/registry/errors.ts'
import {
  alignWithPath,
  isNoOp,
  prepareCreate,
  prepareUpdate,
  timestamp,
  updateGeneration,
} from '../../../../api-server/registry/prepare.ts'
import { Lease } from '../../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { UNIT, unitObject } from './with-registry.ts'

const test = suite('server-managed fields')

const STAMP = { uid: 'u1', now: new Date('2026-01-02T03:04:05.678Z') }
const LEASE = Lease as Kind

test('a timestamp is in UTC with second precision', () => assert.is(timestamp(STAMP.now), '2026-01-02T03:04:05Z'))

test('fields that the body omits are filled in from the URL', () => {
  assert.equal(alignWithPath(LEASE, { spec: {} }, 'ns', 'a'), {
    apiVersion: 'coordination.k8s.io/v1',
    kind: 'Lease',
    metadata: { name: 'a', namespace: 'ns' },
    spec: {},
  })
})

const MISFITS: readonly (readonly [string, Kind, unknown, RegExp])[] = [
  ['null', UNIT, null, /must be of type Unit/],
  ['a list', UNIT, [], /must be of type Unit/],
  ['a text', UNIT, 'x', /must be of type Unit/],
  ['another kind', UNIT, { kind: 'Pod' }, /does not match the expected API version/],
  ['another version', UNIT, { apiVersion: 'v2' }, /does not match the expected API version/],
  [
    'another name',
    UNIT,
    { metadata: { name: 'b' } },
    /the name of the object \(b\) does not match the name on the URL \(a\)/,
  ],
  ['another namespace', LEASE, { metadata: { namespace: 'x' } }, /namespace of the provided object does not match/],
  ['metadata that is a list', UNIT, { metadata: [] }, /metadata must be an object/],
  ['metadata that is a string', UNIT, { metadata: 'x' }, /metadata must be an object/],
  ['a name that is a number', UNIT, { metadata: { name: 5 } }, /metadata.name must be a string/],
  [
    'a version that is a number',
    UNIT,
    { metadata: { resourceVersion: 5 } },
    /metadata.resourceVersion must be a string/,
  ],
]

for (const [title, kind, input, message] of MISFITS)
  test(`${title} is refused with 400`, () => {
    const error = failureOf(() => alignWithPath(kind, input, kind === LEASE ? 'ns' : undefined, 'a'))
    assert.is(error.status.code, 400)
    assert.match(error.message, message)
  })

test('a create overwrites uid, creationTimestamp and generation', () => {
  const object = unitObject('a.service', {
    uid: 'mine',
    generation: 7,
    creationTimestamp: '2000-01-01T00:00:00Z',
    deletionTimestamp: '2000-01-01T00:00:00Z',
    selfLink: '/x',
    managedFields: [{}],
    labels: {},
    finalizers: [],
  })
  object.status = { currentState: 'launched' }
  prepareCreate(UNIT, object, STAMP)
  assert.equal(object.metadata, {
    name: 'a.service',
    uid: 'u1',
    creationTimestamp: '2026-01-02T03:04:05Z',
    generation: 1,
  })
  assert.is(object.status, undefined)
})

test('a create must not set resourceVersion', () => {
  const error = failureOf(() => prepareCreate(UNIT, unitObject('a.service', { resourceVersion: '1' }), STAMP))
  assert.equal([error.status.code, error.message], [400, 'resourceVersion should not be set on objects to be created'])
})

test('generateName applies only when name is empty', () => {
  const nameless = { ...unitObject(''), metadata: { generateName: 'gen-' } } as ApiObject
  prepareCreate(UNIT, nameless, STAMP)
  assert.match(nameless.metadata.name, /^gen-.{5}$/)
  const named = unitObject('a.service', { generateName: 'gen-' })
  prepareCreate(UNIT, named, STAMP)
  assert.is(named.metadata.name, 'a.service')
})

const current = (): ApiObject => ({
  ...unitObject('a.service', {
    uid: 'u1',
    resourceVersion: '5',
    generation: 3,
    creationTimestamp: '2026-01-01T00:00:00Z',
  }),
  status: { currentState: 'loaded' },
})

test('an update preserves server-managed fields and status', () => {
  const next = {
    ...unitObject('a.service', { labels: { a: 'b' }, generation: 99, creationTimestamp: '2000-01-01T00:00:00Z' }),
    status: { currentState: 'launched' },
  }
  const prepared = prepareUpdate(UNIT, current(), next, undefined)
  assert.equal(prepared.status, { currentState: 'loaded' })
  assert.equal(prepared.metadata, {
    name: 'a.service',
    labels: { a: 'b' },
    uid: 'u1',
    creationTimestamp: '2026-01-01T00:00:00Z',
    generation: 3,
  })
})

test('a write of the status changes nothing else', () => {
  const next = {
    ...unitObject('a.service', { labels: { a: 'b' } }, { content: 'other' }),
    status: { currentState: 'launched' },
  }
  const { status, ...rest } = prepareUpdate(UNIT, current(), next, 'status')
  const { status: _status, ...before } = current()
  assert.equal(status, { currentState: 'launched' })
  assert.equal(rest, before)
})

test('a status can be removed', () => {
  const { status: _status, ...rest } = current()
  assert.not.ok('status' in prepareUpdate(UNIT, current(), rest as ApiObject, 'status'))
})

test('a different uid fails with 409', () => {
  const error = failureOf(() => prepareUpdate(UNIT, current(), unitObject('a.service', { uid: 'u2' }), undefined))
  assert.is(error.status.code, 409)
})

test('an update cannot set or clear deletionTimestamp', () => {
  const started = prepareUpdate(
    UNIT,
    current(),
    unitObject('a.service', { deletionTimestamp: '2026-01-01T00:00:00Z' }),
    undefined,
  )
  assert.is(started.metadata.deletionTimestamp, undefined)
  const deleting = {
    ...current(),
    metadata: { ...current().metadata, deletionTimestamp: '2026-02-02T00:00:00Z', finalizers: ['a'] },
  }
  const undone = prepareUpdate(UNIT, deleting, unitObject('a.service', { finalizers: ['a'] }), undefined)
  assert.is(undone.metadata.deletionTimestamp, '2026-02-02T00:00:00Z')
})

test('a terminating object can lose finalizers but not gain them', () => {
  const deleting = {
    ...current(),
    metadata: { ...current().metadata, deletionTimestamp: '2026-02-02T00:00:00Z', finalizers: ['a', 'b'] },
  }
  assert.equal(
    prepareUpdate(UNIT, deleting, unitObject('a.service', { finalizers: ['b'] }), undefined).metadata.finalizers,
    ['b'],
  )
  const { status } = failureOf(() =>
    prepareUpdate(UNIT, deleting, unitObject('a.service', { finalizers: ['a', 'c'] }), undefined),
  )
  assert.equal(
    [status.code, status.details?.causes?.[0]?.field, status.details?.causes?.[0]?.reason],
    [422, 'metadata.finalizers', 'FieldValueForbidden'],
  )
  assert.match(status.message ?? '', /no new finalizers can be added if the object is being deleted/)
})

test('generation increases when the spec changes, but not when metadata or status does', () => {
  const generationAfter = (next: ApiObject): number | undefined => {
    updateGeneration(UNIT, current(), next)
    return next.metadata.generation
  }
  assert.is(generationAfter({ ...current(), status: {} }), 3)
  assert.is(generationAfter({ ...current(), metadata: { ...current().metadata, labels: { a: 'b' } } }), 3)
  assert.is(generationAfter({ ...current(), spec: { content: 'other' } }), 4)
  assert.is(generationAfter({ ...current(), extra: 1 }), 4)
})

test('an identical update is a no-op', () => {
  assert.ok(isNoOp(current(), { ...current(), metadata: { ...current().metadata, resourceVersion: '6' } }))
  assert.not.ok(isNoOp(current(), { ...current(), metadata: { ...current().metadata, labels: { a: 'b' } } }))
})

function failureOf(run: () => unknown): StatusError {
  try {
    return assert.unreachable(JSON.stringify(run())) as never
  } catch (error) {
    if (error instanceof StatusError) return error
    throw error
  }
}

test.run()
