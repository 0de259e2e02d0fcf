/**
 * Field tables classify every field of a kind as honored or ignored. They produce the warnings of a write and the page
 * docs/reference/kubernetes-fields.md, and a test compares them with the schemas.
 */
import type { Path } from '../../kind/kind.ts'
import { isRecord, type Json } from '../../kind/record.ts'

/** The location of a value. Valid only during the call that receives it. */
export interface Site {
  readonly path: Path
  /** The object that has the field. */
  readonly parent: Json
  /** The objects that contain the value, outermost first. */
  readonly ancestors: readonly Json[]
}

/** Values of a field that do not have the effect that they have in Kubernetes. */
export interface Limitation {
  /** Names these values, as the subject of "is not supported". Absent if the whole field is ignored. */
  readonly values?: string
  /** Selects these values. Empty values are never passed. */
  readonly when?: (value: unknown, site: Site) => boolean
  /** Applies to each entry of a map or list instead of the whole. The entry's key is the last step of `site.path`. */
  readonly isPerEntry?: boolean
  /** What happens instead, and how to avoid it. */
  readonly consequence: string
  /** Whether the value keeps the pod from starting. */
  readonly blocksPod?: boolean | ((site: Site) => boolean)
}

/** A field is honored except for its limitations. */
export interface Field {
  readonly limitations?: readonly Limitation[]
  /** The fields of an object, or of a list's elements. Absent only if the whole field is ignored. */
  readonly fields?: FieldTable
  /** For the manual: a requirement or a difference that cannot be detected at the write. */
  readonly note?: string
}

export type FieldTable = Readonly<Record<string, Field>>

/** Fields without nested fields that are honored for every value. */
export function honored(...names: readonly string[]): FieldTable {
  return Object.fromEntries(names.map((name) => [name, {}]))
}

export function object(fields: FieldTable): Field {
  return { fields }
}

/** A field that has no effect. This covers its nested fields. */
export function ignored(consequence: string, options: Pick<Limitation, 'blocksPod'> = {}): Field {
  return { limitations: [{ consequence, ...options }] }
}

export function honoredExcept(
  ...limitations: readonly (Limitation & Required<Pick<Limitation, 'values' | 'when'>>)[]
): Field {
  return { limitations }
}

export function honoredWithNote(note: string): Field {
  return { note }
}

/** A field that the object sets and Flotilla ignores. */
export interface IgnoredField {
  /** Such as `spec.volumes[0].csi`. */
  readonly path: string
  readonly limitation: Limitation
  readonly blocksPod: boolean
}

export function formatWarning({ path, limitation: { values, consequence } }: IgnoredField): string {
  return `${path}: ${values === undefined ? '' : `${values} is `}not supported: ${consequence}`
}

/** `value` must have passed the schema. `at` is its path. */
export function findIgnoredFields(table: FieldTable, value: Json, at: Path = []): IgnoredField[] {
  const walk: Walk = { path: [...at], ancestors: [], found: [] }
  visitObject(walk, branchesOf(table), value)
  return walk.found
}

/** A field that has a limitation, or contains one. A write visits only these. */
interface Branch {
  readonly name: string
  readonly limitations: readonly Limitation[]
  readonly branches: readonly Branch[]
}

const branchesByTable = new WeakMap<FieldTable, readonly Branch[]>()

function branchesOf(table: FieldTable): readonly Branch[] {
  const known = branchesByTable.get(table)
  if (known) return known
  const branches = Object.entries(table)
    .map(([name, { limitations = [], fields }]) => ({ name, limitations, branches: fields ? branchesOf(fields) : [] }))
    .filter((branch) => branch.limitations.length > 0 || branch.branches.length > 0)
  branchesByTable.set(table, branches)
  return branches
}

interface Walk {
  readonly path: (string | number)[]
  readonly ancestors: Json[]
  readonly found: IgnoredField[]
}

function visitObject(walk: Walk, branches: readonly Branch[], parent: Json): void {
  walk.ancestors.push(parent)
  for (const branch of branches) {
    const value = parent[branch.name]
    if (value === undefined) continue
    walk.path.push(branch.name)
    for (const limitation of branch.limitations) checkField(walk, limitation, value, parent)
    if (branch.branches.length > 0) visitNested(walk, branch.branches, value)
    walk.path.pop()
  }
  walk.ancestors.pop()
}

function visitNested(walk: Walk, branches: readonly Branch[], value: unknown): void {
  if (isRecord(value)) visitObject(walk, branches, value)
  if (!Array.isArray(value)) return
  for (const [index, element] of value.entries()) {
    walk.path.push(index)
    visitNested(walk, branches, element)
    walk.path.pop()
  }
}

function checkField(walk: Walk, limitation: Limitation, value: unknown, parent: Json): void {
  if (isEmpty(value)) return
  const { path, ancestors, found } = walk
  const site: Site = { path, parent, ancestors }
  const { when, isPerEntry, blocksPod = false } = limitation
  const record = (text: string) =>
    found.push({ path: text, limitation, blocksPod: typeof blocksPod === 'function' ? blocksPod(site) : blocksPod })
  if (!isPerEntry) {
    if (when?.(value, site) ?? true) record(formatPath(path))
    return
  }
  for (const [key, entry] of Object.entries(value as Json)) {
    path.push(key)
    if (when?.(entry, site) ?? true) record(`${formatPath(path.slice(0, -1))}[${key}]`)
    path.pop()
  }
}

/** Charts write these for "not set". */
function isEmpty(value: unknown): boolean {
  return value === null || value === '' || value === 0 || (Array.isArray(value) && value.length === 0)
}

function formatPath(path: Path): string {
  return path
    .map((step) => (typeof step === 'number' ? `[${step}]` : `.${step}`))
    .join('')
    .slice(1)
}
