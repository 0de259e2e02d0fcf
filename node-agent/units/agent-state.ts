import * as z from 'zod'
import type { Unit } from '../../crds/unit/unit.ts'
import { backoffMs } from '../../lib/async/backoff.ts'
import type { ObservedUnit } from '../../lib/domain/agent-api/observed-unit.ts'
import { json } from '../records/formats.ts'
import { openRecord } from '../records/store.ts'

export interface AgentState {
  /** The objects cached on disk, by UID. */
  readonly cachedUnits: Map<string, Readonly<Unit>>
  /** Units that this machine may have claimed and has not cached yet, by UID. If one moves away, it must be released. */
  readonly claimed: Map<string, Readonly<Unit>>
  readonly records: Map<string, UnitRecord>
  /** By unit name. */
  readonly installed: Map<string, Installed>
  readonly observed: Map<string, ObservedUnit>
  /** Names of units whose observed state may be stale. */
  readonly dirty: Set<string>
  /** Receives the manager's change notifications. */
  readonly hints: ChangeHints
  /** Forces a full resync. */
  needsResync: boolean
  readonly refusals: Map<string, Refusal>
  /** UIDs with a claim or release in flight. */
  readonly inFlight: Set<string>
  /** Start time by UID, until the unit has been observed to leave the inactive state. */
  readonly justStarted: Map<string, number>
  /** The UIDs of the stateful units for which systemd could not run the state guard's command. */
  readonly failedSetups: Set<string>
  /** By UID, the process that a restart has yet to replace. Its state must not be reported for the new spec. */
  readonly replacedPids: Map<string, number>
  /** By UID, since when a due stop or restart has waited for the unit to leave its Services. */
  departingSinceMs: ReadonlyMap<string, number>
  /** Number of files installed since the agent started. */
  installs: number
  /** By UID, the value of `installs` when the unit was started. */
  readonly startedAfter: Map<string, number>
  /** Removes the `justStarted` entries of units that have left the inactive state or timed out. */
  expireStarts(nowMs: number): void
}

/** Hashes of a unit's installed files. */
export interface Installed {
  readonly filesHash: string
  readonly contentHash: string
}

interface Refusal {
  /** Identifies the rejected spec. A different spec is tried without backoff. */
  readonly key: string
  readonly text: string
  /** False for a failed stop or removal, which does not imply that the unit cannot run. */
  readonly preventsRunning: boolean
  /** The file was installed but the start failed, possibly for a dependency that arrives later. */
  readonly isStartFailure: boolean
  readonly attempts: number
  readonly retryAtMs: number
}

/** A started unit that is still inactive after this time is assumed to have exited already. */
export const START_VISIBLE_WITHIN_MS = 300
/** systemd first stops the units that depend on a restarting one, which may take their whole stop timeout. */
const RESTART_VISIBLE_WITHIN_MS = 120_000

export function createAgentState(
  copies: ReadonlyMap<string, Readonly<Unit>>,
  records: ReadonlyMap<string, UnitRecord>,
  { wake, signal }: { readonly wake: () => void; readonly signal: AbortSignal },
): AgentState {
  const onDue = (names: readonly string[]): void => {
    if (names.includes('')) state.needsResync = true
    for (const name of names) state.dirty.add(name)
    wake()
  }
  const state: AgentState = {
    cachedUnits: new Map(copies),
    claimed: new Map(),
    records: new Map(records),
    installed: new Map(),
    observed: new Map(),
    dirty: new Set(),
    hints: createHints({ onDue, signal }),
    needsResync: true,
    refusals: new Map(),
    inFlight: new Set(),
    justStarted: new Map(),
    failedSetups: new Set(),
    replacedPids: new Map(),
    departingSinceMs: new Map(),
    installs: 0,
    startedAfter: new Map(),
    expireStarts: (nowMs) => {
      for (const [uid, startedMs] of state.justStarted) {
        const record = state.records.get(uid)
        const seen = record && state.observed.get(record.unitName)
        const isOldProcess = seen?.activeState === 'active' && seen.mainPID === state.replacedPids.get(uid)
        if (isOldProcess && nowMs - startedMs < RESTART_VISIBLE_WITHIN_MS) continue
        state.replacedPids.delete(uid)
        const isIdle = record !== undefined && (seen?.activeState ?? 'inactive') === 'inactive'
        if (!isIdle || nowMs - startedMs >= START_VISIBLE_WITHIN_MS) state.justStarted.delete(uid)
      }
    },
  }
  return state
}

