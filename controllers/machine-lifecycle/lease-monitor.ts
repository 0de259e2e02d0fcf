/**
 * Detects machines that have stopped renewing their lease, by this observer's monotonic time since the last observed
 * change. A machine declares its own lease duration, because it stops its exclusive units within that duration.
 *
 * A machine is considered lost only while others renew. If no machine has renewed for a while, the control plane (or
 * this observer) was partitioned or frozen. When the first machine then renews, all get a full lease, because none had
 * a chance to renew. A machine may be silent for longer if the fleet was already busy, so that several others renewed late.
 */
import type { LeaseVerdict } from './plan.ts'

export interface LeaseMonitor {
  /** Registers a machine; its lease starts now if none was seen yet. */
  register(machine: string, nowMs: number): void
  /**
   * Its lease was seen at this version; only a new version is a renewal. `ageMs` is the age of its `renewTime` by the wall
   * clock. Clocks may disagree, so it only affects `isExpired`, and only until the first renewal is observed.
   */
  observeLease(machine: string, version: string | undefined, nowMs: number, durationMs?: number, ageMs?: number): void
  /** Until its next renewal, the verdict allows the machine to be silent for this long, if its lease is shorter. */
  allowSilence(machine: string, durationMs: number): void
  forget(machine: string): void
  verdict(nowMs: number): LeaseVerdict
  /** No renewal for a whole lease. Unlike the verdict, this makes no allowance for an outage or a restart of the observer. */
  isExpired(machine: string, nowMs: number): boolean
  /**
   * The machine has missed two renewals. Machines that are cut off together are all silent when the first lease
   * expires.
   */
  hasMissedRenewals(machine: string, nowMs: number): boolean
  /** Whether every machine renews on time, so that no lease can expire within `periodMs`. */
  areAllCurrent(nowMs: number, periodMs: number): boolean
  leaseMsOf(machine: string): number
}

interface LeaseRecord {
  readonly version: string | undefined
  readonly renewedAtMs: number
  readonly durationMs: number
  /** The start of the expiry period: the last renewal, or the end of an outage. */
  expiryStartMs: number
  allowedSilenceMs?: number
  readonly lateRenewal?: LateRenewal | undefined
}

interface LateRenewal {
  /** The first of the late renewals that have followed each other within `BUSY_PERIOD_MS`. */
  readonly sinceMs: number
  readonly atMs: number
  readonly silenceMs: number
}

/**
 * More than two renewal intervals. Machines renew within a quarter lease of each other, so when all are cut off, the first
 * goes stale after the last has been silent for three quarters of a lease.
 */
const SILENT_SHARE = 0.55
/** The fleet counts as busy if this many machines renew late. With fewer, the cause is probably on those machines. */
const BUSY_MACHINES = 3
const BUSY_PERIOD_MS = 60_000
/** A busy fleet allows this multiple of the silence that its late machines have shown. */
const BUSY_SILENCE_FACTOR = 3
const MAX_BUSY_LEASES = 4

