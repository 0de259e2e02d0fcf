/**
 * Tracks field ownership in `metadata.managedFields`. The list is removed from the object during validation and
 * comparison, because the server maintains it and it is often larger than the rest. Pure functions.
 */

import type { ApiObject, Kind, Metadata } from '../../../crds/kind/kind.ts'
import { isRecord } from '../../../crds/kind/record.ts'
import { countValues } from '../../../lib/encoding/json-scan.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import { once } from '../../../lib/util/memoize.ts'
import { badRequest, invalidRequest, type StatusError } from '../errors.ts'
import { timestamp } from '../prepare.ts'
import { type Comparison, compare, isEmptyComparison } from './compare.ts'
import {
  type Budget,
  difference,
  EMPTY,
  type FieldSet,
  isEmpty,
  MAX_FIELDS,
  MalformedFieldsError,
  OversizedFieldsError,
  parseFieldSet,
  sortFieldSet,
  union,
} from './field-set.ts'
import { objectType } from './schema.ts'

/** A write with the object before and after it, both without managedFields. */
export interface Write {
  readonly kind: Kind
  /** Undefined on create. */
  readonly before: ApiObject | undefined
  readonly after: ApiObject
  /** The stored managedFields, parsed on demand. */
  readonly storedFields: () => unknown
  /** The managedFields in the request. */
  readonly submittedFields: unknown
  readonly now: Date
}

/** Computes managedFields after a write; undefined means unchanged. Throws 400 or 422 for invalid managedFields. */
export type Ownership = (write: Write) => readonly Entry[] | undefined

export interface Writer {
  /** fieldManager, or the User-Agent up to the first slash. */
  readonly manager: string
  readonly subresource?: string | undefined
}

export function ownerOf(kind: Kind, operation: Owner['operation'], { manager, subresource }: Writer): Owner {
  return { manager, operation, apiVersion: kind.apiVersion, ...(subresource && { subresource }) }
}

/** Ownership for create, update and every patch except apply. Subresource writes cannot set managedFields. */
export function updatedBy(writer: Writer): Ownership {
  return ({ kind, before, after, storedFields, submittedFields, now }) => {
    const change = compare(objectType(kind), before, after)
    const submitted = writer.subresource === undefined ? submittedFields : undefined
    if (isEmptyComparison(change) && (submitted === undefined || submitted === null)) return undefined
    const entries = resolveSubmittedEntries(submitted, storedEntries(storedFields()))
    const owner = ownerOf(kind, 'Update', writer)
    return entriesAfterUpdate({ change, isNew: before === undefined, entries, owner, time: timestamp(now) })
  }
}

/** Ownership for the server's own writes. */
const BY_SERVER = updatedBy({ manager: 'flotilla-server' })

/** Server-side apply has already computed the entries. */
export const APPLY_OWNERSHIP: Ownership = ({ submittedFields }) => storedEntries(submittedFields)

/** Removes managedFields from the metadata. Returns them only if they were accessed or set. */
export function takeManagedFields(metadata: Metadata): unknown {
  const given = Object.keys(metadata).includes('managedFields') ? metadata.managedFields : undefined
  delete metadata.managedFields
  return given
}

/**
 * Sets managedFields in `after`. Returns true for a no-op: the object `isSame`, and so is ownership apart from
 * timestamps.
 */
export function recordOwnership(ownership: Ownership = BY_SERVER, write: Write, isSame: boolean): boolean {
  const storedFields = once(() => storedEntries(write.storedFields()))
  const entries = ownership({ ...write, storedFields })
  if (isSame && (entries === undefined || sameOwnership(storedFields(), entries))) return true
  const list = entries ?? storedFields()
  if (list.length > 0) write.after.metadata = { managedFields: list as Entry[], ...write.after.metadata }
  return false
}

function sameOwnership(held: readonly Entry[], entries: readonly Entry[]): boolean {
  return (
    held === entries || (held.length === entries.length && held.every((entry, at) => sameEntry(entry, entries[at])))
  )
}

function sameEntry(a: Entry, b: Entry | undefined): boolean {
  return a === b || (b !== undefined && sameJson({ ...a, time: '' }, { ...b, time: '' }))
}

/** The identity of an entry. Apply entries ignore `apiVersion`. */
export interface Owner {
  readonly manager: string
  readonly operation: 'Apply' | 'Update'
  readonly apiVersion: string
  readonly subresource?: string
}

