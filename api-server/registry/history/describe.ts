/** Turns stored revisions into what clients see. Secret values never leave this module. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import type { FieldChange, History, Revision } from '../../../lib/client/history.ts'
import type { FindSecret } from '../../../lib/domain/history/compose-inputs.ts'
import { editableContent } from '../../../lib/domain/history/content.ts'
import {
  diffFields,
  type FieldDifference,
  summarizeDifferences,
  withoutComposeCommands,
} from '../../../lib/domain/history/field-differences.ts'
import { describeWorkloadChange, diffSpecs } from '../../../lib/domain/history/workload-changes.ts'
import { toJson } from '../../../lib/encoding/json.ts'
import { type DiffLine, diffLines } from '../../../lib/encoding/line-diff.ts'
import { objectOf } from '../entry.ts'
import type { Stamp } from './records.ts'
import { defaultTarget, type Timeline } from './timeline.ts'

/** Limits per revision. */
const MAX_LINES = 1_000
const MAX_FIELDS = 100
/** Rendering YAML is slow, so further structures are shown as JSON. */
const MAX_YAML_LENGTH = 64 * 1024

const MAX_LINE_LENGTH = 500
const MAX_CELLS = 250_000
const CONTEXT_LINES = 2
const OMITTED = '…'
const HIDDEN = '(hidden)'

const isSecret = ({ group, kind }: Kind) => group === '' && kind === 'Secret'

/** `stamps` selects the revisions. `findSecret` is only for users who may list Secrets. */
export async function describeHistory(
  kind: Kind,
  timeline: Timeline,
  stamps: readonly Stamp[],
  withObject: boolean,
  findSecret?: FindSecret,
): Promise<History> {
  const objectAt = async (revision: number) => {
    const entry = await timeline.read(revision)
    return entry && objectOf(entry)
  }
  const revisions: Revision[] = []
  for (const stamp of stamps.toReversed()) {
    const after = await objectAt(stamp.revision)
    const before = stamp.action === 'Edited' ? await objectAt(stamp.revision - 1) : undefined
    revisions.push({
      ...stamp,
      ...(before && after ? await describeChanges(kind, before, after) : NO_CHANGES),
      composeSummary: before && after && summarizeService(before, after, findSecret, 'changed'),
      restorable: after !== undefined && stamp.revision !== timeline.current,
      ...(withObject && after && { object: visibleContent(kind, after) }),
    })
    await nextTurn()
  }
  const target = defaultTarget(timeline)
  const canUndo = target !== undefined && timeline.state !== 'Terminating' && (await timeline.read(target))
  return { state: timeline.state, ...(canUndo && { undoTo: target }), revisions }
}

/** The fields of a Compose service show only the hashes of its variables and files. */
export function summarizeService(
  before: ApiObject,
  after: ApiObject,
  findSecret: FindSecret | undefined,
  verb: 'changed' | 'changes',
): string | undefined {
  const isService = isComposeObject(after) && after.apiVersion === 'apps/v1'
  if (!isService || diffSpecs(before, after).length === 0) return undefined
  return describeWorkloadChange(before, after, { findSecret, verb })
}

/** Tools copy a Secret's manifest into annotations, so their values are hidden as well. */
function visibleContent(kind: Kind, object: ApiObject): ApiObject {
  const content = editableContent(object)
  if (!isSecret(kind)) return content
  const hide = (map: object) => Object.fromEntries(Object.keys(map).map((key) => [key, HIDDEN]))
  const { apiVersion, metadata, type, immutable, data } = content
  const annotations = metadata.annotations && hide(metadata.annotations)
  const visible = {
    apiVersion,
    kind: kind.kind,
    metadata: { ...metadata, ...(annotations && { annotations }) },
    type,
    immutable,
  }
  return { ...visible, data: data ? hide(data) : undefined }
}

type Changes = Pick<Revision, 'summary' | 'changes'>

export const NO_CHANGES: Changes = { summary: '', changes: [] }

export async function describeChanges(kind: Kind, before: ApiObject, after: ApiObject): Promise<Changes> {
  const found = diffFields({ before: editableContent(before), after: editableContent(after) })
  const differences = isSecret(kind) ? found.map(hideValues) : found
  const textOf = await createRenderer()
  const changes: FieldChange[] = []
  let linesLeft = MAX_LINES
  for (const difference of differences) {
    if (linesLeft <= 0 || changes.length === MAX_FIELDS) {
      changes.push({ field: `${differences.length - changes.length} more fields`, lines: [OMITTED] })
      break
    }
    const lines = changedLines(textOf(difference.before), textOf(difference.after))
    changes.push({
      field: difference.field,
      lines: lines.length > linesLeft ? [...lines.slice(0, linesLeft), OMITTED] : lines,
    })
    linesLeft -= lines.length
  }
  return { summary: summarizeDifferences(withoutComposeCommands(after, differences), isSecret(kind)), changes }
}

function hideValues(difference: FieldDifference): FieldDifference {
  const { field, before, after } = difference
  if (field === 'type' || field === 'immutable' || field.startsWith('metadata.labels.')) return difference
  return {
    field,
    before: before === undefined ? undefined : '(old value hidden)',
    after: after === undefined ? undefined : '(new value hidden)',
  }
}

async function createRenderer(): Promise<(value: unknown) => string> {
  const { toYaml } = await import('../../../lib/encoding/yaml.ts')
  let yamlLeft = MAX_YAML_LENGTH
  return (value) => {
    if (value === undefined) return ''
    if (typeof value !== 'object') return value === '' ? '""' : String(value)
    const json = toJson(value, 2)
    yamlLeft -= json.length
    return yamlLeft < 0 ? json : toYaml(value)
  }
}

/** The changed lines with their context. */
function changedLines(before: string, after: string): string[] {
  const lines = diffLines(before, after, MAX_CELLS)
  const isChanged = ({ sign }: DiffLine) => sign !== ' '
  // The values differ only in their type or in a final newline.
  if (!lines.some(isChanged)) return [`-${shorten(JSON.stringify(before))}`, `+${shorten(JSON.stringify(after))}`]
  const shown: string[] = []
  for (const [at, { sign, text }] of lines.entries()) {
    if (shown.length > MAX_LINES) break
    if (lines.slice(Math.max(at - CONTEXT_LINES, 0), at + CONTEXT_LINES + 1).some(isChanged))
      shown.push(sign + shorten(text))
    else if (shown.at(-1) !== OMITTED) shown.push(OMITTED)
  }
  return shown
}

const shorten = (text: string) => (text.length > MAX_LINE_LENGTH ? text.slice(0, MAX_LINE_LENGTH) + OMITTED : text)
