/** Parses and validates query parameters, DeleteOptions (from the body, the query or both) and the field manager. */

import type { Kind } from '../../crds/kind/kind.ts'
import { isRecord } from '../../crds/kind/record.ts'
import { CHECK_REVERT } from '../../lib/client/history.ts'
import { isTrue } from '../../lib/http/query.ts'
import { memoize } from '../../lib/util/memoize.ts'
import type { Propagation } from '../registry/deletion.ts'
import type { Filter } from '../registry/entry.ts'
import {
  badRequest,
  type Cause,
  forbiddenValue,
  formatErrorValue,
  invalidOptions,
  invalidValue,
  type OptionsKind,
  unsupportedValue,
} from '../registry/errors.ts'
import type { ListOptions } from '../registry/list.ts'
import { type Ownership, updatedBy, type Writer } from '../registry/managed-fields/ownership.ts'
import { parseFieldSelector, parseLabelSelector } from '../registry/selectors.ts'
import type { FieldValidation } from '../registry/validate.ts'
import type { DeleteOptions } from '../registry/writes.ts'
import type { Call } from './call.ts'
import type { ResourceRequest } from './request.ts'

/** Returns undefined for "any version": absent, empty or 0. Throws 400. */
export function parseVersion(text: string | null): bigint | undefined {
  if (text === null || text === '' || text === '0') return undefined
  if (!/^\d{1,19}$/.test(text))
    throw badRequest(`Invalid value: ${formatErrorValue(text)}: resourceVersion must be a number`)
  return BigInt(text)
}

/** Parses an int64 with Go's error messages. Negative values become 0. */
function parseCount(text: string | null): number | undefined {
  if (text === null || text === '') return undefined
  const parseError = (why: string) => badRequest(`strconv.ParseInt: parsing ${formatErrorValue(text)}: ${why}`)
  if (!/^[-+]?\d+$/.test(text)) throw parseError('invalid syntax')
  if (text.length > MAX_DIGITS || BigInt.asIntN(64, BigInt(text)) !== BigInt(text))
    throw parseError('value out of range')
  return Math.max(0, Number(text))
}

/** Longer numbers are out of range or zero-padded. */
const MAX_DIGITS = 40

export function parseFilter(query: URLSearchParams, kind: Kind, { namespace, name }: ResourceRequest): Filter {
  const labels = query.get('labelSelector')
  const fields = query.get('fieldSelector')
  const byName = name === undefined ? [] : [{ path: 'metadata.name', value: name, equal: true }]
  return {
    namespace,
    labels: labels ? parseLabelSelector(labels) : undefined,
    fields: [...byName, ...(fields ? parseFieldSelector(fields, kind) : [])],
  }
}

export function parseListOptions(query: URLSearchParams, request: ResourceRequest): ListOptions {
  const text = query.get('resourceVersion')
  const match = query.get('resourceVersionMatch')
  const continueToken = query.get('continue') || undefined
  refuse(matchCauses(text, match, continueToken))
  if (query.has('sendInitialEvents'))
    refuse([forbiddenValue('sendInitialEvents', 'sendInitialEvents is forbidden for list')])
  if (continueToken && text && text !== '0')
    throw badRequest('specifying resource version is not allowed when using continue')
  return {
    ...parseFilter(query, request.kind, request),
    limit: parseCount(query.get('limit')),
    continueToken,
    version: parseVersion(text),
    exact: match === 'Exact',
  }
}

function refuse(causes: readonly Cause[]): void {
  if (causes.length > 0) throw invalidOptions('ListOptions', ...causes)
}

const MATCH = 'resourceVersionMatch'
const MATCH_CONTINUE = forbiddenValue(MATCH, 'resourceVersionMatch is forbidden when continue is provided')

function matchCauses(version: string | null, match: string | null, continueToken: string | undefined): Cause[] {
  if (!match) return []
  const causes: Cause[] = []
  const forbid = (why: string) => causes.push(forbiddenValue(MATCH, why))
  if (!version) forbid('resourceVersionMatch is forbidden unless resourceVersion is provided')
  if (continueToken) causes.push(MATCH_CONTINUE)
  if (match !== 'Exact' && match !== 'NotOlderThan')
    causes.push(unsupportedValue(MATCH, match, ['Exact', 'NotOlderThan', '']))
  if (match === 'Exact' && version === '0') forbid('resourceVersionMatch "exact" is forbidden for resourceVersion "0"')
  return causes
}

export interface WatchParameters {
  readonly filter: Filter
  /** Start after this version. `now` sends only future changes; undefined sends the current objects first. */
  readonly after: bigint | 'now' | undefined
  readonly bookmarks: boolean
  /** A longer time between bookmarks, from Flotilla's parameter `bookmarkSeconds`. */
  readonly bookmarkMs: number
  readonly initialEventsEnd: boolean
  readonly timeoutMs: number
}

