/** Follows the status of a drain or a removal, through restarts of the server. */
import { AWAITING_DNS, DRAINED, isDraining } from '../../../crds/machine/drain.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { MACHINES } from '../../../lib/client/resources.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { drainOperation } from '../../../lib/domain/diagnosis/drain.ts'
import { activeRequest, hasActiveRequest, requestStatus } from '../../../lib/domain/machines/drain-request.ts'
import { follow, printChanges, readerOf, type Wait } from '../../../lib/domain/operations/client/follow.ts'
import { isTransientError } from '../../../lib/domain/operations/client/watch.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Session } from '../client/session.ts'
import type { Print } from '../volumes/transfers.ts'
import { trackMoves, type UnitProgress } from './drain-progress.ts'
import type { AwaitReplacements } from './drain-replacements.ts'

interface Drain {
  /** As stored with the request. */
  readonly machine: Readonly<Machine>
  readonly units: UnitProgress
  readonly awaitReplacements: AwaitReplacements
  /** Starts over while data is copied. */
  readonly timeoutMs: number
  readonly print: Print
}

interface DrainState {
  readonly outcome: 'pending' | 'copying' | 'draining' | 'removing' | 'done' | 'failed' | 'unreachable'
  readonly message: string
  /** Printed when it changes. */
  readonly line?: string | undefined
  /** Printed after the line, when it changes. */
  readonly detail?: string | undefined
  /** Set if claims that were to move have stayed. */
  readonly leavesReplicas?: true
}

/** Running controllers respond within milliseconds. */
const NO_CONTROLLER_AFTER_MS = 5_000
const NO_CONTROLLER = 'no controller has started the drain: check that "flotilla controllers" is running and upgraded'
const PENDING: DrainState = { outcome: 'pending', message: NO_CONTROLLER }

/**
 * Resolves with the final state, with the latest after the timeout, or with `unreachable` if the server does not
 * return. Rejects if the drain is canceled.
 */
export async function followDrain(session: Session, drain: Drain): Promise<DrainState> {
  const printLine = printChanges(drain.print)
  const printDetail = printChanges(drain.print)
  const check = async (state: DrainState, { elapsedMs, remainingMs }: Wait): Promise<DrainState | undefined> => {
    if (state.outcome === 'done') await drain.awaitReplacements(remainingMs, printDetail)
    await printLine(state === PENDING && elapsedMs > NO_CONTROLLER_AFTER_MS ? NO_CONTROLLER : state.line)
    await printDetail(state.detail)
    return state.outcome === 'done' || state.outcome === 'failed' ? state : undefined
  }
  try {
    return await follow(session, {
      subject: `the drain of ${drain.machine.metadata.name}`,
      read: createReader(session, drain),
      check,
      timeoutMs: drain.timeoutMs,
      suspendsTimeout: ({ outcome }) => outcome === 'copying',
      onTimeout: (state) => state,
    })
  } catch (error) {
    if (session.signal.aborted || !isTransientError(error)) throw error
    return { outcome: 'unreachable', message: errorMessage(error) }
  }
}

/** The returned function prints what has moved. It repeats the previous state while the status is out of date. */
function createReader(session: Session, drain: Drain): () => Promise<DrainState> {
  const { name } = drain.machine.metadata
  const readMachine = readerOf(session, MACHINES, drain.machine)
  const request = activeRequest(drain.machine)
  const pollMoves = trackMoves(session)
  let latest = drain.machine
  let state = PENDING
  return async () => {
    // Read the machine first, so that its status is no newer than the units and transfers.
    const current = await readMachine()
    latest = current ?? latest
    const { unmoved, isStopping } = await pollMoves(latest)
    await drain.units.poll(drain.print)
    if (current === undefined) return describeDeletion(latest, unmoved)
    const isCanceled = request
      ? latest.spec?.drain?.id !== request.id
      : !isDraining(latest) && !hasActiveRequest(latest)
    if (isCanceled) throw new Error(`the ${drainOperation(name, request).type.toLowerCase()} of ${name} was canceled`)
    const reported = request || hasActiveRequest(latest) ? readRequestState(latest, isStopping) : readDrainState(latest)
    state = reported ?? state
    return state
  }
}

/** Another client may have deleted the Machine, such as with `--force`. */
function describeDeletion(lastSeen: Readonly<Machine>, unmoved: readonly string[]): DrainState {
  const { name } = lastSeen.metadata
  if (!activeRequest(lastSeen)?.remove) throw new Error(`machine/${name} was deleted during its drain`)
  if (unmoved.length > 0) throw new Error(`machine/${name} was deleted before these had moved: ${unmoved.join(', ')}`)
  const drained = readDrainState(lastSeen)
  return drained?.outcome === 'done' ? drained : { outcome: 'done', message: 'the machine was removed' }
}

function readRequestState(machine: Readonly<Machine>, isStopping: boolean): DrainState | undefined {
  const status = requestStatus(machine)
  if (status === undefined) return undefined
  const { phase, message, move } = status
  const drain = readDrainState(machine)
  switch (phase) {
    case 'MovingVolumes':
      return { outcome: isStopping ? 'draining' : 'copying', message, line: move ? undefined : message }
    case 'Waiting':
      return { outcome: 'draining', message, line: message }
    case 'Draining':
      // The condition becomes True before the request has confirmed that no data is left.
      return drain?.outcome === 'draining' ? drain : { outcome: 'draining', message }
    case 'Removing': {
      const canTakeLong = message.startsWith('waiting') || machine.spec?.drain?.etcdMember
      return { outcome: 'removing', message, line: drain?.line, detail: canTakeLong ? message : undefined }
    }
    case 'Succeeded':
      if (status.remaining?.length) return { ...drain, outcome: 'done', message, detail: message, leavesReplicas: true }
      return { message, ...drain, outcome: 'done' }
    case 'Failed':
      return { outcome: 'failed', message }
  }
}

/** Ignores a condition that is left over from an earlier drain. */
function readDrainState({ metadata, status }: Readonly<Machine>): DrainState | undefined {
  const condition = findCondition(status?.conditions, DRAINED)
  if (condition === undefined || condition.observedGeneration !== metadata.generation) return undefined
  const { message, reason } = condition
  if (condition.status === 'True')
    return { outcome: 'done', message, line: `machine/${metadata.name} drained: ${message}` }
  if (reason === AWAITING_DNS) return { outcome: 'draining', message, line: message }
  return { outcome: 'draining', message, line: reason === 'Held' ? `waiting: ${message}` : undefined }
}
