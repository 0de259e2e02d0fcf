/** Runs each Rollout to its end, continues those of an earlier leader, and bounds their history. */

import { ROLLOUT_FINALIZER } from '../../crds/keys/workloads.ts'
import { Lease } from '../../crds/kubernetes/index.ts'
import { Rollout } from '../../crds/rollout/rollout.ts'
import { childController } from '../../lib/async/abort.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { createInformer } from '../../lib/client/informer.ts'
import { type ControllerDeps, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { LOCK_NAME, namespaceName } from '../../lib/domain/compose/names.ts'
import { formatHolderPrefix, isCanceled, isFinished } from '../../lib/domain/rollouts/state.ts'
import { aborted, sleep, systemClock } from '../../lib/time/clock.ts'
import { remainingStartMs, selectExpired, selectStarts } from './plan.ts'

interface Options extends ControllerDeps {
  readonly client: ApiClient
}

interface Execution {
  readonly key: string
  readonly interruption: AbortController
  readonly stop: AbortController
  readonly ended: Promise<void>
}

const RETRY_DELAY_MS = 1_000

const namespaceOf = ({ metadata }: Readonly<Rollout>): string => metadata.namespace ?? ''

export function createRollouts({ client, events, log, clock = systemClock }: Options): Runnable {
  const rollouts = createInformer({ client, kind: Rollout, log })
  /** By UID. */
  const executions = new Map<string | undefined, Execution>()
  const term = new AbortController()

  const forget = (uid: string | undefined): void => {
    executions.get(uid)?.stop.abort(new Error('the Rollout has ended'))
    executions.delete(uid)
    for (const namespace of rollouts.groups(namespaceOf).keys()) controller.enqueue(namespace)
  }

  const start = ({ metadata }: Readonly<Rollout>): void => {
    const key = `${metadata.namespace}/${metadata.name}`
    const [interruption, stop] = [new AbortController(), childController(term.signal)]
    const execute = async (): Promise<void> => {
      try {
        // Loaded on first use, because it includes much of the command line.
        const { executeRollout } = await import('./execute.ts')
        await executeRollout(metadata, { client, events, interrupted: interruption.signal, signal: stop.signal })
        // It stays listed until the cache shows its end, or it would be started again.
      } catch (err) {
        if (!stop.signal.aborted) log.warn({ err, rollout: key }, 'failed to run the Rollout, will retry')
        await sleep(clock, RETRY_DELAY_MS, stop.signal)
        forget(metadata.uid)
      }
    }
    executions.set(metadata.uid, { key, interruption, stop, ended: execute() })
  }

  const reconcile: Reconcile = async ({ name: namespace }, { signal }) => {
    const own = rollouts.inGroup(namespaceOf, namespace)
    const nowMs = clock.now().getTime()
    for (const rollout of selectStarts(own, new Set(executions.keys()), nowMs)) start(rollout)
    for (const [uid, { key, interruption }] of executions) {
      const rollout = rollouts.get(key)
      if (rollout === undefined || rollout.metadata.uid !== uid || isFinished(rollout)) forget(uid)
      else if (isCanceled(rollout)) interruption.abort(new Error('interrupted'))
    }
    for (const rollout of own.filter(isFinished)) await release(client, rollout, signal)
    const { expired, requeueAfterMs } = selectExpired(own, nowMs)
    for (const { metadata } of expired)
      await client
        .delete(Rollout, metadata.name, { namespace, uid: metadata.uid ?? '', signal })
        .catch(ignoreApiError(404, 409))
    const queued = own.filter((rollout) => !isFinished(rollout) && !executions.has(rollout.metadata.uid))
    const delaysMs = [requeueAfterMs ?? [], queued.map((rollout) => remainingStartMs(rollout, nowMs))].flat()
    return delaysMs.length === 0 ? DONE : { requeueAfterMs: Math.max(Math.min(...delaysMs), RETRY_DELAY_MS) }
  }
  const controller = createController({ name: 'rollouts', reconcile, log, clock })
  rollouts.subscribe((key) => controller.enqueue(key.slice(0, key.indexOf('/'))))

  const stopExecutions = async (signal: AbortSignal): Promise<void> => {
    await aborted(signal)
    term.abort(new Error('this process is no longer the leader'))
    await Promise.all([...executions.values()].map(({ ended }) => ended))
  }
  const all = group('rollouts', [{ name: 'running Rollouts', start: stopExecutions }, controller, rollouts])
  // It has no `ready`, because it cannot sync with a server that predates the kind.
  return { name: all.name, start: all.start }
}

/** Drops the plan of a finished Rollout, which may contain Secrets, and lets the object be deleted. */
async function release(client: ApiClient, rollout: Readonly<Rollout>, signal: AbortSignal): Promise<void> {
  const { metadata, spec } = rollout
  const { name, namespace = '', resourceVersion, finalizers = [] } = metadata
  if (spec.sealedPlan === undefined && !finalizers.includes(ROLLOUT_FINALIZER)) return
  await unlockProject(client, rollout, signal)
  const remaining = finalizers.filter((finalizer) => finalizer !== ROLLOUT_FINALIZER)
  const body = { metadata: { resourceVersion, finalizers: remaining }, spec: { sealedPlan: null } }
  await client.patch(Rollout, name, { namespace, type: 'merge', body, signal }).catch(ignoreApiError(404))
}

/** The controller does this itself, because the creator's access may have ended. */
async function unlockProject(client: ApiClient, rollout: Readonly<Rollout>, signal: AbortSignal): Promise<void> {
  const { project: namespace } = rollout.spec
  if (namespace === undefined || namespaceName(namespace) !== namespace) return
  const lease = await client.get(Lease, LOCK_NAME, { namespace, signal }).catch(ignoreApiError(404))
  if (!lease?.spec?.holderIdentity?.startsWith(formatHolderPrefix(rollout.metadata))) return
  const uid = lease.metadata.uid ?? ''
  await client.delete(Lease, LOCK_NAME, { namespace, uid, signal }).catch(ignoreApiError(404, 409))
}
