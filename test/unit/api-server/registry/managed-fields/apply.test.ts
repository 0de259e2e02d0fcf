import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { StatusError } from '../../../../../api-server/registry/errors.ts'
import { type Applied, applyConfiguration } from '../../../../../api-server/registry/managed-fields/apply.ts'
import { compare } from '../../../../../api-server/registry/managed-fields/compare.ts'
import { formatFieldPath, pathsOf } from '../../../../../api-server/registry/managed-fields/field-set.ts'
import {
  type Entry,
  entriesAfterUpdate,
  MAX_UPDATE_ENTRIES,
  type Owner,
} from '../../../../../api-server/registry/managed-fields/ownership.ts'
import { TOY } from './toy-type.ts'

const test = suite('field ownership')

type Json = Record<string, unknown>
interface State {
  readonly object: Json | undefined
  readonly entries: readonly Entry[]
}

const NEW: State = { object: undefined, entries: [] }
const at = (second: number) => `2026-01-01T00:00:${String(second).padStart(2, '0')}Z`

const ownerOf = (manager: string, operation: Owner['operation']): Owner => ({ manager, operation, apiVersion: 'x/v1' })

function apply(state: State, manager: string, config: Json, { force = false, second = 1 } = {}): State {
  const { object, entries }: Applied = applyConfiguration({
    type: TOY,
    live: state.object,
    config,
    entries: state.entries,
    owner: ownerOf(manager, 'Apply'),
    force,
    time: at(second),
    title: 'default/web; x/v1, Kind=Toy',
  })
  return { object, entries }
}

function update(state: State, manager: string, after: Json, second = 1): State {
  const owner = ownerOf(manager, 'Update')
  const { object: before, entries } = state
  return {
    object: after,
    entries: entriesAfterUpdate({
      change: compare(TOY, before, after),
      isNew: before === undefined,
      entries,
      owner,
      time: at(second),
    }),
  }
}

/** `Apply m1: .image .replicas`, one line an entry. */
const owners = ({ entries }: State) =>
  entries.map(({ manager, operation, fieldsV1 }) =>
    [`${operation} ${manager}:`, ...[...pathsOf(fieldsV1)].map(formatFieldPath)].join(' '),
  )

function refusal(run: () => unknown): StatusError['status'] {
  try {
    run()
  } catch (error) {
    if (error instanceof StatusError) return error.status
    throw error
  }
  throw new Error('nothing was refused')
}

test('an apply that creates an object owns exactly the fields of its configuration', () => {
  const created = apply(NEW, 'm1', { image: 'a', labels: { x: '1' } })
  assert.equal(created.object, { image: 'a', labels: { x: '1' } })
  assert.equal(owners(created), ['Apply m1: .image .labels.x'])
})

test('applying the same configuration again changes nothing, including the timestamp', () => {
  const created = apply(NEW, 'm1', { image: 'a', env: [{ name: 'x', value: '1' }] })
  const again = apply(created, 'm1', { image: 'a', env: [{ name: 'x', value: '1' }] }, { second: 30 })
  assert.equal(again, created)
  assert.is(again.entries[0], created.entries[0])
})

test('changing fields of other managers fails and lists all conflicts', () => {
  const created = apply(NEW, 'm1', { image: 'a', replicas: 1, labels: { x: '1' } })
  const status = refusal(() => apply(created, 'm2', { image: 'b', replicas: 2, labels: { y: '1' } }))
  assert.equal([status.code, status.reason], [409, 'Conflict'])
  assert.is(status.message, 'Apply failed with 2 conflicts: conflicts with "m1":\n- .image\n- .replicas')
  assert.equal(status.details, {
    causes: [
      { reason: 'FieldManagerConflict', message: 'conflict with "m1"', field: '.image' },
      { reason: 'FieldManagerConflict', message: 'conflict with "m1"', field: '.replicas' },
    ],
  })
})

