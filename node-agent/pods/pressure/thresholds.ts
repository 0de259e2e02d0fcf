/** Hard eviction thresholds, in the syntax of the kubelet's `--eviction-hard`. Pure. */

import { quantityNumber } from '../../../crds/kind/quantity.ts'
import type { Pressure } from '../../../lib/domain/machines/pressure.ts'

/** `nodefs` holds the agent's data directory, `imagefs` Docker's. */
export const SIGNALS = {
  'memory.available': { pressure: 'MemoryPressure', resource: 'memory' },
  'nodefs.available': { pressure: 'DiskPressure', resource: 'ephemeral-storage' },
  'imagefs.available': { pressure: 'DiskPressure', resource: 'ephemeral-storage' },
  'nodefs.inodesFree': { pressure: 'DiskPressure', resource: 'inodes' },
  'imagefs.inodesFree': { pressure: 'DiskPressure', resource: 'inodes' },
} as const satisfies Record<string, { pressure: Pressure; resource: string }>

export type Signal = keyof typeof SIGNALS

/** The lower of the two applies. */
export interface Threshold {
  readonly signal: Signal
  /** Bytes or inodes. */
  readonly amount?: number
  /** Relative to the capacity. */
  readonly fraction?: number
}

export type Readings = Partial<Record<Signal, { readonly available: number; readonly capacity: number }>>

/** A threshold that is crossed. */
export interface Shortage {
  readonly signal: Signal
  readonly available: number
  readonly threshold: number
}

/** The kubelet's percentages, capped: 10% of a large disk is far more than a machine needs to keep working. */
const DEFAULTS: readonly Threshold[] = [
  { signal: 'memory.available', amount: 100 * 2 ** 20 },
  { signal: 'nodefs.available', fraction: 0.1, amount: 2 ** 30 },
  { signal: 'imagefs.available', fraction: 0.15, amount: 2 ** 30 },
  { signal: 'nodefs.inodesFree', fraction: 0.05, amount: 50_000 },
  { signal: 'imagefs.inodesFree', fraction: 0.05, amount: 50_000 },
]

/** Parses `memory.available<500Mi,nodefs.available<10%`. Signals that are not named keep their defaults; 0 disables one. */
export function parseThresholds(text = ''): readonly Threshold[] {
  const entries = text.split(',').filter((entry) => entry.trim() !== '')
  const given = entries.map((entry) => parseThreshold(entry.trim()))
  return DEFAULTS.map((preset) => given.findLast(({ signal }) => signal === preset.signal) ?? preset)
}

function parseThreshold(entry: string): Threshold {
  const [name = '', value = '', ...rest] = entry.split('<')
  const invalid = (advice: string) => new Error(`invalid eviction threshold "${entry}": ${advice}`)
  if (!Object.hasOwn(SIGNALS, name)) throw invalid(`write SIGNAL<AMOUNT with one of ${Object.keys(SIGNALS).join(', ')}`)
  const signal = name as Signal
  if (rest.length === 0 && /^\d+(\.\d+)?%$/.test(value) && Number.parseFloat(value) < 100)
    return { signal, fraction: Number.parseFloat(value) / 100 }
  if (rest.length === 0 && /^\d+(\.\d+)?([KMGT]i|[kMGT])?$/.test(value))
    return { signal, amount: quantityNumber(value) }
  throw invalid('the amount must be a quantity such as 500Mi, or a percentage below 100%')
}

/** Memory comes first. A file system without a fixed capacity (btrfs has no inode limit) is never short. */
export function findShortages(thresholds: readonly Threshold[], readings: Readings): Shortage[] {
  return thresholds.flatMap(({ signal, ...limits }) => {
    const { available = 0, capacity = 0 } = readings[signal] ?? {}
    const threshold = resolveThreshold(limits, capacity)
    return capacity > 0 && available < threshold ? { signal, available, threshold } : []
  })
}

/** In bytes or inodes. */
export function resolveThreshold(
  { amount = Number.POSITIVE_INFINITY, fraction }: Omit<Threshold, 'signal'>,
  capacity: number,
): number {
  return fraction === undefined ? amount : Math.min(amount, Math.floor(fraction * capacity))
}

/** Formats bytes or inodes as a quantity, rounded down. */
export function formatAmount(signal: Signal, amount: number): string {
  if (SIGNALS[signal].resource === 'inodes') return String(amount)
  return amount >= 10 * 2 ** 20 ? `${Math.floor(amount / 2 ** 20)}Mi` : `${Math.floor(amount / 2 ** 10)}Ki`
}
