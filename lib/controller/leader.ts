/**
 * Leader election on a Lease object. A candidate judges the holder by how long it has seen the lease unchanged, never by
 * the timestamps in it, so the clocks of two hosts need not agree.
 *
 * The leader may write until `renewDeadlineMs` after it *sent* its last successful renewal, which is before any candidate
 * can take over. Past that it is paused: its controllers keep their state, and their requests wait (`leader-gate.ts`).
 * A renewal is a compare-and-swap, so one that succeeds proves that there was no other leader, and the term resumes.
 * Only another holder, or a failure of the controllers, ends the term; the process then continues as a candidate.
 */
import type { Logger } from 'pino'
import { Lease } from '../../crds/kubernetes/index.ts'
import { UNTRACKED } from '../../crds/kubernetes/lease.ts'
import { childController } from '../async/abort.ts'
import { ignoreApiError, isApiError } from '../client/api-error.ts'
import type { ApiReader, ApiWriter } from '../client/client.ts'
import { type Informer, versionOf } from '../client/informer.ts'
import { type Clock, sleep, systemClock } from '../time/clock.ts'
import { DEFAULT_LEASE_DURATION_MS, scaledTimeout } from '../time/timeouts.ts'
import { createLeaderGate, type LeaderGate } from './leader-gate.ts'
import { createReadMonitor, type ReadMonitor, type TestRead } from './leader-reads.ts'
import type { Runnable } from './runnable.ts'

export interface LeaderTiming {
  /** Time without a renewal after which a candidate may take over. Stored in the lease, rounded up to seconds. */
  readonly leaseDurationMs: number
  readonly renewEveryMs: number
  /** The leader pauses when its last successful renewal was sent this long ago. */
  readonly renewDeadlineMs: number
  /** How often a candidate polls, and a failed renewal is retried. */
  readonly retryEveryMs: number
  readonly callTimeoutMs: number
}

const MAX_RETRY_MS = 2_000

/** With the default machine lease, a takeover after kill -9 takes at most 4 s. */
export function leaderTiming(machineLeaseMs = DEFAULT_LEASE_DURATION_MS): LeaderTiming {
  const scaled = (baseMs: number) => scaledTimeout(baseMs, machineLeaseMs)
  return {
    leaseDurationMs: scaled(3_000),
    renewEveryMs: scaled(1_000),
    renewDeadlineMs: scaled(2_000),
    retryEveryMs: Math.min(scaled(500), MAX_RETRY_MS),
    callTimeoutMs: scaled(1_000),
  }
}

export interface LeaderOptions {
  readonly client: Pick<ApiReader, 'get'> & Pick<ApiWriter, 'create' | 'update'>
  readonly name: string
  readonly namespace: string
  /** Unique among the candidates. A process that restarts with the same identity reacquires its lease immediately. */
  readonly identity: string
  /** Watches only this lease. A candidate sends no requests while it shows timely renewals, and reacts to a release. */
  readonly watch?: Pick<Informer<Lease>, 'list' | 'subscribe'>
  /** While it keeps failing, the leader lets its lease expire, so that another candidate can take over. */
  readonly testRead?: TestRead
  /** Creates the controllers; called once for each term. */
  readonly lead: () => Runnable
  readonly log: Logger
  readonly timing?: LeaderTiming
  readonly clock?: Clock
}

export interface Election extends Runnable {
  /** False while paused. */
  isLeader(): boolean
  /** Every request of the controllers must go through this; see `gatedClient`. */
  readonly whileLeading: LeaderGate['run']
  /** Waits while paused, and rejects if the term ends. Call it right before a write that bypasses `whileLeading`. */
  readonly awaitLeadership: (signal: AbortSignal | undefined) => Promise<void>
}

export function createElection(options: LeaderOptions): Election {
  const { name, lead, timing = leaderTiming(), clock = systemClock } = options
  const log = options.log.child({ lease: name })
  const lease = createLeaderLease({ ...options, timing, clock })
  const gate = createLeaderGate(clock, () =>
    log.warn('leader lease renewal is overdue; controllers are paused. If this host is slow, raise --lease-duration'),
  )

  const serve = async (signal: AbortSignal): Promise<void> => {
    log.info({ identity: options.identity }, 'became leader')
    gate.openUntil(lease.renewedAtMs() + timing.renewDeadlineMs)
    try {
      const reads = createReadMonitor(options.testRead, timing, clock)
      await leadUntilLost(lead(), { lease, gate, reads, timing, clock, signal, log })
    } catch (error) {
      log.error({ err: error }, 'the controllers failed')
    } finally {
      gate.close()
      await lease.release()
      log.info('stopped leading')
    }
  }
  return {
    name: `election ${name}`,
    isLeader: gate.isOpen,
    whileLeading: gate.run,
    awaitLeadership: (signal) => gate.run(signal, async () => {}),
    start: async (signal) => {
      while (!signal.aborted) {
        if (await lease.acquire(signal)) {
          await serve(signal)
          // The other candidates get the first chance at the released lease.
          await sleep(clock, timing.retryEveryMs, signal)
        } else {
          const hasSlept = await sleepUnlessReleased({ ...options, timing, clock }, signal)
          if (!hasSlept) lease.restartObservation()
        }
      }
    },
  }
}