test('a single conflict is reported in one line, with the API version of an updater', () => {
  const created = update(NEW, 'kubectl-edit', { image: 'a' })
  const status = refusal(() => apply(created, 'm2', { image: 'b' }))
  assert.is(status.message, 'Apply failed with 1 conflict: conflict with "kubectl-edit" using x/v1: .image')
})

test('conflicts with several managers are listed by manager', () => {
  const created = apply(apply(NEW, 'm2', { image: 'a' }), 'm1', { replicas: 1 })
  const status = refusal(() => apply(created, 'm3', { image: 'b', replicas: 2 }))
  const text = 'Apply failed with 2 conflicts: conflicts with "m1":\n- .replicas\nconflicts with "m2":\n- .image'
  assert.is(status.message, text)
})

test('force takes ownership from other managers', () => {
  const created = apply(NEW, 'm1', { image: 'a', replicas: 1 })
  const taken = apply(created, 'm2', { image: 'b' }, { force: true })
  assert.equal(taken.object, { image: 'b', replicas: 1 })
  assert.equal(owners(taken), ['Apply m1: .replicas', 'Apply m2: .image'])
})

test('equal values are co-owned and remain until the last owner drops them', () => {
  const both = apply(apply(NEW, 'm1', { image: 'a', replicas: 1 }), 'm2', { image: 'a' })
  assert.equal(owners(both), ['Apply m1: .image .replicas', 'Apply m2: .image'])
  const one = apply(both, 'm1', { replicas: 1 })
  assert.equal(one.object, { image: 'a', replicas: 1 })
  assert.equal(owners(one), ['Apply m1: .replicas', 'Apply m2: .image'])
  const none = apply(one, 'm2', { args: ['x'] })
  assert.equal(none.object, { replicas: 1, args: ['x'] })
})

test('a field dropped from the configuration is removed, with its unused parent', () => {
  const created = apply(NEW, 'm1', {
    image: 'a',
    labels: { x: '1' },
    env: [{ name: 'x' }, { name: 'y' }],
    set: ['p', 'q'],
  })
  const less = apply(created, 'm1', { image: 'a', env: [{ name: 'y' }], set: ['q'] })
  assert.equal(less.object, { image: 'a', env: [{ name: 'y' }], set: ['q'] })
  assert.equal(owners(less), ['Apply m1: .image .env[name="y"] .env[name="y"].name .set[="q"]'])
})

test('a map is kept while other managers own entries in it', () => {
  const both = apply(apply(NEW, 'm1', { labels: { x: '1' } }), 'm2', { labels: { y: '2' }, image: 'a' })
  assert.equal(apply(both, 'm1', { replicas: 1 }).object, { labels: { y: '2' }, image: 'a', replicas: 1 })
})

test('a shared list element is kept without the dropped fields', () => {
  const one = apply(NEW, 'm1', { env: [{ name: 'x', value: '1' }] })
  const both = apply(one, 'm2', { env: [{ name: 'x', more: '2' }] })
  assert.equal(apply(both, 'm1', { image: 'a' }).object, { env: [{ name: 'x', more: '2' }], image: 'a' })
})

test('a dropped struct is removed together with its defaults', () => {
  const created = apply(NEW, 'm1', { rolling: { surge: '1' } })
  const withDefault: State = { ...created, object: { rolling: { surge: '1', skew: 'default' } } }
  assert.equal(apply(withDefault, 'm1', { image: 'a' }).object, { image: 'a' })
})

test('an update takes ownership of only the fields that it changes', () => {
  const both = apply(apply(NEW, 'm1', { image: 'a', replicas: 1 }), 'm2', { image: 'a' })
  const changed = update(both, 'editor', { image: 'b', replicas: 1 })
  assert.equal(owners(changed), ['Apply m1: .replicas', 'Update editor: .image'])
})

test('a manager without fields is removed', () => {
  const created = apply(NEW, 'm1', { image: 'a' })
  assert.equal(owners(update(created, 'editor', { image: 'b' })), ['Update editor: .image'])
})