/** An entry as stored and served, with members in Kubernetes' order. */
export interface Entry extends Owner {
  /** When the manager last added, changed or removed a field; RFC 3339, whole seconds. */
  readonly time?: string
  readonly fieldsType: 'FieldsV1'
  readonly fieldsV1: FieldSet
}

export function isOwnedBy(entry: Owner, owner: Owner): boolean {
  return (
    entry.manager === owner.manager &&
    entry.operation === owner.operation &&
    (entry.operation === 'Apply' || entry.apiVersion === owner.apiVersion) &&
    (entry.subresource ?? '') === (owner.subresource ?? '')
  )
}

export function entryOf({ manager, operation, apiVersion, subresource }: Owner, time: string, fields: FieldSet): Entry {
  const fieldsV1 = sortFieldSet(fields)
  return { manager, operation, apiVersion, time, fieldsType: 'FieldsV1', fieldsV1, ...(subresource && { subresource }) }
}

/** Returns `entry` itself if the fields are unchanged, undefined if none are left. */
export function withFields(entry: Entry, fields: FieldSet): Entry | undefined {
  if (fields === entry.fieldsV1) return entry
  return isEmpty(fields) ? undefined : { ...entry, fieldsV1: sortFieldSet(fields) }
}

/** Sorts Apply entries first, then by time, then by name. Returns the same list if it is already sorted. */
export function sortEntries(entries: readonly Entry[]): readonly Entry[] {
  const isSorted = entries.every((entry, at) => at === 0 || compareEntries(entries[at - 1] ?? entry, entry) <= 0)
  return isSorted ? entries : entries.toSorted(compareEntries)
}

function compareEntries(a: Entry, b: Entry): number {
  return (
    order(a.operation, b.operation) ||
    order(a.time ?? '', b.time ?? '') ||
    order(a.manager, b.manager) ||
    order(a.apiVersion, b.apiVersion) ||
    order(a.subresource ?? '', b.subresource ?? '')
  )
}

function order(a: string, b: string): number {
  return a === b ? 0 : a < b ? -1 : 1
}

/** Entries that were checked when they were stored. */
export function storedEntries(managedFields: unknown): readonly Entry[] {
  return Array.isArray(managedFields) ? (managedFields as Entry[]) : []
}

/** An empty list, or a list of one empty entry, clears managedFields. */
function isReset(managedFields: unknown): boolean {
  if (!Array.isArray(managedFields)) return false
  const [first] = managedFields
  return (
    managedFields.length === 0 || (managedFields.length === 1 && isRecord(first) && Object.keys(first).length === 0)
  )
}

const MAX_ENTRIES = 1_000

/**
 * The entries that an update starts from: the client's if they are present and valid, otherwise `stored`. Throws 400
 * for wrong types, 422 if they are too large.
 */
export function resolveSubmittedEntries(given: unknown, stored: readonly Entry[]): readonly Entry[] {
  if (given === undefined || given === null || sameJson(given, stored)) return stored
  if (!Array.isArray(given)) throw badRequest('metadata.managedFields must be a list')
  if (isReset(given)) return []
  if (given.length > MAX_ENTRIES) throw managedFieldsTooLong(`must not have more than ${MAX_ENTRIES} entries`)
  // The stored entries may exceed the limit, and a client may send them back edited or outdated.
  const budget: Budget = { fields: Math.max(MAX_FIELDS, 2 * countValues(JSON.stringify(stored))) }
  try {
    return unique(given.map((entry) => parseEntry(entry, budget)))
  } catch (error) {
    if (error instanceof OversizedFieldsError) throw managedFieldsTooLong(error.message)
    if (error instanceof MalformedFieldsError) return stored
    throw error
  }
}

function managedFieldsTooLong(why: string): StatusError {
  const field = 'metadata.managedFields'
  const message = `Too long: ${why}`
  return invalidRequest(`${field}: ${message}`, [{ reason: 'FieldValueTooLong', message, field }])
}

