/**
 * Sizes the heap of a daemon according to its load. V8 fixes the heap's limits before any script runs, but rereads its
 * growth factors at every collection, so these work however the process was started.
 */
import { type EventLoopUtilization, PerformanceObserver, performance } from 'node:perf_hooks'
import { getHeapSpaceStatistics } from 'node:v8'
import { hasScannedWithin } from '../../lib/util/scans.ts'
import { hasUserFlag, setDefaultFlag } from './v8-flags.ts'

const MIB = 1024 ** 2
/** Time allowed for loading modules, filling caches and opening watches. */
const STARTUP_MS = 5_000
/** The shortest period over which the load is measured. */
const LOAD_PERIOD_MS = 500
/** The event loop utilization above which throughput matters more than memory. */
const BUSY_UTILIZATION = 0.3
const GROWTH_PERCENT = 30
const BUSY_GROWTH_PERCENT = 60
/** The most garbage that the higher percentage may allow. A large heap has enough room with the lower one. */
const BUSY_GROWTH_BYTES = 48 * MIB
/** V8 11's default. With many requests in flight, fewer objects survive a young generation of this size. */
const SUSTAINED_SEMI_SPACE_MIB = 16

interface Options {
  readonly maxSemiSpaceMiB: number
  readonly isSustained?: () => boolean
  readonly startupMs?: number
  /** Adjusts other settings whenever the heap is adjusted. */
  readonly onAdjust?: () => void
}

interface HeapSize {
  readonly usedBytes: number
  /** The capacity of one of the young generation's two halves. */
  readonly semiSpaceBytes: number
}

interface HeapState extends HeapSize {
  readonly isBusy: boolean
}

interface HeapGrowth {
  /** By which V8 multiplies the young generation's size when many objects survive. */
  readonly youngFactor: number
  /** How far the old generation may grow before the next collection. */
  readonly oldPercent: number
}

/** Most objects survive startup, so collections free little, and a young generation that grew for them would be wasted. */
const STARTUP_GROWTH: HeapGrowth = { youngFactor: 1, oldPercent: BUSY_GROWTH_PERCENT }
const IDLE_GROWTH: HeapGrowth = { youngFactor: 1, oldPercent: GROWTH_PERCENT }

export function planHeapGrowth({ isBusy, usedBytes, semiSpaceBytes }: HeapState, maxSemiSpaceMiB: number): HeapGrowth {
  if (!isBusy) return IDLE_GROWTH
  const canDouble = 2 * semiSpaceBytes <= maxSemiSpaceMiB * MIB
  const percent = Math.round((100 * BUSY_GROWTH_BYTES) / usedBytes)
  return {
    youngFactor: canDouble ? 2 : 1,
    oldPercent: Math.max(GROWTH_PERCENT, Math.min(BUSY_GROWTH_PERCENT, percent)),
  }
}

/** Sustained request load gets a larger young generation, and half as many full collections as a busy process. */
function planSustainedGrowth(size: HeapSize): HeapGrowth {
  const { youngFactor, oldPercent } = planHeapGrowth({ isBusy: true, ...size }, SUSTAINED_SEMI_SPACE_MIB)
  return { youngFactor, oldPercent: 2 * oldPercent }
}

/**
 * Adjusts the growth factors now and after each collection, which unlike a timer does not wake an idle process. By
 * default, V8 13 lets the young generation reach 128 MiB, and the old generation four times its live size.
 */
export function limitHeapGrowth({ maxSemiSpaceMiB, isSustained, onAdjust, startupMs = STARTUP_MS }: Options): void {
  const isSizedByUser = hasUserFlag('max-semi-space-size')
  const isBusy = createLoadMeter()
  let isStarting = true
  const plan = (): HeapGrowth => {
    if (isSustained?.()) return planSustainedGrowth(measureHeap())
    if (isStarting) return STARTUP_GROWTH
    return planHeapGrowth({ isBusy: isBusy(), ...measureHeap() }, maxSemiSpaceMiB)
  }
  const adjust = (): void => {
    const { youngFactor, oldPercent } = plan()
    if (!isSizedByUser) setDefaultFlag('semi-space-growth-factor', youngFactor)
    setDefaultFlag('heap-growing-percent', oldPercent)
    onAdjust?.()
  }
  adjust()
  new PerformanceObserver(adjust).observe({ type: 'gc' })
  setTimeout(() => {
    isStarting = false
    adjust()
  }, startupMs).unref()
}

export function measureHeap(): HeapSize {
  const spaces = getHeapSpaceStatistics()
  const young = spaces.find((space) => space.space_name === 'new_space')
  return {
    usedBytes: spaces.reduce((sum, space) => sum + space.space_used_size, 0),
    semiSpaceBytes: young ? young.space_used_size + young.space_available_size : 0,
  }
}

/** Returns a function that reports whether the process was busy in the last period. Its first call starts a period. */
function createLoadMeter(): () => boolean {
  let periodStart: EventLoopUtilization | undefined
  let isBusy = false
  return () => {
    periodStart ??= performance.eventLoopUtilization()
    const { idle, active, utilization } = performance.eventLoopUtilization(periodStart)
    if (idle + active >= LOAD_PERIOD_MS) {
      isBusy = utilization > BUSY_UTILIZATION && !hasScannedWithin(idle + active)
      periodStart = performance.eventLoopUtilization()
    }
    return isBusy
  }
}