test('fields removed by an update have no owner', () => {
  const created = apply(NEW, 'm1', { image: 'a', labels: { x: '1', y: '2' } })
  assert.equal(owners(update(created, 'editor', { image: 'a', labels: { y: '2' } })), ['Apply m1: .image .labels.y'])
  assert.equal(owners(update(created, 'editor', {})), [])
})

test('a no-op update returns the same entries', () => {
  const created = apply(NEW, 'm1', { image: 'a' })
  assert.is(update(created, 'editor', { image: 'a' }, 50).entries, created.entries)
})

test('the timestamp changes only with the manager’s own changes', () => {
  const first = update(NEW, 'editor', { image: 'a', replicas: 1 }, 1)
  const second = update(first, 'editor', { image: 'b', replicas: 1 }, 2)
  assert.equal(
    second.entries.map(({ time }) => time),
    [at(2)],
  )
  const third = update(second, 'other', { image: 'b', replicas: 2 }, 3)
  assert.equal(
    third.entries.map(({ manager, time }) => [manager, time]),
    [
      ['editor', at(2)],
      ['other', at(3)],
    ],
  )
})

test('an update that creates an object also owns its maps', () => {
  const created = update(NEW, 'creator', { labels: { x: '1' }, env: [{ name: 'a' }] })
  assert.equal(JSON.parse(JSON.stringify(created.entries[0]?.fieldsV1)), {
    'f:env': { '.': {}, 'k:{"name":"a"}': { '.': {}, 'f:name': {} } },
    'f:labels': { '.': {}, 'f:x': {} },
  })
})

test('an object without managedFields is untracked until the first apply', () => {
  const untracked: State = { object: { image: 'a', replicas: 1 }, entries: [] }
  assert.equal(owners(update(untracked, 'editor', { image: 'b' })), [])
  assert.equal(owners(apply(untracked, 'm1', { image: 'a' })), [
    'Apply m1: .image',
    'Update before-first-apply: .image .replicas',
  ])
  assert.is(refusal(() => apply(untracked, 'm1', { image: 'b' })).code, 409)
})

test('an eleventh update manager causes the two oldest entries to be merged', () => {
  let state: State = update(NEW, 'm0', { free: {} }, 0)
  for (let n = 1; n <= MAX_UPDATE_ENTRIES; n++) {
    const free = { ...(state.object?.free as object), [`key${n}`]: n }
    state = update(state, `m${n}`, { free }, n)
  }
  const managers = state.entries.map(({ manager }) => manager)
  assert.equal(managers, ['ancient-changes', 'm2', 'm3', 'm4', 'm5', 'm6', 'm7', 'm8', 'm9', 'm10'])
  assert.is(owners(state)[0], 'Update ancient-changes: .free .free.key1')
  assert.is(state.entries[0]?.time, at(1))
  const more = update(state, 'm11', { free: { ...(state.object?.free as object), key11: 11 } }, 11)
  assert.is(owners(more)[0], 'Update ancient-changes: .free .free.key1 .free.key2')
})

test('duplicate keys in a configuration are rejected by name', () => {
  const status = refusal(() => apply(NEW, 'm1', { env: [{ name: 'a' }, { name: 'a' }] }))
  assert.is(status.code, 400)
  const text =
    'failed to create typed patch object (default/web; x/v1, Kind=Toy): .env: duplicate entries for key [name="a"]'
  assert.is(status.message, text)
})

test('applies by one manager in several API versions share one entry', () => {
  const created = apply(NEW, 'm1', { image: 'a' })
  const owner: Owner = { manager: 'm1', operation: 'Apply', apiVersion: 'x/v2' }
  const common = { type: TOY, live: created.object, config: { image: 'b' }, force: false, time: at(2), title: '' }
  const { entries } = applyConfiguration({ ...common, entries: created.entries, owner })
  assert.equal(
    entries.map(({ apiVersion }) => apiVersion),
    ['x/v2'],
  )
})

test.run()