const RestartStamp = z.object({
  requestedAt: z.string(),
  /** The unit's hash without the stamp. */
  unstampedHash: z.string(),
})
export type RestartStamp = Readonly<z.infer<typeof RestartStamp>>

const UnitRecord = z.object({
  uid: z.string(),
  name: z.string(),
  unitName: z.string(),
  hash: z.string(),
  /** The boot, or the lifetime of a driver without boots, that the record applies to. */
  epoch: z.string(),
  /** Started once with this hash in this epoch. */
  started: z.boolean(),
  /** The stamp that `hash` covers. */
  stamp: RestartStamp.optional(),
  /** A restart whose outcome is not recorded yet. */
  pendingRestart: z
    .object({ hash: z.string(), stamp: RestartStamp.optional(), replacedInvocation: z.string() })
    .optional(),
})
/** The agent's actions on a unit. Survives an agent restart. */
export type UnitRecord = Readonly<z.infer<typeof UnitRecord>>

/** Stores all records in one file. A record is valid for one boot only, so the file is not synced. */
export interface UnitRecords {
  /** Returns no records if the file is missing or corrupt; the installed units are then inspected again. */
  load(): Promise<Map<string, UnitRecord>>
  save(records: ReadonlyMap<string, UnitRecord>): Promise<void>
}

export function openUnitRecords(dataDir: string): UnitRecords {
  const file = openRecord(dataDir, 'startedUnits', json(z.array(UnitRecord)))
  return {
    load: async () => new Map((await file.read())?.map((record) => [record.uid, record])),
    save: (records) => file.write([...records.values()]),
  }
}

/**
 * Rate-limits the manager's notifications. A service may send frequent status updates, and each query about an idle
 * unit makes systemd load it. A unit that repeatedly proves unchanged is checked with backoff, down to twice a second.
 */
interface ChangeHints {
  /** Reports that these units may have changed. */
  notify(names: readonly string[]): void
  /** Records the result of a check. */
  recordCheck(name: string, isChanged: boolean): void
  /** Resets the backoff after the agent has acted on the unit. */
  resetBackoff(name: string): void
}

interface HintsOptions {
  /** Called with the units to check now. */
  readonly onDue: (names: readonly string[]) => void
  readonly signal: AbortSignal
  readonly nowMs?: () => number
}

/** Checks without a change before backoff begins. A single start causes several notifications. */
const UNTHROTTLED_CHECKS = 4
const CHECK_BACKOFF = { firstMs: 20, maxMs: 500, jitter: 0 }

interface UnchangedChecks {
  /** Consecutive checks without a change. */
  readonly count: number
  readonly lastMs: number
}

export function createHints({ onDue, signal, nowMs = () => performance.now() }: HintsOptions): ChangeHints {
  const unchanged = new Map<string, UnchangedChecks>()
  const late = new Set<string>()
  const delayMs = (name: string): number => {
    const { count, lastMs } = unchanged.get(name) ?? { count: 0, lastMs: 0 }
    if (count < UNTHROTTLED_CHECKS) return 0
    return lastMs + backoffMs(CHECK_BACKOFF, count - UNTHROTTLED_CHECKS) - nowMs()
  }
  const notifyLater = (name: string, afterMs: number): void => {
    if (late.has(name) || signal.aborted) return
    late.add(name)
    const due = (): void => {
      if (late.delete(name)) onDue([name])
    }
    setTimeout(due, afterMs).unref()
  }
  return {
    notify: (names) => {
      const due: string[] = []
      for (const name of names) {
        const afterMs = delayMs(name)
        if (afterMs > 0) notifyLater(name, afterMs)
        else due.push(name)
      }
      if (due.length > 0) onDue(due)
    },
    recordCheck: (name, isChanged) => {
      if (isChanged) unchanged.delete(name)
      else unchanged.set(name, { count: (unchanged.get(name)?.count ?? 0) + 1, lastMs: nowMs() })
    },
    resetBackoff: (name) => {
      unchanged.delete(name)
      if (late.delete(name)) onDue([name])
    },
  }
}