const MIN_WATCH_MS = 30 * 60_000
/** Caps the requested timeout, because timers overflow after 24 days. */
const MAX_WATCH_MS = 24 * 3_600_000

export function parseWatch(query: URLSearchParams, request: ResourceRequest): WatchParameters {
  const parameter = query.get('sendInitialEvents')
  const initial = parameter === null ? undefined : isTrue(parameter)
  const bookmarks = isTrue(query.get('allowWatchBookmarks'))
  refuse(initialEventsCauses(initial, query.get('resourceVersionMatch') || undefined, bookmarks))
  if (query.get('resourceVersionMatch') && query.get('continue')) refuse([MATCH_CONTINUE])
  const timeoutSeconds = parseCount(query.get('timeoutSeconds'))
  const version = parseVersion(query.get('resourceVersion'))
  return {
    filter: parseFilter(query, request.kind, request),
    after: initial === undefined ? version : initial ? undefined : (version ?? 'now'),
    bookmarks,
    bookmarkMs: Math.min((parseCount(query.get('bookmarkSeconds')) ?? 0) * 1000, MAX_WATCH_MS),
    initialEventsEnd: initial === true,
    timeoutMs: timeoutSeconds ? Math.min(timeoutSeconds * 1000, MAX_WATCH_MS) : MIN_WATCH_MS * (1 + Math.random()),
  }
}

function initialEventsCauses(initial: boolean | undefined, match: string | undefined, bookmarks: boolean): Cause[] {
  const causes: Cause[] = []
  const forbid = (field: string, why: string) => causes.push(forbiddenValue(field, why))
  if (initial !== undefined && match !== 'NotOlderThan')
    forbid(MATCH, 'sendInitialEvents requires setting resourceVersionMatch to NotOlderThan')
  if (initial === undefined && match !== undefined)
    forbid(MATCH, 'resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided')
  if (match !== undefined && match !== 'NotOlderThan') causes.push(unsupportedValue(MATCH, match, ['NotOlderThan']))
  // A bookmark marks the end of the initial events.
  if (initial && !bookmarks) forbid('sendInitialEvents', 'sendInitialEvents requires setting allowWatchBookmarks')
  return causes
}

export interface WriteParameters {
  readonly dryRun: boolean
  readonly checksRevert: boolean
  readonly fieldValidation: FieldValidation
}

export function parseWrite(query: URLSearchParams, options: OptionsKind): WriteParameters {
  const fieldValidation = query.get('fieldValidation') || 'Warn'
  if (!isFieldValidation(fieldValidation))
    throw invalidOptions(
      options,
      unsupportedValue('fieldValidation', fieldValidation, ['', 'Ignore', 'Strict', 'Warn']),
    )
  const dryRun = parseDryRun(query.getAll('dryRun'), options)
  return { dryRun, checksRevert: dryRun && query.get(CHECK_REVERT) === 'true', fieldValidation }
}

/** `All` is the only valid value. It may be repeated, in the query or in DeleteOptions. */
export function parseDryRun(values: readonly string[], options: OptionsKind): boolean {
  const isBad = values.some((value) => value !== 'All' && value !== '')
  if (isBad) throw invalidOptions(options, unsupportedValue('dryRun', values, ['All']))
  return values.includes('All')
}

function isFieldValidation(text: string): text is FieldValidation {
  return text === 'Strict' || text === 'Warn' || text === 'Ignore'
}

const POLICIES: readonly Propagation[] = ['Foreground', 'Background', 'Orphan']

/** Throws 400 for a wrong type and 422 for a wrong value, so that a malformed precondition is never ignored. */
export function parseDeleteOptions(query: URLSearchParams, body: unknown): DeleteOptions {
  if (!isRecord(body)) throw badRequest('DeleteOptions must be an object')
  checkType(body)
  const propagation = propagationOf(query, body)
  const graceSeconds = gracePeriod(body.gracePeriodSeconds ?? query.get('gracePeriodSeconds') ?? undefined)
  const dryRun = parseDryRun([...query.getAll('dryRun'), ...strings('dryRun', body.dryRun ?? [])], 'DeleteOptions')
  const preconditions = body.preconditions ?? {}
  if (!isRecord(preconditions)) throw badRequest('DeleteOptions: preconditions must be an object')
  const uid = text('preconditions.uid', preconditions.uid)
  const resourceVersion = text('preconditions.resourceVersion', preconditions.resourceVersion)
  const named = { ...(uid && { uid }), ...(resourceVersion && { resourceVersion }) }
  return { dryRun, graceSeconds, propagation, preconditions: named }
}

function checkType({ kind = 'DeleteOptions', apiVersion = '' }: Record<string, unknown>): void {
  if (kind !== 'DeleteOptions' || typeof apiVersion !== 'string')
    throw badRequest(`the object provided is unrecognized (must be of type DeleteOptions)`)
}

