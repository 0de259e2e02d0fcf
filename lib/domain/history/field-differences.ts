/** Compares two versions of an object field by field, for its history, for Events and to verify a revert. Pure. */
import type { ApiObject, Change } from '../../../crds/kind/kind.ts'
import { isRecord } from '../../../crds/kind/record.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import { sameJson } from '../../encoding/same-json.ts'

export interface FieldDifference {
  /** `spec.template.spec.containers[0].image` */
  readonly field: string
  readonly before: unknown
  readonly after: unknown
  /** A summary names only the field. */
  readonly isHidden?: boolean
}

const MAX_DETAILS = 6
const MAX_SCALAR_LENGTH = 60

/** Bookkeeping fields, which are ignored. */
const IGNORED_FIELDS = new Set([
  'apiVersion',
  'status',
  'metadata.uid',
  'metadata.resourceVersion',
  'metadata.generation',
  'metadata.managedFields',
  'metadata.creationTimestamp',
  'metadata.annotations.kubectl.kubernetes.io/last-applied-configuration',
])

export function diffFields({ before, after }: Pick<Change, 'before' | 'after'>): FieldDifference[] {
  const found: FieldDifference[] = []
  if (before !== undefined && after !== undefined) compare('', before, after, found)
  return found
}

/** Lists of different lengths are reported as one change, because their elements cannot be paired. */
function compare(field: string, before: unknown, after: unknown, found: FieldDifference[]): void {
  if (before === after || IGNORED_FIELDS.has(field)) return
  // Most writes change only one of the two, and this test builds no paths.
  if ((field === 'spec' || field === 'metadata') && sameJson(before, after)) return
  if (Array.isArray(before) && Array.isArray(after) && before.length === after.length)
    for (const [at, value] of before.entries()) compare(`${field}[${at}]`, value, after[at], found)
  else if (isOptionalMap(before) && isOptionalMap(after) && !isEmptyMapAddedOrRemoved({ field, before, after }))
    for (const key of new Set([...Object.keys(before ?? {}), ...Object.keys(after ?? {})]))
      compare(field === '' ? key : `${field}.${key}`, before?.[key], after?.[key], found)
  else if (!isEmptyValue(before) || !isEmptyValue(after)) found.push({ field, before, after })
}

const isOptionalMap = (value: unknown): value is Record<string, unknown> | undefined =>
  value === undefined || isRecord(value)
/** Outside the metadata, an empty map can be significant, such as a selector that matches everything. */
const isEmptyMapAddedOrRemoved = ({ field, before, after }: FieldDifference) =>
  !field.startsWith('metadata.') &&
  (before === undefined || after === undefined) &&
  Object.keys(before ?? after ?? {}).length === 0
const isEmptyValue = (value: unknown) => value === undefined || (Array.isArray(value) && value.length === 0)

/** Compose substitutes variables, such as passwords, into the commands of containers and probes. */
export function withoutComposeCommands(
  object: ApiObject | undefined,
  differences: readonly FieldDifference[],
): readonly FieldDifference[] {
  if (object === undefined || !isComposeObject(object)) return differences
  const isCommand = ({ field }: FieldDifference): boolean => field.includes('.command') || field.includes('.args')
  return differences.map((difference) => (isCommand(difference) ? { ...difference, isHidden: true } : difference))
}

/** One line, such as `spec.replicas 3 → 5, data.config`. */
export function summarizeDifferences(differences: readonly FieldDifference[], hidesValues: boolean): string {
  const changeTexts = differences
    .slice(0, MAX_DETAILS)
    .map((difference) => (hidesValues || difference.isHidden ? difference.field : formatDifference(difference)))
  const more = differences.length - changeTexts.length
  return [...changeTexts, ...(more > 0 ? [`${more} more`] : [])].join(', ')
}

function formatDifference({ field, before, after }: FieldDifference): string {
  return isShortValue(before) && isShortValue(after) ? `${field} ${formatValue(before)} → ${formatValue(after)}` : field
}

const formatValue = (value: unknown) => (value === undefined ? 'unset' : value === '' ? '""' : String(value))

export function isShortValue(value: unknown): boolean {
  if (typeof value === 'string') return value.length <= MAX_SCALAR_LENGTH && !value.includes('\n')
  return value === undefined || typeof value !== 'object'
}
