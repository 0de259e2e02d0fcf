/**
 * Tracks the listening sockets of units and of other processes on the machine. A server may be slow to bind, so the
 * sockets are scanned a few times after the running processes change, then rarely: each scan costs 20 ms of CPU time.
 */
import { isDeepStrictEqual } from 'node:util'
import {
  FIRST_EPHEMERAL_PORT,
  MAX_MACHINE_SOCKETS,
  MAX_UNIT_SOCKETS,
  type MachineSockets,
  type UnitSockets,
} from '../../crds/machine/listening-sockets.ts'
import { isActive } from '../../lib/domain/agent-api/observed-unit.ts'
import type { AgentState } from './agent-state.ts'
import type { ListeningSocket, UnitDriver } from './driver.ts'
import type { DesiredUnit } from './plan.ts'

export interface ListenerTracker {
  /** Sets the units to track. */
  sync(desired: readonly DesiredUnit[]): void
  /** Empty until the first scan. */
  get(unitName: string): { readonly listens?: UnitSockets | undefined }
}

export interface ListenerTrackerOptions {
  readonly driver: Pick<UnitDriver, 'listening'>
  readonly machineName: string
  readonly state: Pick<AgentState, 'observed'>
  /** Pods declare their own ports, so their sockets are excluded. */
  readonly isPodContainer: (container: string) => boolean
  /** Called when the sockets outside the units change. */
  readonly onHostSockets: (others: MachineSockets) => void
  /** Receives a function that requests a scan ahead of the schedule. */
  readonly onSocketScanner?: (requestScan: () => void) => void
  /** Called when the sockets of a unit change. */
  readonly onChange: (uid: string) => void
  readonly signal: AbortSignal
}

const SCAN_DELAYS_MS = [2_000, 15_000, 60_000]
const IDLE_SCAN_INTERVAL_MS = 300_000
/** Keeps crash-looping units from causing constant scans. */
const MIN_SCAN_INTERVAL_MS = 10_000

export function createListenerTracker(options: ListenerTrackerOptions): ListenerTracker {
  const { driver, machineName, signal } = options
  const uids = new Map<string, string>()
  let known: Listening | undefined
  let before: readonly ListeningSocket[] = []
  let running: string | undefined
  let scanCount = 0
  let scannedMs = Number.NEGATIVE_INFINITY
  let due: { readonly atMs: number; readonly timer: NodeJS.Timeout } | undefined
  const scheduleScan = (afterMs: number): void => {
    const atMs = performance.now() + afterMs
    if (signal.aborted || driver.listening === undefined || (due && due.atMs <= atMs)) return
    clearTimeout(due?.timer)
    due = { atMs, timer: setTimeout(() => void scan(), afterMs).unref() }
  }
  const scan = async (): Promise<void> => {
    due = undefined
    scannedMs = performance.now()
    const sockets = await driver.listening?.(signal)
    if (sockets && !signal.aborted) {
      const now = groupSockets(filterTransientSockets(sockets, before), new Set(uids.keys()), options.isPodContainer)
      before = sockets
      notify(now, known)
    }
    scheduleScan(SCAN_DELAYS_MS[++scanCount] ?? IDLE_SCAN_INTERVAL_MS)
  }
  const notify = (now: Listening, last: Listening | undefined): void => {
    known = now
    for (const [name, uid] of uids)
      if (last === undefined || !isDeepStrictEqual(now.units.get(name), last.units.get(name))) options.onChange(uid)
    if (!isDeepStrictEqual(now.others, last?.others)) options.onHostSockets(now.others)
  }
  const requestScan = (): void => {
    // Until the units are known, their sockets would be attributed to the host.
    if (running === undefined) return
    scheduleScan(Math.max(SCAN_DELAYS_MS[0] ?? 0, scannedMs + MIN_SCAN_INTERVAL_MS - performance.now()))
  }
  options.onSocketScanner?.(requestScan)
  return {
    sync: (desired) => {
      uids.clear()
      for (const { holder, unitName, uid } of desired) if (holder === machineName) uids.set(unitName, uid)
      const last = running
      running = runningUnitsKey([...uids.keys()], options.state)
      if (running === last) return
      scanCount = 0
      requestScan()
    },
    get: (unitName) => (known ? { listens: known.units.get(unitName) } : {}),
  }
}

/** Excludes oneshot services, which timers may start constantly. */
function runningUnitsKey(names: readonly string[], { observed }: ListenerTrackerOptions['state']): string {
  return names
    .flatMap((name) => {
      const seen = observed.get(name)
      return seen && isActive(seen) ? `${name} ${seen.mainPID}` : []
    })
    .join()
}

interface Listening {
  readonly units: ReadonlyMap<string, UnitSockets>
  readonly others: MachineSockets
}

/** A UDP client listens briefly for its response, so an ephemeral UDP port is reported only when seen twice. */
export function filterTransientSockets(
  now: readonly ListeningSocket[],
  before: readonly ListeningSocket[],
): ListeningSocket[] {
  return now.filter(
    (one) =>
      one.protocol === 'TCP' ||
      one.port < FIRST_EPHEMERAL_PORT ||
      before.some((other) => isDeepStrictEqual(one, other)),
  )
}

/** `names`: the units that report sockets in their own status. */
export function groupSockets(
  sockets: readonly ListeningSocket[],
  names: ReadonlySet<string>,
  isPodContainer: (container: string) => boolean,
): Listening {
  const units = new Map<string, UnitSockets>()
  const others: MachineSockets = []
  const keys = new Set<string>()
  for (const { container, unit, port, protocol, address } of sockets.toSorted(compareSockets)) {
    const key = `${unit} ${port} ${protocol} ${address}`
    // Several processes may share a port.
    if (keys.has(key) || (container !== undefined && isPodContainer(container))) continue
    keys.add(key)
    const listen = { port, protocol, address }
    if (unit === undefined || !names.has(unit)) others.push(unit === undefined ? listen : { ...listen, unit })
    else units.set(unit, [...(units.get(unit) ?? []), listen].slice(0, MAX_UNIT_SOCKETS))
  }
  return { units, others: others.slice(0, MAX_MACHINE_SOCKETS) }
}

function compareSockets(a: ListeningSocket, b: ListeningSocket): number {
  const [one, other] = [a, b].map(({ protocol, address, unit }) => `${protocol} ${address} ${unit}`) as [string, string]
  return a.port - b.port || (one < other ? -1 : Number(one > other))
}
