/** Reads a period from the store one hour at a time, and sums each subject's minutes over the machines. */
import type { ObjectRef } from '../../lib/domain/diagnosis/report.ts'
import type { SubjectUsage } from '../../lib/domain/usage/api.ts'
import { type Block, visitSeries } from '../../lib/domain/usage/block.ts'
import { keyOf, MINUTES_PER_HOUR, subjectOf, type UsageSubject } from '../../lib/domain/usage/points.ts'
import { addSeries, type Cells, createCells } from '../../lib/domain/usage/series.ts'
import type { UsageStore } from '../../lib/domain/usage/store.ts'
import { SeriesBuilder, type Steps } from './steps.ts'

/** These bound a report's memory. Points are counted once for each subject and step. */
const MAX_SUBJECTS = 5_000
const MAX_REPORT_POINTS = 150_000
const MACHINE_PREFIX = keyOf({ kind: 'Machine', name: '' })

export interface Selection {
  readonly namespaceUid?: string | undefined
  readonly kind?: string | undefined
  readonly name?: string | undefined
  /** Returns undefined to hide a subject. */
  readonly resolve: (subject: UsageSubject) => ObjectRef | undefined
}

export interface Reading {
  readonly subjects: readonly SubjectUsage[]
  readonly isTruncated: boolean
  /** The machines that contributed. */
  readonly machines: ReadonlySet<string>
}

/** The location of one machine's series of a subject. */
interface Part {
  block: Block
  start: number
  end: number
}

interface Selected {
  readonly object: ObjectRef
  readonly builder: SeriesBuilder
  /** Reused for every hour, because thousands of new objects an hour would enlarge the heap. */
  readonly parts: Part[]
  partCount: number
}

/** If too many subjects match, returns those that were measured most recently. */
export async function readUsage(store: UsageStore, selection: Selection, steps: Steps): Promise<Reading> {
  const maxSubjects = Math.min(MAX_SUBJECTS, MAX_REPORT_POINTS / steps.count)
  const selected = new Map<string, Selected>()
  const machines = new Set<string>()
  const cells = createCells()
  let isTruncated = false
  const select = (key: string): Selected | undefined => {
    if (isTruncated) return undefined
    const subject = subjectOf(key)
    const object = matches(selection, subject) ? selection.resolve(subject) : undefined
    if (object === undefined) return undefined
    isTruncated = selected.size >= maxSubjects
    if (!isTruncated) selected.set(key, { object, builder: new SeriesBuilder(steps), parts: [], partCount: 0 })
    return selected.get(key)
  }
  const text = searchTextOf(selection)
  const addHour = (hour: number, blocks: readonly Block[]): void => {
    for (const block of blocks)
      visitSeries(block, text, (key, start, end) => {
        const isAboutOtherMachine = key.startsWith(MACHINE_PREFIX) && key !== MACHINE_PREFIX + block.machine
        const subject = isAboutOtherMachine ? undefined : (selected.get(key) ?? select(key))
        if (subject === undefined) return
        machines.add(block.machine)
        addPart(subject, block, start, end)
      })
    for (const subject of selected.values()) if (subject.partCount > 0) sumParts(subject, hour, cells)
  }
  const firstHour = Math.floor(steps.start / MINUTES_PER_HOUR)
  for (let hour = Math.floor((steps.end - 1) / MINUTES_PER_HOUR); hour >= firstHour; hour--)
    await store.scan(hour, text, (found) => addHour(hour, found))
  const subjects = [...selected.values()]
    .map(({ object, builder }) => ({ object, ...builder.finish() }))
    .filter(({ series }) => Object.keys(series).length > 0)
    .sort((a, b) => (sortKeyOf(a.object) < sortKeyOf(b.object) ? -1 : 1))
  return { subjects, isTruncated, machines }
}

function addPart(subject: Selected, block: Block, start: number, end: number): void {
  const part = subject.parts[subject.partCount] ?? { block, start, end }
  part.block = block
  part.start = start
  part.end = end
  subject.parts[subject.partCount++] = part
}

/** Consumes the parts. `cells` is empty before and after. */
function sumParts(subject: Selected, hour: number, cells: Cells): void {
  let columns = 0
  while (subject.partCount > 0) {
    const { block, start, end } = subject.parts[--subject.partCount] as Part
    columns |= addSeries(block.bytes.subarray(start, end), cells)
  }
  subject.builder.addHour(hour, cells, columns)
  cells.fill(Number.NaN, 0, (32 - Math.clz32(columns)) * MINUTES_PER_HOUR)
}

/** A text that every matching key contains. */
function searchTextOf({ namespaceUid, kind, name = '' }: Selection): string {
  return kind === undefined ? `${namespaceUid ?? ''}/` : keyOf({ namespaceUid, kind, name })
}

function matches(selection: Selection, subject: UsageSubject): boolean {
  const fields = ['namespaceUid', 'kind', 'name'] as const
  return fields.every((field) => selection[field] === undefined || selection[field] === subject[field])
}

function sortKeyOf({ namespace = '', kind, name }: ObjectRef): string {
  return `${namespace} ${kind} ${name}`
}
