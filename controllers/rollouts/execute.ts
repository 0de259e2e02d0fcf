/** Runs one Rollout with the executor of `flotilla apply`, in the name of its creator. */

import { ROLLOUT_FINALIZER } from '../../crds/keys/workloads.ts'
import type { ApiObject, Metadata } from '../../crds/kind/kind.ts'
import { Secret } from '../../crds/kubernetes/index.ts'
import { Rollout, type RolloutStatus } from '../../crds/rollout/rollout.ts'
import { orderSteps } from '../../crds/rollout/steps.ts'
import { childController } from '../../lib/async/abort.ts'
import { ignoreApiError, isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { ControllerDeps } from '../../lib/controller/controller.ts'
import type { Manifest } from '../../lib/domain/manifests/manifest-text.ts'
import type { ApplyCommandOptions } from '../../lib/domain/operations/apply/apply.ts'
import { describeFailure } from '../../lib/domain/operations/client/failure.ts'
import { formatReference } from '../../lib/domain/operations/client/reference.ts'
import type { ApiSession } from '../../lib/domain/operations/client/session.ts'
import { runStoredDeployment } from '../../lib/domain/operations/compose/deploy.ts'
import { applyAndWait, type Supervision } from '../../lib/domain/operations/rollout/apply-and-wait.ts'
import { TransactionFailure } from '../../lib/domain/operations/rollout/failure.ts'
import { describeRemedy } from '../../lib/domain/operations/rollout/remedy.ts'
import { createSealer, KEY_SECRET } from '../../lib/domain/rollouts/seal.ts'
import {
  formatHolderPrefix,
  isCanceled,
  isFinished,
  OUTDATED,
  type Plan,
  type RolloutPhase,
} from '../../lib/domain/rollouts/state.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import { connectAsCreator } from './creator-api.ts'
import { remainingStartMs } from './plan.ts'
import { createRecorder, type Recorder, writeStatus } from './recorder.ts'

interface Context extends Pick<ControllerDeps, 'events'> {
  readonly client: ApiClient
  /** Aborts when the Rollout is canceled. */
  readonly interrupted: AbortSignal
  /** Aborts when another process is to continue. */
  readonly signal: AbortSignal
}

interface Attempt extends Context {
  readonly onOutage: (error: Error) => void
}

interface Outcome {
  readonly phase: keyof typeof SUMMARIES
  /** For the log. */
  readonly result: readonly string[]
}

const MAX_NAMED_OBJECTS = 5
/** The lock of a project outlasts the reboot of a single server, so that no command changes a half-deployed project. */
const LOCK_SECONDS = 600
/** If the server is reachable after each of them, the request itself is the cause, and may fail the Rollout. */
const MAX_RESTARTS = 3
const RESTART_DELAY_MS = 1_000
const SUMMARIES = {
  Succeeded: 'the objects were applied, and nothing has failed',
  Rejected: 'nothing was changed',
  [OUTDATED]: 'nothing was changed',
  Failed: 'the changes remain applied',
  Reverted: 'the changes were reverted',
  RevertFailed: 'the revert is incomplete',
} satisfies Partial<Record<RolloutPhase | typeof OUTDATED, string>>

/**
 * Resolves once the Rollout has ended. After a rejection, another call continues it. A request that meets an outage is
 * handled like a crash, because the journal can tell what became of a write, and an outage is no fault of the release.
 */
export async function executeRollout(metadata: Metadata, context: Context): Promise<void> {
  for (let restarts = 0; ; restarts++) {
    const attempt = childController(context.signal)
    const onOutage = (error: Error): void => {
      if (restarts < MAX_RESTARTS) attempt.abort(error)
    }
    try {
      return await continueRollout(metadata, { ...context, signal: attempt.signal, onOutage })
    } catch (error) {
      if (!attempt.signal.aborted || context.signal.aborted) throw error
    } finally {
      attempt.abort()
    }
    await sleep(systemClock, RESTART_DELAY_MS, context.signal)
  }
}

async function continueRollout({ name, namespace = '', uid }: Metadata, context: Attempt): Promise<void> {
  const { client, signal } = context
  // The cache may lack the last journal.
  const rollout = await client.get(Rollout, name, { namespace, signal }).catch(ignoreApiError(404))
  if (rollout === undefined || rollout.metadata.uid !== uid || isFinished(rollout)) return
  const refusal = findRefusal(rollout)
  if (refusal !== undefined) return await endUnopened(rollout, refusal, context)
  const key = await client.get(Secret, KEY_SECRET.name, { ...KEY_SECRET, signal }).catch(ignoreApiError(404))
  const opened = key && open(rollout, key, context)
  if (opened === undefined)
    return await endUnopened(rollout, `its key, secret/${KEY_SECRET.name}, was deleted or replaced`, context)

  const { plan, recorder } = opened
  await accept(rollout, context)
  const { phase, result } = await run(rollout, plan, recorder, context)
  signal.throwIfAborted()
  const unhealthy = recorder.readRecord()?.unhealthyObjects ?? []
  const visible = unhealthy.filter((object) => object.namespace === namespace).map(formatReference)
  const otherCause = phase === OUTDATED ? 'its project has changed since it was planned' : 'it has failed'
  const cause = visible.length > 0 ? `${abbreviateList(visible, MAX_NAMED_OBJECTS)} was not healthy` : otherCause
  const status = toFinalStatus(phase, context.interrupted.aborted ? 'it was canceled' : cause)
  // The cache can show the end, and stop this call, before the response arrives.
  if (phase !== OUTDATED) recordEnd(rollout, status, context)
  await recorder.finish(status, result)
}

function findRefusal(rollout: Readonly<Rollout>): string | undefined {
  const { spec, status } = rollout
  if (status?.phase !== undefined) return undefined
  if (spec.sealedPlan === undefined) return "it requires Flotilla's own API server"
  if (isCanceled(rollout)) return 'it was canceled'
  return remainingStartMs(rollout, Date.now()) <= 0 ? 'it did not start within an hour' : undefined
}

/** Undefined if the key does not fit. */
function open(rollout: Readonly<Rollout>, key: ApiObject, { client, signal }: Context) {
  try {
    const sealer = createSealer(key, rollout.metadata)
    const plan = sealer.open<Plan>('plan', rollout.spec.sealedPlan ?? '')
    return { plan, recorder: createRecorder(client, rollout, sealer, signal) }
  } catch {
    return undefined
  }
}

async function endUnopened(rollout: Readonly<Rollout>, cause: string, context: Context): Promise<void> {
  const status = toFinalStatus(rollout.status?.sealedJournal === undefined ? 'Rejected' : 'RevertFailed', cause)
  recordEnd(rollout, status, context)
  await writeStatus(context.client, rollout, { ...status, sealedJournal: null, sealedLog: null }, context.signal)
}

/** The version is a precondition, because a command withdraws a Rollout that is not accepted in time. */
async function accept(rollout: Readonly<Rollout>, { client, signal }: Context): Promise<void> {
  const { name, namespace = '', resourceVersion, finalizers = [] } = rollout.metadata
  if (rollout.status?.phase !== undefined) return
  const body = { metadata: { resourceVersion, finalizers: [...new Set([...finalizers, ROLLOUT_FINALIZER])] } }
  await client.patch(Rollout, name, { namespace, type: 'merge', body, signal })
  await writeStatus(client, rollout, { phase: 'Progressing' }, signal)
}

async function run(rollout: Readonly<Rollout>, plan: Plan, recorder: Recorder, context: Attempt): Promise<Outcome> {
  const { client, interrupted, onOutage, signal } = context
  const { out, journal } = recorder
  const namespace = plan.command?.defaultNamespace ?? rollout.metadata.namespace ?? ''
  const api = connectAsCreator(client, rollout.metadata, { namespace, onWarning: out.warn, onOutage, signal })
  try {
    await deploy({ api, out, signal }, rollout, plan, { interrupted, journal })
    return { phase: 'Succeeded', result: [] }
  } catch (error) {
    if (error instanceof TransactionFailure) return { phase: error.outcome, result: error.messages }
    // The transaction could not begin or continue. Only the end of the creator's access makes that final.
    if (!isApiError(error, 401, 403)) throw error
    const { changes = [], progress } = journal.record ?? {}
    const remedies = changes.flatMap((change) => describeRemedy(change, error) ?? [])
    const result = [describeFailure(error), ...remedies]
    if (changes.length === 0 && !progress?.writing?.length) return { phase: 'Rejected', result }
    return { phase: rollout.spec.onFailure === 'Keep' ? 'Failed' : 'RevertFailed', result }
  }
}

async function deploy(
  session: ApiSession,
  rollout: Readonly<Rollout>,
  plan: Plan,
  supervision: Required<Supervision>,
): Promise<void> {
  const steps = toManifests(plan)
  const options = toOptions(rollout, plan)
  const compose = plan.command?.compose
  if (compose === undefined) return await applyAndWait(session, steps, options, supervision)
  const holder = { identity: formatHolderPrefix(rollout.metadata) + compose.origin, leaseSeconds: LOCK_SECONDS }
  await runStoredDeployment(session, { plan: compose, manifests: steps.flat() }, options, { ...supervision, holder })
}

function toManifests({ steps, command }: Plan): Manifest[][] {
  const objects = steps.flatMap(({ apply = [] }) => apply)
  return orderSteps(steps).map(({ name, apply = [] }) =>
    apply.map((object) => {
      const { name: source = `step ${name}`, duplicateFields = [] } = command?.sources[objects.indexOf(object)] ?? {}
      return { object: object as ApiObject, source, duplicateFields }
    }),
  )
}

function toOptions({ spec }: Readonly<Rollout>, { command }: Plan): ApplyCommandOptions {
  const { onFailure, timeout, minReady, serverSide, forceConflicts, fieldManager } = spec
  const { namespace, output } = command ?? {}
  const settings = { timeout, minReady, serverSide, forceConflicts, fieldManager, namespace }
  return { ...settings, ...(output && { output }), filename: [], wait: true, atomic: onFailure !== 'Keep' }
}

function toFinalStatus(reason: Outcome['phase'], cause: string): RolloutStatus {
  const phase = reason === OUTDATED ? 'Rejected' : reason
  const isComplete = phase === 'Succeeded'
  const message = isComplete ? SUMMARIES[phase] : `${cause}; ${SUMMARIES[phase]}`
  const completionTime = new Date().toISOString()
  const condition = { status: 'True', reason, message, lastTransitionTime: completionTime } as const
  return { phase, message, completionTime, conditions: [{ type: isComplete ? 'Complete' : 'Failed', ...condition }] }
}

function recordEnd(rollout: Readonly<Rollout>, { phase, message = '' }: RolloutStatus, { events }: Context): void {
  events.record(rollout, { type: phase === 'Succeeded' ? 'Normal' : 'Warning', reason: `Rollout${phase}`, message })
}