/** Resolves with whether the whole pause has passed. */
async function sleepUnlessReleased({ watch, timing, clock }: LeaseSettings, signal: AbortSignal): Promise<boolean> {
  const waiting = childController(signal)
  const unsubscribe = watch?.subscribe(() => {
    if (!watch.list()[0]?.spec?.holderIdentity) waiting.abort()
  })
  const hasSlept = await sleep(clock, timing.retryEveryMs, waiting.signal)
  unsubscribe?.()
  waiting.abort()
  return hasSlept
}

interface Term {
  readonly lease: LeaderLease
  readonly gate: LeaderGate
  readonly reads: ReadMonitor
  readonly timing: LeaderTiming
  readonly clock: Clock
  readonly signal: AbortSignal
  readonly log: Logger
}

/** Runs `controllers` and the renewals side by side; whichever ends first stops the other. */
async function leadUntilLost(controllers: Runnable, term: Term): Promise<void> {
  const { signal, gate } = term
  const stopping = new AbortController()
  const stop = () => stopping.abort()
  signal.addEventListener('abort', stop, { once: true })
  if (signal.aborted) stop()
  const running = controllers.start(stopping.signal).finally(stop)
  const reading = term.reads.run(stopping.signal)
  const renewing = renewUntilLost({ ...term, signal: stopping.signal }).finally(() => {
    // A group stops its members one by one; after a takeover, none of them may write meanwhile.
    if (!stopping.signal.aborted) gate.close()
    stop()
  })
  try {
    await Promise.all([running, renewing])
  } finally {
    signal.removeEventListener('abort', stop)
    // A failed group rejects first; the renewals must have stopped too before the lease is released.
    await Promise.allSettled([running, renewing, reading])
  }
}

async function renewUntilLost(term: Term): Promise<void> {
  const { lease, gate, reads, timing, clock, signal, log } = term
  const untilDueMs = () => Math.max(0, lease.renewedAtMs() + timing.renewEveryMs - clock.monotonicMs())
  let delayMs = untilDueMs()
  while (await sleep(clock, delayMs, signal)) {
    // A paused leader can wait for as long as a response is still useful.
    const outcome = await lease.renew(signal, gate.isOpen() ? timing.callTimeoutMs : timing.renewDeadlineMs)
    if (signal.aborted) return
    if (outcome === 'taken') return log.warn('lost the leader lease to another process')
    if (outcome === 'renewed') reopenGate(term)
    delayMs = outcome === 'unanswered' ? timing.retryEveryMs : untilDueMs()
    if (outcome === 'renewed' && reads.isFailing()) {
      log.warn('cannot read from the API, although the leader lease is renewed; letting another process take over')
      delayMs = 2 * timing.leaseDurationMs
    }
  }
}

function reopenGate({ lease, gate, reads, timing, log }: Term): void {
  const wasPaused = !gate.isOpen()
  gate.openUntil(lease.renewedAtMs() + timing.renewDeadlineMs)
  if (!wasPaused) return
  reads.reset()
  if (gate.isOpen()) log.info('leader lease renewed; controllers resume')
}

type LeaseSettings = Pick<LeaderOptions, 'client' | 'watch' | 'name' | 'namespace' | 'identity' | 'log'> & {
  readonly timing: LeaderTiming
  readonly clock: Clock
}

/** The Lease object behind an election. */
interface LeaderLease {
  /** Reads the lease, and tries once to take it if it is free. Never rejects. */
  acquire(signal: AbortSignal): Promise<boolean>
  /** `acquire` counts a whole pause between two calls toward the lease's expiry. Call this after a shorter one. */
  restartObservation(): void
  /** `outdated`: the lease is still ours, at a newer version; renew again. Never rejects. */
  renew(signal: AbortSignal, timeoutMs: number): Promise<'renewed' | 'unanswered' | 'outdated' | 'taken'>
  /** Releases the lease so that the next leader need not wait for its expiry. A failure only causes that wait. */
  release(): Promise<void>
  /** Monotonic time at which the last acknowledged write was sent. */
  renewedAtMs(): number
}

interface LeaseState {
  readonly settings: LeaseSettings
  held: Lease | undefined
  sentAtMs: number
  /** The version that a candidate read last, and the sum of its pauses between consecutive reads of that version. */
  observed: { readonly version: bigint; readonly unchangedForMs: number } | undefined
}

function createLeaderLease(settings: LeaseSettings): LeaderLease {
  const state: LeaseState = { settings, held: undefined, sentAtMs: Number.NEGATIVE_INFINITY, observed: undefined }
  return {
    acquire: (signal) => acquire(state, signal),
    restartObservation: () => {
      state.observed = undefined
    },
    renew: (signal, timeoutMs) => renew(state, signal, timeoutMs),
    release: () => release(state),
    renewedAtMs: () => state.sentAtMs,
  }
}

