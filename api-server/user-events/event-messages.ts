/** Builds the message and annotations of a user action Event. */

import { DIFF_ANNOTATION, USER_ANNOTATION } from '../../crds/keys/server.ts'
import type { ApiObject, Author, Change, Kind } from '../../crds/kind/kind.ts'
import { isRecord } from '../../crds/kind/record.ts'
import { isComposeObject } from '../../crds/kubernetes/compose-labels.ts'
import type { EventDetails } from '../../lib/controller/events.ts'
import {
  type FieldDifference,
  isShortValue,
  summarizeDifferences,
  withoutComposeCommands,
} from '../../lib/domain/history/field-differences.ts'
import { diffLines } from '../../lib/encoding/line-diff.ts'
import type { UserAction } from './user-actions.ts'

/** Larger values are not diffed, because rendering YAML is slow. */
const MAX_STRUCTURE_LENGTH = 64 * 1024

export async function describeChange(
  author: Author,
  action: UserAction,
  change: Change,
  differences: readonly FieldDifference[],
): Promise<EventDetails> {
  if (action.reason === 'Restarted') return buildUserEvent(author, action, 'it')
  const isSecret = change.kind.kind === 'Secret' && change.kind.group === ''
  const details = summarizeDifferences(withoutComposeCommands(change.after, differences), isSecret)
  const diff = isSecret || (change.after && isComposeObject(change.after)) ? '' : await diffOf(change)
  return buildUserEvent(author, action, `it${details && `: ${details}`}`, diff)
}

export function buildUserEvent(author: Author, { reason, verb }: UserAction, what: string, diff = ''): EventDetails {
  const { user, impersonatedBy } = author
  const actor = impersonatedBy === undefined ? user : `${user} (impersonated by ${impersonatedBy})`
  return {
    type: 'Normal',
    reason,
    message: `${actor} ${verb} ${what}`,
    action: reason,
    annotations: { [USER_ANNOTATION]: user, ...(diff && { [DIFF_ANNOTATION]: diff }) },
  }
}

/** Diffs the long strings and structures under `spec`, `data` and other top-level fields. */
async function diffOf({ before, after }: Change): Promise<string> {
  if (before === undefined || after === undefined) return ''
  const lines: string[] = []
  for (const [old, next] of comparableSections(before, after)) {
    if (isShortValue(old) && isShortValue(next)) continue
    const [was, is] = await Promise.all([textOf(old), textOf(next)])
    if (was !== undefined && is !== undefined) lines.push(...changedLines(was, is))
  }
  return boundedText(lines)
}

function* comparableSections(before: ApiObject, after: ApiObject): Generator<readonly [unknown, unknown]> {
  for (const section of new Set([...Object.keys(before), ...Object.keys(after)])) {
    if (section === 'metadata' || section === 'status') continue
    const [old, next] = [before[section], after[section]].map((value) => (isRecord(value) ? value : {}))
    for (const key of new Set([...Object.keys(old ?? {}), ...Object.keys(next ?? {})])) yield [old?.[key], next?.[key]]
  }
}

/** Returns undefined if the value is too large to diff. */
async function textOf(value: unknown): Promise<string | undefined> {
  if (value === undefined) return ''
  if (typeof value !== 'object') return String(value)
  if (JSON.stringify(value).length > MAX_STRUCTURE_LENGTH) return undefined
  const { toYaml } = await import('../../lib/encoding/yaml.ts')
  return toYaml(value)
}

const MAX_BYTES = 4_096
const MAX_LINE_LENGTH = 300
const MAX_CELLS = 250_000

/** A line diff with bounded cost and output size. Returns removed lines as `-…` and added lines as `+…`, in order. */
export function changedLines(before: string, after: string): string[] {
  const changed = diffLines(before, after, MAX_CELLS).filter(({ sign }) => sign !== ' ')
  return changed.map(({ sign, text }) => sign + text)
}

/** Joins the lines, marking truncation with `…`. */
function boundedText(lines: readonly string[]): string {
  const kept: string[] = []
  let bytes = Buffer.byteLength('…')
  for (const line of lines) {
    const formatValue = line.length > MAX_LINE_LENGTH ? `${line.slice(0, MAX_LINE_LENGTH)}…` : line
    bytes += Buffer.byteLength(formatValue) + 1
    if (bytes > MAX_BYTES) return [...kept, '…'].join('\n')
    kept.push(formatValue)
  }
  return kept.join('\n')
}

/** The resource's plural name with the capitals of its kind, such as "NetworkPolicies". */
export function pluralKind({ kind, plural }: Pick<Kind, 'kind' | 'plural'>): string {
  return [...plural].map((letter, index) => (kind[index]?.toLowerCase() === letter ? kind[index] : letter)).join('')
}
