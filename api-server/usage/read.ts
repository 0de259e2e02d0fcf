/** Reads a period from the store one hour at a time, and sums each subject's minutes over the machines. */
import type { ObjectRef } from '../../lib/diagnosis/report.ts'
import type { SubjectUsage } from '../../lib/usage/api.ts'
import type { SeriesMap } from '../../lib/usage/block.ts'
import { keyOf, MINUTES_PER_HOUR, subjectOf, type UsageSubject } from '../../lib/usage/points.ts'
import { addSeries, createCells } from '../../lib/usage/series.ts'
import type { UsageStore } from '../../lib/usage/store.ts'
import { SeriesBuilder, type Steps } from './steps.ts'

/** These bound a report's memory. Points are counted once for each subject and step. */
const MAX_SUBJECTS = 5_000
const MAX_REPORT_POINTS = 150_000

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

/** If too many subjects match, returns those that were measured most recently. */
export async function readUsage(store: UsageStore, selection: Selection, steps: Steps): Promise<Reading> {
  const maxSubjects = Math.min(MAX_SUBJECTS, MAX_REPORT_POINTS / steps.count)
  const selected = new Map<string, { readonly object: ObjectRef; readonly builder: SeriesBuilder }>()
  const machines = new Set<string>()
  const cells = createCells()
  let isTruncated = false
  const select = (key: string): SeriesBuilder | undefined => {
    if (isTruncated) return undefined
    const subject = subjectOf(key)
    const object = matches(selection, subject) ? selection.resolve(subject) : undefined
    if (object === undefined) return undefined
    isTruncated = selected.size >= maxSubjects
    if (!isTruncated) selected.set(key, { object, builder: new SeriesBuilder(steps) })
    return selected.get(key)?.builder
  }
  const addHour = (hour: number, found: ReadonlyMap<string, SeriesMap>): void => {
    for (const [key, parts] of groupBySubject(found)) {
      const builder = selected.get(key)?.builder ?? select(key)
      if (builder === undefined) continue
      let columns = 0
      cells.fill(Number.NaN)
      for (const { machine, bytes } of parts) {
        machines.add(machine)
        columns |= addSeries(bytes, cells)
      }
      builder.addHour(hour, cells, columns)
    }
  }
  const firstHour = Math.floor(steps.start / MINUTES_PER_HOUR)
  for (let hour = Math.floor((steps.end - 1) / MINUTES_PER_HOUR); hour >= firstHour; hour--)
    await store.scan(hour, searchTextOf(selection), (found) => addHour(hour, found))
  const subjects = [...selected.values()]
    .map(({ object, builder }) => ({ object, series: builder.finish() }))
    .filter(({ series }) => Object.keys(series).length > 0)
    .sort((a, b) => (sortKeyOf(a.object) < sortKeyOf(b.object) ? -1 : 1))
  return { subjects, isTruncated, machines }
}

interface Part {
  readonly machine: string
  readonly bytes: Buffer
}

/** Ignores what a machine reports about another machine. */
function groupBySubject(found: ReadonlyMap<string, SeriesMap>): Map<string, Part[]> {
  const machinePrefix = keyOf({ kind: 'Machine', name: '' })
  const groups = new Map<string, Part[]>()
  for (const [machine, series] of found)
    for (const [key, bytes] of series) {
      if (key.startsWith(machinePrefix) && key !== machinePrefix + machine) continue
      const parts = groups.get(key) ?? []
      parts.push({ machine, bytes })
      groups.set(key, parts)
    }
  return groups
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