async function acquire(state: LeaseState, signal: AbortSignal): Promise<boolean> {
  const { name, log, timing } = state.settings
  try {
    // After a timeout, this read also has to open a connection.
    const current = findTimelyLease(state) ?? (await read(state, signal, timing.leaseDurationMs))
    if (current && !isFree(state, current)) return false
    await write(state, current, signal, timing.callTimeoutMs)
    return true
  } catch (error) {
    state.observed = undefined
    if (!signal.aborted) log.debug({ lease: name, err: error }, 'could not take the leader lease')
    return false
  }
}

/** The cached lease, unless its next renewal is due: only a read can distinguish a lost leader from a stalled watch. */
function findTimelyLease({ settings, observed }: LeaseState): Lease | undefined {
  const { watch, timing } = settings
  const lease = watch?.list()[0]
  if (lease === undefined || observed === undefined || versionOf(lease) < observed.version) return undefined
  const isRenewed = versionOf(lease) > observed.version
  const isDue = observed.unchangedForMs + timing.retryEveryMs >= timing.renewEveryMs
  return isRenewed || !isDue ? lease : undefined
}

async function renew(state: LeaseState, signal: AbortSignal, timeoutMs: number) {
  const { name, log, identity } = state.settings
  try {
    await write(state, state.held, signal, timeoutMs)
    return 'renewed'
  } catch (error) {
    if (!signal.aborted) log.debug({ lease: name, err: error }, 'could not renew the leader lease')
    if (!isApiError(error, 404, 409)) return 'unanswered'
  }
  // The conflict may come from a write of our own whose response was lost.
  try {
    const current = await read(state, signal, timeoutMs)
    if (current?.spec?.holderIdentity !== identity) return 'taken'
    state.held = current
    return 'outdated'
  } catch {
    return 'unanswered'
  }
}

async function release(state: LeaseState): Promise<void> {
  const { client, name, identity, log, clock, timing } = state.settings
  const clearHolder = (lease: Lease): Promise<Lease> => {
    const spec = { ...lease.spec, holderIdentity: '', renewTime: microTime(clock) }
    return client.update(Lease, { ...lease, spec }, { timeoutMs: timing.callTimeoutMs })
  }
  const { held } = state
  if (!held) return
  state.held = undefined
  try {
    const released = await clearHolder(held).catch(ignoreApiError(409))
    if (released) return
    // Stopping aborts the renewal in flight, which the server may have stored anyway.
    const current = await read(state, undefined, timing.callTimeoutMs)
    if (current?.spec?.holderIdentity === identity) await clearHolder(current)
  } catch (error) {
    log.debug({ lease: name, err: error }, 'could not give the leader lease back')
  }
}

async function read(state: LeaseState, signal: AbortSignal | undefined, timeoutMs: number): Promise<Lease | undefined> {
  const { client, name, namespace } = state.settings
  return await client.get(Lease, name, { namespace, timeoutMs, ...(signal && { signal }) }).catch(ignoreApiError(404))
}

async function write(
  state: LeaseState,
  current: Lease | undefined,
  signal: AbortSignal,
  timeoutMs: number,
): Promise<void> {
  const { client, name, namespace, clock } = state.settings
  const startedMs = clock.monotonicMs()
  const spec = claim(current, state.settings)
  state.held = current
    ? await client.update(
        Lease,
        { ...current, metadata: { ...current.metadata, ...UNTRACKED }, spec },
        { timeoutMs, signal },
      )
    : await client.create(Lease, { metadata: { name, namespace }, spec }, { timeoutMs, signal })
  state.sentAtMs = startedMs
}

/**
 * True if the lease was released, is ours, or was observed unchanged for its whole duration. The time spent waiting for
 * the API does not count: the leader could not renew then either, and a takeover would add load to a slow control plane.
 */
function isFree(state: LeaseState, { spec, metadata }: Lease): boolean {
  const { timing, identity } = state.settings
  const { observed } = state
  const version = versionOf({ metadata })
  const unchangedForMs =
    observed !== undefined && observed.version === version ? observed.unchangedForMs + timing.retryEveryMs : 0
  state.observed = { version, unchangedForMs }
  if (!spec?.holderIdentity || spec.holderIdentity === identity) return true
  return unchangedForMs >= (spec.leaseDurationSeconds ?? 0) * 1_000
}

function claim(current: Lease | undefined, { identity, timing, clock }: LeaseSettings): Lease['spec'] {
  const now = microTime(clock)
  const before = current?.spec
  const isOwnLease = before?.holderIdentity === identity
  return {
    holderIdentity: identity,
    leaseDurationSeconds: Math.max(1, Math.ceil(timing.leaseDurationMs / 1_000)),
    acquireTime: isOwnLease ? (before?.acquireTime ?? now) : now,
    renewTime: now,
    leaseTransitions: (before?.leaseTransitions ?? 0) + (isOwnLease || !current ? 0 : 1),
  }
}

/** Kubernetes' MicroTime requires six fractional digits. */
function microTime(clock: Clock): string {
  return clock.now().toISOString().replace('Z', '000Z')
}
