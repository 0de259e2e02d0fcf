/** Ownership invariants that hold after any sequence of writes by several managers. */
import fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { StatusError } from '../../../../../api-server/registry/errors.ts'
import { applyConfiguration, merge } from '../../../../../api-server/registry/managed-fields/apply.ts'
import { allFields, compare, fieldsOf } from '../../../../../api-server/registry/managed-fields/compare.ts'
import {
  difference,
  EMPTY,
  type FieldSet,
  formatFieldPath,
  intersection,
  pathsOf,
  union,
} from '../../../../../api-server/registry/managed-fields/field-set.ts'
import {
  type Entry,
  entriesAfterUpdate,
  isOwnedBy,
  type Owner,
} from '../../../../../api-server/registry/managed-fields/ownership.ts'
import { propertyRuns } from '../../../../support/inputs/input-counts.ts'
import { TOY } from './toy-type.ts'

const test = suite('ownership after any writes')

type Json = Record<string, unknown>

const word = fc.constantFrom('a', 'b', 'c')
const optional = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined })
const keyed = <T>(value: fc.Arbitrary<T>, key: (one: T) => unknown) =>
  fc.uniqueArray(value, { minLength: 1, maxLength: 3, selector: key })

const variable = fc.record({ name: word, value: word, more: word }, { requiredKeys: ['name'] })
const port = fc.record({ port: fc.constantFrom(1, 2), protocol: fc.constantFrom('TCP', 'UDP') })
/** Lists that are owned per element are never empty here: as in Kubernetes, an empty list claims no fields. */
const anyObject: fc.Arbitrary<Json> = fc
  .record({
    image: optional(word),
    replicas: optional(fc.nat(2)),
    labels: optional(fc.dictionary(word, word, { minKeys: 1 })),
    env: optional(keyed(variable, ({ name }) => name)),
    ports: optional(keyed(port, (one) => JSON.stringify(one))),
    set: optional(fc.uniqueArray(word, { minLength: 1 })),
    args: optional(fc.array(word, { maxLength: 2 })),
    rolling: optional(fc.record({ surge: word, skew: word }, { requiredKeys: [] })),
    free: optional(fc.dictionary(word, fc.oneof(word, fc.dictionary(word, word), fc.array(word)))),
  })
  .map((object) => JSON.parse(JSON.stringify(object)) as Json)

interface Write {
  readonly manager: string
  readonly do: 'apply' | 'force' | 'update'
  readonly object: Json
}

const anyWrite: fc.Arbitrary<Write> = fc.record({
  manager: fc.constantFrom('m1', 'm2', 'm3'),
  do: fc.constantFrom('apply', 'force', 'update'),
  object: anyObject,
})
const anyWrites = fc.array(anyWrite, { minLength: 1, maxLength: 8 })

interface State {
  readonly object: Json | undefined
  readonly entries: readonly Entry[]
}

const ownerOf = (manager: string, operation: Owner['operation']): Owner => ({ manager, operation, apiVersion: 'x/v1' })

function write(state: State, { manager, do: mode, object }: Write, second: number): State {
  const time = `2026-01-01T00:00:${String(second).padStart(2, '0')}Z`
  const { entries } = state
  if (mode === 'update') {
    const owner = ownerOf(manager, 'Update')
    const change = compare(TOY, state.object, object)
    const next = entriesAfterUpdate({ change, isNew: state.object === undefined, entries, owner, time })
    return { object, entries: next }
  }
  const common = { type: TOY, live: state.object, config: object, entries, time, title: '' }
  return applyConfiguration({ ...common, owner: ownerOf(manager, 'Apply'), force: mode === 'force' })
}

/** Runs the writes; a conflict leaves everything as it was. */
function run(writes: readonly Write[], check: (before: State, after: State, one: Write) => void = () => {}): State {
  return writes.reduce<State>(
    (state, one, at) => {
      const frozen = JSON.stringify(state)
      try {
        const after = write(state, one, at)
        check(state, after, one)
        return after
      } catch (error) {
        if (!(error instanceof StatusError) || error.status.code !== 409) throw error
        return state
      } finally {
        assert.is(JSON.stringify(state), frozen, 'a write changed what it was given')
      }
    },
    { object: undefined, entries: [] },
  )
}

