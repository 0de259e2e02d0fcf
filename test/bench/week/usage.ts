/** Generates a week of usage for a server or an agent. */
import { encodeBlock, type SeriesMap } from '../../../lib/domain/usage/block.ts'
import { BlockFiles, fileOfHour } from '../../../lib/domain/usage/files.ts'
import {
  COLUMN,
  HOUR_MS,
  hourOf,
  keyOf,
  MINUTES_PER_HOUR,
  RETENTION_HOURS,
  resolutionOf,
  type UsageSubject,
} from '../../../lib/domain/usage/points.ts'
import { createCells, encodeSeries } from '../../../lib/domain/usage/series.ts'

export const REPLICAS = 2
const INGRESS_MACHINES = 3

/** Typical values by column, in stored units. */
type Levels = Readonly<Record<number, number>>
const WORKLOAD: Levels = { [COLUMN.cpu]: 1_000, [COLUMN.memory]: 200_000 }
const LEVELS: Readonly<Record<string, Levels>> = {
  Machine: { [COLUMN.cpu]: 20_000, [COLUMN.memory]: 8e6, [COLUMN.diskUsed]: 4e7 },
  PersistentVolumeClaim: { [COLUMN.diskUsed]: 1e6 },
  Ingress: { [COLUMN.requests]: 600, [COLUMN.errors]: 2, [COLUMN.latency + 2]: 500, [COLUMN.latency + 5]: 100 },
}

/**
 * Spreads `subjects` over the machines, and adds the machines' own usage. Every value varies from minute to minute. A
 * subject is served only if its namespace exists with that UID. The daemon must be stopped.
 */
export async function generateUsageWeek(
  directory: string,
  machines: readonly string[],
  subjects: readonly UsageSubject[],
): Promise<void> {
  const placed = machines.map((name): UsageSubject[] => [{ kind: 'Machine', name }])
  for (const [index, subject] of subjects.entries()) {
    const copies = copiesOf(subject.kind)
    for (let copy = 0; copy < copies; copy++) placed[(index + copy) % machines.length]?.push(subject)
  }
  const series = placed.map((own): SeriesMap => new Map(own.map((each) => [keyOf(each), generateHour(each.kind)])))
  const files = new BlockFiles(directory)
  const nowMs = Date.now()
  for (let hour = hourOf(nowMs) - RETENTION_HOURS; hour <= hourOf(nowMs); hour++) {
    const revision = Math.min(nowMs, (hour + 1) * HOUR_MS)
    const blocks = machines.map((machine, index) =>
      encodeBlock({ machine, hour, revision }, series[index] as SeriesMap),
    )
    await files.replace(fileOfHour(hour), blocks)
  }
}

/** A minute's value, summed over the machines. The generated ones are within 5% of it. */
export function typicalValue(kind: string, column: number): number {
  const level = (LEVELS[kind] ?? WORKLOAD)[column] ?? Number.NaN
  return level * resolutionOf(column) * copiesOf(kind)
}

function copiesOf(kind: string): number {
  if (kind === 'Machine') return 1
  return kind === 'Ingress' ? INGRESS_MACHINES : REPLICAS
}

function generateHour(kind: string): Buffer {
  const cells = createCells()
  for (const [column, level] of Object.entries(LEVELS[kind] ?? WORKLOAD))
    for (let minute = 0; minute < MINUTES_PER_HOUR; minute++)
      cells[Number(column) * MINUTES_PER_HOUR + minute] = Math.round(level * (0.95 + Math.random() / 10))
  return encodeSeries(cells)
}
