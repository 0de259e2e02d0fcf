/**
 * Who manages which fields: what `metadata.managedFields` says after a write, and how clients may write it. The list is
 * taken out of an object while it is checked and compared, because it is the server's own and often larger than the
 * rest. The clock is an argument.
 */
import type { ApiObject, Kind, Metadata } from '../../../crds/kind.ts'
import { badRequest, invalidRequest, type StatusError } from '../errors.ts'
import { countValues } from '../json-scan.ts'
import { timestamp } from '../prepare.ts'
import { type Comparison, compare, isNothing, sameJson } from './compare.ts'
import {
  type Budget,
  difference,
  EMPTY,
  type FieldSet,
  inOrder,
  isEmpty,
  MAX_FIELDS,
  MalformedFieldsError,
  OversizedFieldsError,
  parseFieldSet,
  union,
} from './field-set.ts'
import { isMap, objectType } from './schema.ts'

/** A write whose result is known: what became of the object, both states without managedFields. */
export interface Write {
  readonly kind: Kind
  /** Undefined: the object is being made. */
  readonly before: ApiObject | undefined
  readonly after: ApiObject
  /** managedFields of the object before; asked for only where they matter. */
  readonly held: () => unknown
  /** managedFields as the write has them. */
  readonly given: unknown
  readonly now: Date
}

/**
 * Who manages what after a write; undefined: whoever did before. Throws 400 or 422 for managedFields that no client may
 * write.
 */
export type Ownership = (write: Write) => readonly Entry[] | undefined

/** Who writes, and through which subresource, if any. */
export interface Writer {
  /** fieldManager, or what stands before the slash of the User-Agent. */
  readonly manager: string
  readonly subresource?: string | undefined
}

export function ownerOf(kind: Kind, operation: Owner['operation'], { manager, subresource }: Writer): Owner {
  return { manager, operation, apiVersion: kind.apiVersion, ...(subresource && { subresource }) }
}

/** The ownership of a create, an update, and any patch but apply. Through a subresource nobody writes the list itself. */
export function updatedBy(writer: Writer): Ownership {
  return ({ kind, before, after, held, given, now }) => {
    const change = compare(objectType(kind), before, after)
    const said = writer.subresource === undefined ? given : undefined
    if (isNothing(change) && (said === undefined || said === null)) return undefined
    const entries = givenEntries(said, storedEntries(held()))
    const owner = ownerOf(kind, 'Update', writer)
    return entriesAfterUpdate({ change, isNew: before === undefined, entries, owner, time: timestamp(now) })
  }
}

/** What the server does on its own account. */
const BY_SERVER = updatedBy({ manager: 'flotilla-server' })

/** An apply works ownership out together with the object. */
export const AS_APPLIED: Ownership = ({ given }) => storedEntries(given)

/** Takes the list out of the metadata and returns it, where it has been looked at. */
export function takeManagedFields(metadata: Metadata): unknown {
  const given = Object.keys(metadata).includes('managedFields') ? metadata.managedFields : undefined
  delete metadata.managedFields
  return given
}

/**
 * Enters in `after` who manages what now. True when the write is none: the object `isSame` and so is ownership, but for
 * its times.
 */
export function recordOwnership(ownership: Ownership = BY_SERVER, write: Write, isSame: boolean): boolean {
  const held = once(() => storedEntries(write.held()))
  const entries = ownership({ ...write, held })
  if (isSame && (entries === undefined || sameOwnership(held(), entries))) return true
  const list = entries ?? held()
  if (list.length > 0) write.after.metadata = { managedFields: list as Entry[], ...write.after.metadata }
  return false
}

function once<T>(make: () => T): () => T {
  let made: { readonly value: T } | undefined
  return () => {
    made ??= { value: make() }
    return made.value
  }
}

function sameOwnership(held: readonly Entry[], entries: readonly Entry[]): boolean {
  return (
    held === entries || (held.length === entries.length && held.every((entry, at) => sameEntry(entry, entries[at])))
  )
}

function sameEntry(a: Entry, b: Entry | undefined): boolean {
  return a === b || (b !== undefined && sameJson({ ...a, time: '' }, { ...b, time: '' }))
}

/** Who acts, and how: what tells entries apart. Applies count as one over all versions of a kind. */
export interface Owner {
  readonly manager: string
  readonly operation: 'Apply' | 'Update'
  readonly apiVersion: string
  readonly subresource?: string
}

/** An entry as it is stored and shown, members in the order that Kubernetes gives them. */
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
  const fieldsV1 = inOrder(fields)
  return { manager, operation, apiVersion, time, fieldsType: 'FieldsV1', fieldsV1, ...(subresource && { subresource }) }
}

/** The entry with other fields: itself when they are the same, undefined when none are left. */
export function withFields(entry: Entry, fields: FieldSet): Entry | undefined {
  if (fields === entry.fieldsV1) return entry
  return isEmpty(fields) ? undefined : { ...entry, fieldsV1: inOrder(fields) }
}

/** Applies first, then by time, then by name. The same list when it is in order already. */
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

/** A list that is empty, or of one empty entry, says: forget who manages what. */
function isReset(managedFields: unknown): boolean {
  if (!Array.isArray(managedFields)) return false
  const [first] = managedFields
  return managedFields.length === 0 || (managedFields.length === 1 && isMap(first) && Object.keys(first).length === 0)
}

const MAX_ENTRIES = 1_000

/**
 * What a write makes the entries to begin with: those that the client sent, where it sent any that can be read; else
 * those that are `stored`. Throws 400 for what has not the form of managedFields, 422 for what is too large.
 */