function parseEntry(value: unknown, budget: Budget): Entry {
  if (!isRecord(value)) throw badRequest('metadata.managedFields must be a list of objects')
  const [manager, apiVersion] = [text(value, 'manager'), text(value, 'apiVersion')]
  const [operation, fieldsType] = [text(value, 'operation'), text(value, 'fieldsType')]
  const [time, subresource] = [text(value, 'time'), text(value, 'subresource')]
  if (operation !== 'Apply' && operation !== 'Update')
    throw new MalformedFieldsError('operation must be Apply or Update')
  if (fieldsType !== 'FieldsV1') throw new MalformedFieldsError('fieldsType must be FieldsV1')
  if (time !== '' && Number.isNaN(Date.parse(time)))
    throw badRequest(`metadata.managedFields: ${time} is not a valid time`)
  return {
    manager,
    operation,
    apiVersion,
    ...(time !== '' && { time: `${new Date(time).toISOString().slice(0, 19)}Z` }),
    fieldsType: 'FieldsV1',
    fieldsV1: sortFieldSet(parseFieldSet(value.fieldsV1 ?? EMPTY, budget)),
    ...(subresource !== '' && { subresource }),
  }
}

function text(entry: Readonly<Record<string, unknown>>, field: string): string {
  const value = entry[field] ?? ''
  if (typeof value !== 'string') throw badRequest(`metadata.managedFields: ${field} must be a string`)
  return value
}

/** Keeps the last entry of each owner, and drops entries without fields. */
function unique(entries: readonly Entry[]): readonly Entry[] {
  const last = entries.filter((entry, at) => !entries.slice(at + 1).some((later) => isOwnedBy(later, entry)))
  return last.filter(({ fieldsV1 }) => !isEmpty(fieldsV1))
}

interface Update {
  readonly change: Comparison
  readonly isNew: boolean
  readonly entries: readonly Entry[]
  readonly owner: Owner
  /** RFC 3339, whole seconds. */
  readonly time: string
}

/** Older Update entries beyond this count are merged, so that an object does not grow with every client. */
export const MAX_UPDATE_ENTRIES = 10
const ANCIENT = 'ancient-changes'

/** Returns `entries` itself if no ownership or timestamp changes. */
export function entriesAfterUpdate({ change, isNew, entries, owner, time }: Update): readonly Entry[] {
  if (isEmptyComparison(change)) return entries
  const { changed, removed } = change
  // Only a create or an apply starts tracking an object that has no managedFields.
  if (entries.length === 0) return isNew ? [entryOf(owner, time, changed)] : entries
  const others = entries.filter((entry) => !isOwnedBy(entry, owner))
  const own = entries.find((entry) => isOwnedBy(entry, owner))
  const left = others.flatMap((entry) => withFields(entry, difference(fieldsWithout(entry, changed), removed)) ?? [])
  const writerEntry = updateWriterEntry(own, changed, removed, owner, time)
  return capUpdateEntries(sortEntries(writerEntry ? [...left, writerEntry] : left))
}

function fieldsWithout({ fieldsV1 }: Entry, changed: FieldSet): FieldSet {
  return difference(fieldsV1, changed)
}

function updateWriterEntry(
  own: Entry | undefined,
  changed: FieldSet,
  removed: FieldSet,
  owner: Owner,
  time: string,
): Entry | undefined {
  if (own === undefined) return isEmpty(changed) ? undefined : entryOf(owner, time, changed)
  const fields = union(difference(own.fieldsV1, removed), changed)
  const entry = withFields(own, fields)
  return entry === undefined || isEmpty(changed) || entry.time === time ? entry : { ...entry, time }
}

/** Merges the oldest Update entries of each version until their number is within the limit. */
function capUpdateEntries(entries: readonly Entry[]): readonly Entry[] {
  const updates = entries.filter(({ operation }) => operation === 'Update')
  let surplus = updates.length - MAX_UPDATE_ENTRIES
  if (surplus <= 0) return entries
  // The entries are sorted oldest first.
  const ancient = new Map<string, Entry>()
  const dropped = new Set<Entry>()
  for (const entry of updates) {
    if (surplus <= 0) break
    const bucket = ancient.get(entry.apiVersion)
    dropped.add(entry)
    if (bucket !== undefined) surplus--
    ancient.set(entry.apiVersion, mergeOldEntry(bucket, entry))
  }
  const buckets = [...ancient.values()]
  return sortEntries([...entries.filter((entry) => !dropped.has(entry)), ...buckets])
}

/** The oldest entry of a version keeps its manager until a second is merged into it. */
function mergeOldEntry(bucket: Entry | undefined, entry: Entry): Entry {
  if (bucket === undefined) return entry
  const { apiVersion, time = '' } = entry
  const owner: Owner = { manager: ANCIENT, operation: 'Update', apiVersion }
  return entryOf(owner, time, union(bucket.fieldsV1, entry.fieldsV1))
}
