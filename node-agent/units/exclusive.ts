/**
 * Tracks whether exclusive units may run on this machine, and which were claimed under the current lease.
 *
 * A *term* lasts as long as each renewal is acknowledged before the previous one expires. When it ends, its claims
 * become invalid and all gates close. A unit restarts only after a new claim, by which the API server confirms that it
 * is still ours. The controller that takes units from unresponsive machines writes to the same object, so one of the
 * two writes fails.
 */
import type { Logger } from 'pino'
import type { Unit } from '../../crds/unit/unit.ts'
import { uidOf } from '../bound-objects.ts'
import { unitNameOf } from './bound-units.ts'
import {
  DriverUnavailableError,
  type DropIn,
  type Fence,
  fenceTimes,
  type UnitDriver,
  type UnitFile,
} from './driver.ts'

/** `open`: the unit may start. `claimed`: the agent may open the gate. `closed`: the unit must be claimed first. */
export type Gate = 'open' | 'claimed' | 'closed'

interface ExclusiveOptions {
  readonly driver: Pick<UnitDriver, 'kind' | 'fence'>
  readonly leaseDurationMs: number
  /** The machine's monotonic clock. */
  readonly nowUs: () => number
  readonly log: Logger
}

export interface Exclusive {
  /** Reports an acknowledged lease renewal and when it was sent. Never rejects. */
  renewed(sentAtUs: number): Promise<void>
  /** Registers a listener for the start of a term. */
  onTerm(listener: () => void): void
  /** The current term, or undefined between terms. */
  term(): number | undefined
  /** Returns the gates by UID. The fence is extended only while the list is not empty. */
  gates(uids: readonly string[]): Promise<ReadonlyMap<string, Gate>>
  /** Records an accepted claim that was sent during `term`. */
  claimed(uid: string, term: number): void
  /** Allows the unit to start. Returns the reason on failure. */
  open(uid: string): Promise<string | undefined>
  close(uid: string): Promise<void>
  /** Returns the reason if the unit cannot be exclusive on this machine. */
  refusal(unit: Readonly<Unit>): string | undefined
  /** The generated drop-ins that fence the unit. */
  dropIns(unit: Readonly<Unit>): readonly DropIn[]
}

/** A unit that is no longer exclusive stays fenced until its fencing token is removed from the status. */
export function isExclusive({ spec, status }: Readonly<Unit>): boolean {
  return spec.failover === 'exclusive' || status?.fencingToken !== undefined
}

interface State {
  readonly options: ExclusiveOptions
  readonly fence: Fence | undefined
  readonly stopAfterUs: number
  readonly claims: Map<string, number>
  readonly listeners: Set<() => void>
  prepared: Promise<void> | undefined
  isNeeded: boolean
  sentAtUs: number
  untilUs: number
  term: number
  extending: Promise<void>
}

export function createExclusive(options: ExclusiveOptions): Exclusive {
  const times = fenceTimes(options.leaseDurationMs)
  const state: State = {
    options,
    fence: options.driver.fence?.(times),
    stopAfterUs: times.stopAfterMs * 1_000,
    claims: new Map(),
    listeners: new Set(),
    prepared: undefined,
    isNeeded: false,
    sentAtUs: Number.NEGATIVE_INFINITY,
    untilUs: Number.NEGATIVE_INFINITY,
    term: 0,
    extending: Promise.resolve(),
  }
  return {
    renewed: (sentAtUs) => {
      state.sentAtUs = sentAtUs
      if (!state.isNeeded) return Promise.resolve()
      keepRunning(state)
      return extend(state)
    },
    onTerm: (listener) => void state.listeners.add(listener),
    term: () => currentTerm(state),
    gates: (uids) => readGates(state, uids),
    claimed: (uid, term) => void state.claims.set(uid, term),
    open: (uid) => open(state, uid),
    close: async (uid) => {
      state.claims.delete(uid)
      if (state.prepared !== undefined) await state.fence?.close(uid)
    },
    refusal: (unit) =>
      state.fence ? state.fence.unsupported(authoredFile(unit)) : unsupportedDriverMessage(options.driver),
    dropIns: (unit) => {
      const claim = { uid: uidOf(unit), token: unit.status?.fencingToken }
      return state.fence && isExclusive(unit) ? [state.fence.dropIn(authoredFile(unit), claim)] : []
    },
  }
}