/** `leaseDurationMs` applies to a machine whose lease was not seen yet. */
export function createLeaseMonitor(leaseDurationMs: number): LeaseMonitor {
  const machines = new Map<string, LeaseRecord>()
  let lastRenewalMs = Number.NEGATIVE_INFINITY
  let lastRenewed = ''
  const isWithin = (nowMs: number, durationMs: number): boolean => nowMs - lastRenewalMs <= SILENT_SHARE * durationMs
  // The first test spares each renewal a scan of all machines.
  const hasRecentRenewal = (nowMs: number): boolean =>
    isWithin(nowMs, machines.get(lastRenewed)?.durationMs ?? -1) || isWithin(nowMs, longest(machines, leaseDurationMs))
  const silentShare = (machine: string, nowMs: number): number => {
    const leaseState = machines.get(machine)
    return leaseState ? (nowMs - leaseState.renewedAtMs) / leaseState.durationMs : 0
  }

  return {
    register: (machine, nowMs) => {
      if (machines.has(machine)) return
      machines.set(machine, {
        version: undefined,
        renewedAtMs: nowMs,
        expiryStartMs: nowMs,
        durationMs: leaseDurationMs,
      })
    },
    observeLease: (machine, version, nowMs, durationMs = leaseDurationMs, ageMs = 0) => {
      const before = machines.get(machine)
      if (before && before.version === version) return
      if (!hasRecentRenewal(nowMs)) for (const other of machines.values()) other.expiryStartMs = nowMs
      lastRenewalMs = nowMs
      lastRenewed = machine
      const renewedAtMs = before?.version === undefined && ageMs > 0 ? nowMs - ageMs : nowMs
      const lateRenewal = before?.version === undefined ? undefined : noteLateRenewal(before, nowMs)
      machines.set(machine, { version, renewedAtMs, expiryStartMs: nowMs, durationMs, lateRenewal })
    },
    allowSilence: (machine, durationMs) => {
      const record = machines.get(machine)
      if (record) record.allowedSilenceMs = durationMs
    },
    forget: (machine) => void machines.delete(machine),
    verdict: (nowMs) => {
      const isStale = (record: LeaseRecord): boolean => {
        const { expiryStartMs, durationMs, allowedSilenceMs = 0 } = record
        const silenceMs = nowMs - expiryStartMs
        if (silenceMs < Math.max(durationMs, allowedSilenceMs)) return false
        const others = [...machines.values()].filter((other) => other !== record)
        return silenceMs >= Math.min(findBusySilenceMs(others, expiryStartMs), MAX_BUSY_LEASES * durationMs)
      }
      return {
        expired: new Set([...machines].filter(([, leaseState]) => isStale(leaseState)).map(([name]) => name)),
        isReliable: hasRecentRenewal(nowMs),
      }
    },
    isExpired: (machine, nowMs) => silentShare(machine, nowMs) >= 1,
    hasMissedRenewals: (machine, nowMs) => silentShare(machine, nowMs) > SILENT_SHARE,
    areAllCurrent: (nowMs, periodMs) =>
      [...machines.keys()].every((machine) => silentShare(machine, nowMs + periodMs) <= SILENT_SHARE),
    leaseMsOf: (machine) => machines.get(machine)?.durationMs ?? leaseDurationMs,
  }
}

/**
 * Returns the machine's latest late renewal, which may be the one at `nowMs`. A renewal after `MAX_BUSY_LEASES` or more
 * does not count: the machine was down, so its silence is no measure of the fleet's load.
 */
function noteLateRenewal(
  { expiryStartMs, durationMs, lateRenewal }: LeaseRecord,
  nowMs: number,
): LateRenewal | undefined {
  const silenceMs = nowMs - expiryStartMs
  const isLate = silenceMs > SILENT_SHARE * durationMs && silenceMs < MAX_BUSY_LEASES * durationMs
  if (!isLate) return lateRenewal
  const isRepeated = lateRenewal !== undefined && nowMs - lateRenewal.atMs < BUSY_PERIOD_MS
  return { sinceMs: isRepeated ? lateRenewal.sinceMs : nowMs, atMs: nowMs, silenceMs }
}

/**
 * The allowance for a silence that began at `startMs`. It is zero unless the fleet was busy by then, because the agents
 * of a failed server are late too, and must not delay the failover of that server's workloads.
 */
function findBusySilenceMs(others: readonly LeaseRecord[], startMs: number): number {
  const late = others.flatMap(({ lateRenewal }) => lateRenewal ?? [])
  const earlier = late.filter(({ sinceMs, atMs }) => sinceMs <= startMs && startMs - atMs < BUSY_PERIOD_MS)
  const longestFirst = earlier.map(({ silenceMs }) => silenceMs).sort((a, b) => b - a)
  return BUSY_SILENCE_FACTOR * (longestFirst[BUSY_MACHINES - 1] ?? 0)
}

function longest(machines: ReadonlyMap<string, LeaseRecord>, leaseDurationMs: number): number {
  if (machines.size === 0) return leaseDurationMs
  let durationMs = 0
  for (const leaseState of machines.values()) durationMs = Math.max(durationMs, leaseState.durationMs)
  return durationMs
}