export function givenEntries(given: unknown, stored: readonly Entry[]): readonly Entry[] {
  if (given === undefined || given === null || sameJson(given, stored)) return stored
  if (!Array.isArray(given)) throw badRequest('metadata.managedFields must be a list')
  if (isReset(given)) return []
  if (given.length > MAX_ENTRIES) throw oversized(`must not have more than ${MAX_ENTRIES} entries`)
  // The stored entries may exceed the limit, and a client may send them back edited or outdated.
  const budget: Budget = { fields: Math.max(MAX_FIELDS, 2 * countValues(JSON.stringify(stored))) }
  try {
    return unique(given.map((entry) => parseEntry(entry, budget)))
  } catch (error) {
    if (error instanceof OversizedFieldsError) throw oversized(error.message)
    if (error instanceof MalformedFieldsError) return stored
    throw error
  }
}

function oversized(why: string): StatusError {
  const field = 'metadata.managedFields'
  const message = `Too long: ${why}`
  return invalidRequest(`${field}: ${message}`, [{ reason: 'FieldValueTooLong', message, field }])
}

function parseEntry(value: unknown, budget: Budget): Entry {
  if (!isMap(value)) throw badRequest('metadata.managedFields must be a list of objects')
  const [manager, apiVersion] = [text(value, 'manager'), text(value, 'apiVersion')]
  const [operation, fieldsType] = [text(value, 'operation'), text(value, 'fieldsType')]
  const [time, subresource] = [text(value, 'time'), text(value, 'subresource')]
  if (operation !== 'Apply' && operation !== 'Update')
    throw new MalformedFieldsError('operation must be Apply or Update')
  if (fieldsType !== 'FieldsV1') throw new MalformedFieldsError('fieldsType must be FieldsV1')
  if (time !== '' && Number.isNaN(Date.parse(time))) throw badRequest(`metadata.managedFields: ${time} is no time`)
  return {
    manager,
    operation,
    apiVersion,
    ...(time !== '' && { time: `${new Date(time).toISOString().slice(0, 19)}Z` }),
    fieldsType: 'FieldsV1',
    fieldsV1: inOrder(parseFieldSet(value.fieldsV1 ?? EMPTY, budget)),
    ...(subresource !== '' && { subresource }),
  }
}

function text(entry: Readonly<Record<string, unknown>>, field: string): string {
  const value = entry[field] ?? ''
  if (typeof value !== 'string') throw badRequest(`metadata.managedFields: ${field} must be a string`)
  return value
}

/** Of two entries of one owner the later one counts; entries without fields say nothing. */
function unique(entries: readonly Entry[]): readonly Entry[] {
  const last = entries.filter((entry, at) => !entries.slice(at + 1).some((later) => isOwnedBy(later, entry)))
  return last.filter(({ fieldsV1 }) => !isEmpty(fieldsV1))
}

interface Update {
  /** What the write did to the object. */
  readonly change: Comparison
  /** The object is being made. */
  readonly isNew: boolean
  readonly entries: readonly Entry[]
  readonly owner: Owner
  /** RFC 3339, whole seconds. */
  readonly time: string
}

/** So many Update entries are kept apart; the oldest beyond them become one, or an object grew with every client. */
export const MAX_UPDATE_ENTRIES = 10
const ANCIENT = 'ancient-changes'

/** `entries` itself when nobody's ownership, and no time, is other than before. */
export function entriesAfterUpdate({ change, isNew, entries, owner, time }: Update): readonly Entry[] {
  if (isNothing(change)) return entries
  const { changed, removed } = change
  // Where nobody is tracked, nobody was wanted to be: only an apply, or a new object, begins.
  if (entries.length === 0) return isNew ? [entryOf(owner, time, changed)] : entries
  const others = entries.filter((entry) => !isOwnedBy(entry, owner))
  const own = entries.find((entry) => isOwnedBy(entry, owner))
  const left = others.flatMap((entry) => withFields(entry, difference(lessOf(entry, changed), removed)) ?? [])
  const mine = afterOwnUpdate(own, changed, removed, owner, time)
  return capped(sortEntries(mine ? [...left, mine] : left))
}

function lessOf({ fieldsV1 }: Entry, changed: FieldSet): FieldSet {
  return difference(fieldsV1, changed)
}

function afterOwnUpdate(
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

/** The oldest Update entries of one version are merged until there are few enough. */
function capped(entries: readonly Entry[]): readonly Entry[] {
  const updates = entries.filter(({ operation }) => operation === 'Update')
  let surplus = updates.length - MAX_UPDATE_ENTRIES
  if (surplus <= 0) return entries
  // Sorted by time: what comes first is oldest.
  const ancient = new Map<string, Entry>()
  const gone = new Set<Entry>()
  for (const entry of updates) {
    if (surplus <= 0) break
    const bucket = ancient.get(entry.apiVersion)
    gone.add(entry)
    if (bucket !== undefined) surplus--
    ancient.set(entry.apiVersion, mergedInto(bucket, entry))
  }
  const buckets = [...ancient.values()]
  return sortEntries([...entries.filter((entry) => !gone.has(entry)), ...buckets])
}

/** The first of a version stays what it is until another joins it. */
function mergedInto(bucket: Entry | undefined, entry: Entry): Entry {
  if (bucket === undefined) return entry
  const { apiVersion, time = '' } = entry
  const owner: Owner = { manager: ANCIENT, operation: 'Update', apiVersion }
  return entryOf(owner, time, union(bucket.fieldsV1, entry.fieldsV1))
}
