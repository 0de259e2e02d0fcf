/** The figures that the usage history holds for each subject and minute. */

export const MINUTE_MS = 60_000
export const HOUR_MS = 3_600_000
export const MINUTES_PER_HOUR = 60
export const RETENTION_HOURS = 7 * 24

/** Upper bounds of the latency buckets. They are part of the file format. */
export const LATENCY_BOUNDS_S = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, Number.POSITIVE_INFINITY]

export interface UsageSubject {
  /** As in `UsageQuery`. */
  readonly kind: string
  /** The name of the API object. */
  readonly name: string
  /** Absent for machines and units. Unlike the name, it differs from that of an earlier namespace. */
  readonly namespaceUid?: string | undefined
}

/** One subject's usage on one machine, summed over its pods. An absent field was not measured. */
export interface UsagePoint {
  readonly subject: UsageSubject
  /** The minute's mean, in cores. */
  readonly cpu?: number | undefined
  /** In bytes, like the disk figures. */
  readonly memory?: number | undefined
  readonly diskUsed?: number | undefined
  readonly diskCapacity?: number | undefined
  readonly requests?: number | undefined
  readonly errors?: number | undefined
  /** The requests in each bucket of LATENCY_BOUNDS_S; not cumulative. */
  readonly latency?: readonly number[] | undefined
}

/** Column numbers in the file format. Those from `requests` on are counts; `latency` is the first bucket. */
export const COLUMN = { cpu: 0, memory: 1, diskUsed: 2, diskCapacity: 3, requests: 4, errors: 5, latency: 6 } as const
export const COLUMN_COUNT = COLUMN.latency + LATENCY_BOUNDS_S.length

/** Values are stored as whole multiples of this amount. */
export function resolutionOf(column: number): number {
  if (column === COLUMN.cpu) return 1e-4
  return column < COLUMN.requests ? 1_024 : 1
}

export function columnsOf(point: UsagePoint): readonly (number | undefined)[] {
  const { cpu, memory, diskUsed, diskCapacity, requests, errors, latency = [] } = point
  return [cpu, memory, diskUsed, diskCapacity, requests, errors, ...latency]
}

/** Hours are counted from the epoch. */
export function hourOf(timeMs: number): number {
  return Math.floor(timeMs / HOUR_MS)
}

export function keyOf({ namespaceUid = '', kind, name }: UsageSubject): string {
  return `${namespaceUid}/${kind}/${name}`
}

export function subjectOf(key: string): UsageSubject {
  const [namespaceUid, kind = '', name = ''] = key.split('/')
  return { kind, name, namespaceUid: namespaceUid || undefined }
}

export function isValidKey(key: string): boolean {
  return /^[\w-]{0,64}\/\w{1,63}\/[\w.:@\\-]{1,256}$/.test(key)
}