/** The unit's files without generated drop-ins. */
function authoredFile(unit: Readonly<Unit>): UnitFile {
  return { name: unitNameOf(unit), content: unit.spec.content, dropIns: unit.spec.dropIns ?? [] }
}

function unsupportedDriverMessage({ kind }: Pick<UnitDriver, 'kind'>): string {
  const here = kind === 'user' ? "the user's systemd" : 'no systemd'
  return `failover: exclusive requires the system instance of systemd, which stops the unit if the agent cannot; this agent uses ${here}`
}

function currentTerm({ options, untilUs, term }: State): number | undefined {
  return options.nowUs() < untilUs ? term : undefined
}

/** Takes effect immediately, whereas `extend` may wait for a busy manager. */
function keepRunning({ options, fence, sentAtUs, stopAfterUs }: State): void {
  try {
    fence?.keepRunning(sentAtUs + stopAfterUs)
  } catch (error) {
    options.log.warn({ err: error }, 'failed to write the renewed lease to the fence file')
  }
}

/** Serializes extensions. Each uses the latest acknowledged renewal. */
function extend(state: State): Promise<void> {
  state.extending = state.extending.then(() => extendOnce(state))
  return state.extending
}

async function extendOnce(state: State): Promise<void> {
  const { options, fence, stopAfterUs } = state
  const untilUs = state.sentAtUs + stopAfterUs
  const isOver = options.nowUs() >= untilUs
  if (fence === undefined || isOver || untilUs <= state.untilUs) return
  const isNewTerm = currentTerm(state) === undefined
  try {
    await prepare(state, fence)
    await fence.extend(untilUs)
  } catch (error) {
    // The previous deadline still applies.
    options.log.warn({ err: error }, 'failed to extend the fence after renewing the lease')
    return
  }
  state.untilUs = untilUs
  if (!isNewTerm) return
  state.term += 1
  state.claims.clear()
  for (const listener of state.listeners) listener()
}

function prepare(state: State, fence: Fence): Promise<void> {
  state.prepared ??= fence.prepare().catch((error: unknown) => {
    state.prepared = undefined
    throw error
  })
  return state.prepared
}

async function readGates(state: State, uids: readonly string[]): Promise<ReadonlyMap<string, Gate>> {
  state.isNeeded = uids.length > 0
  const { fence } = state
  if (fence === undefined || uids.length === 0) return new Map()
  const open = await listOpenGates(state, fence)
  return new Map(uids.map((uid) => [uid, open.has(uid) ? 'open' : isClaimed(state, uid) ? 'claimed' : 'closed']))
}

/** If the fence cannot be installed, its gates are treated as closed and other units are unaffected. */
async function listOpenGates(state: State, fence: Fence): Promise<ReadonlySet<string>> {
  try {
    await prepare(state, fence)
    if (currentTerm(state) === undefined) void extend(state)
    return await fence.openGates()
  } catch (error) {
    if (error instanceof DriverUnavailableError) throw error
    state.options.log.error({ err: error }, 'exclusive units cannot be fenced')
    return new Set()
  }
}

function isClaimed(state: State, uid: string): boolean {
  const term = currentTerm(state)
  return term !== undefined && state.claims.get(uid) === term
}

/** A claim opens the gate once. After it closes, the next start needs a new claim. */
async function open(state: State, uid: string): Promise<string | undefined> {
  const { fence } = state
  if (fence === undefined) return unsupportedDriverMessage(state.options.driver)
  if (!isClaimed(state, uid)) return (await fence.openGates()).has(uid) ? undefined : 'not claimed under this lease'
  // Sent right after the clock check, on the connection that extends the fence, so systemd sees the same order.
  const refused = await fence.open(uid)
  state.claims.delete(uid)
  return refused
}