/** Returns undefined if the client specifies no policy. */
function propagationOf(query: URLSearchParams, body: Record<string, unknown>): Propagation | undefined {
  const field = 'propagationPolicy'
  const policy = body.propagationPolicy ?? query.get(field) ?? undefined
  const orphan = orphanDependents(query, body)
  const known = POLICIES.find((one) => one === policy)
  const causes: Cause[] = []
  if (policy !== undefined && orphan !== undefined)
    causes.push(invalidValue(field, policy, 'orphanDependents and deletionPropagation cannot be both set'))
  if (policy !== undefined && known === undefined) causes.push(unsupportedValue(field, policy, [...POLICIES, 'nil']))
  if (causes.length > 0) throw invalidOptions('DeleteOptions', ...causes)
  return orphan === undefined ? known : orphan ? 'Orphan' : 'Background'
}

/** The deprecated form of Orphan and Background. */
function orphanDependents(query: URLSearchParams, body: Record<string, unknown>): boolean | undefined {
  const parameter = query.get('orphanDependents')
  const specified = body.orphanDependents ?? (parameter === null ? undefined : isTrue(parameter))
  if (specified === undefined || typeof specified === 'boolean') return specified
  throw badRequest('DeleteOptions: orphanDependents must be true or false')
}

function gracePeriod(seconds: unknown): number | undefined {
  if (seconds === undefined) return undefined
  const count = typeof seconds === 'string' && /^-?\d{1,9}$/.test(seconds) ? Number(seconds) : seconds
  if (!Number.isInteger(count)) throw badRequest('DeleteOptions: gracePeriodSeconds must be a whole number')
  // As in Kubernetes, where older clients sent -1 for "immediately".
  return Number(count) < 0 ? 1 : Number(count)
}

function text(field: string, value: unknown): string | undefined {
  if (value === undefined || value === null) return undefined
  if (typeof value !== 'string') throw badRequest(`DeleteOptions: ${field} must be a string`)
  return value
}

function strings(field: string, value: unknown): string[] {
  if (Array.isArray(value) && value.every((one) => typeof one === 'string')) return value
  throw badRequest(`DeleteOptions: ${field} must be a list of strings`)
}

type Options = 'CreateOptions' | 'UpdateOptions' | 'PatchOptions'

/** The field ownership of a create, update or non-apply patch. Throws 422 for an invalid manager name. */
export function ownershipOf(call: Call, options: Options): Ownership {
  const manager = call.query.get('fieldManager')
  if (options === 'PatchOptions' && call.query.get('force') !== null)
    throw optionError(options, 'force', 'FieldValueForbidden', 'Forbidden: may not be specified for non-apply patch')
  return updatedBy({
    manager: manager ? checkManager(manager, options) : managerOfUserAgent(call.request.headers['user-agent']),
    subresource: call.target.subresource,
  })
}

/** The manager of a server-side apply. Throws 422 if it is missing: unowned fields could never be removed. */
export function applyManagerOf({ query, target }: Call): Writer {
  const manager = query.get('fieldManager')
  if (!manager)
    throw optionError(
      'PatchOptions',
      'fieldManager',
      'FieldValueRequired',
      'Required value: is required for apply patch',
    )
  return { manager: checkManager(manager, 'PatchOptions'), subresource: target.subresource }
}

export function isForced({ query }: Call): boolean {
  return isTrue(query.get('force'))
}

const MAX_MANAGER_LENGTH = 128
const UNPRINTABLE = /[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/gu
const UNKNOWN = 'unknown'

/** The default field manager: the User-Agent up to its first slash. */
export function managerOfUserAgent(userAgent: string | undefined): string {
  return parseUserAgent(userAgent ?? '')
}

const parseUserAgent = memoize((userAgent): string => {
  const name = userAgent.split('/', 1)[0]?.replace(UNPRINTABLE, '') ?? ''
  return (name.length <= MAX_MANAGER_LENGTH ? name : [...name].slice(0, MAX_MANAGER_LENGTH).join('')) || UNKNOWN
})

/** Throws 422 for a name that is too long or not printable. */
export function checkManager(manager: string, options: OptionsKind): string {
  if (Buffer.byteLength(manager) > MAX_MANAGER_LENGTH)
    throw optionError(
      options,
      'fieldManager',
      'FieldValueTooLong',
      `Too long: may not be more than ${MAX_MANAGER_LENGTH} bytes`,
    )
  if (manager.search(UNPRINTABLE) >= 0)
    throw optionError(
      options,
      'fieldManager',
      'FieldValueInvalid',
      `Invalid value: ${JSON.stringify(manager)}: should only contain printable characters`,
    )
  return manager
}

function optionError(options: OptionsKind, field: string, reason: string, message: string) {
  return invalidOptions(options, { reason, message, field })
}