const show = (set: FieldSet) => [...pathsOf(set)].map(formatFieldPath)
const owned = (entries: readonly Entry[]) => entries.reduce((all, { fieldsV1 }) => union(all, fieldsV1), EMPTY)
/** Without the paths of maps and lists themselves, which applies do not own. */
const leaves = (object: unknown) => show(fieldsOf(TOY, object).set)

test('a create owns the same fields as an update of an empty object', () => {
  fc.assert(
    fc.property(anyObject, (object) => {
      assert.equal(show(allFields(TOY, object)), show(compare(TOY, {}, object).changed))
    }),
    propertyRuns(2_000, 11),
  )
})

test('only existing fields are owned, and no entry is empty or duplicated', () => {
  fc.assert(
    fc.property(anyWrites, (writes) => {
      run(writes, (_before, { object, entries }) => {
        assert.equal(show(difference(owned(entries), union(allFields(TOY, object), fieldsOf(TOY, object).set))), [])
        assert.ok(entries.every(({ fieldsV1 }) => Object.keys(fieldsV1).length > 0))
        const names = entries.map(({ manager, operation }) => `${operation} ${manager}`)
        assert.is(new Set(names).size, names.length)
      })
    }),
    propertyRuns(300),
  )
})

/** A map or list that an update emptied remains, without an owner. */
function withoutEmptyMaps(value: unknown): unknown {
  if (value === null || typeof value !== 'object' || Array.isArray(value)) return value
  const entries = Object.entries(value).map(([key, inner]) => [key, withoutEmptyMaps(inner)])
  const full = entries.filter(([, inner]) => JSON.stringify(inner) !== '{}')
  return Object.fromEntries(full)
}

test('every field has an owner', () => {
  fc.assert(
    fc.property(anyWrites, (writes) => {
      const { object, entries } = run(writes)
      const all = new Set(show(owned(entries)))
      assert.equal(
        leaves(withoutEmptyMaps(object)).filter((path) => !all.has(path)),
        [],
      )
    }),
    propertyRuns(300),
  )
})

test('after an apply the object matches the configuration, and the manager owns exactly its fields', () => {
  fc.assert(
    fc.property(anyWrites, (writes) => {
      run(writes, (_before, { object, entries }, { do: mode, manager, object: config }) => {
        if (mode === 'update') return
        assert.equal(show(compare(TOY, object, merge(TOY, object, config)).changed), [])
        const own = entries.find((entry) => entry.manager === manager && entry.operation === 'Apply')
        assert.equal(show(own?.fieldsV1 ?? EMPTY), leaves(config))
      })
    }),
    propertyRuns(300),
  )
})

test('an apply that is repeated changes nothing at all', () => {
  fc.assert(
    fc.property(anyWrites, (writes) => {
      run(writes, (_before, after, one) => {
        if (one.do === 'update') return
        const again = write(after, { ...one, do: 'apply' }, 59)
        assert.equal(again, after)
      })
    }),
    propertyRuns(300),
  )
})

/** The manager that created a list element can remove it, including fields that other managers set in it. */
test('an apply without force takes no remaining field from another manager', () => {
  fc.assert(
    fc.property(anyWrites, (writes) => {
      run(writes, (before, after, { do: mode, manager }) => {
        if (mode !== 'apply') return
        const isThere = allFields(TOY, after.object)
        for (const held of before.entries) {
          if (held.manager === manager && held.operation === 'Apply') continue
          const now = after.entries.find((one) => isOwnedBy(one, held))?.fieldsV1 ?? EMPTY
          assert.equal(show(intersection(difference(held.fieldsV1, now), isThere)), [])
          assert.equal(show(difference(now, held.fieldsV1)), [])
        }
      })
    }),
    propertyRuns(300),
  )
})

test.run()
