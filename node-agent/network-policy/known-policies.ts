/**
 * NetworkPolicies and the objects that they can select, from informers or, until those sync, from a checkpoint.
 * Workloads are watched only while a policy exists.
 */
import { NetworkPolicy } from '../../crds/kubernetes/index.ts'
import { createInformer } from '../../lib/client/informer.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { createCheckpoint } from '../last-known.ts'
import type { PolicySnapshot } from './plan.ts'
import { createWorkloadCache, type WorkloadCacheOptions } from './workload-cache.ts'

export interface PolicyCache {
  /** Resolves when the informers have synced, the wait has timed out, or `signal` fires. */
  readonly ready: Promise<void>
  /** Undefined if nothing is known yet; the existing rules then stay. */
  snapshot(): PolicySnapshot | undefined
  /** The latest policies. The scene lacks new ones until the pods that they refer to have been listed. */
  policies(): PolicySnapshot['policies'] | undefined
  /** Resolves when the scene includes the latest policies, and the peers of the starting pods. */
  waitForSync(): Promise<unknown>
  /** Writes the checkpoint for a boot without a server: immediately for policy changes, throttled for pod changes. */
  saveCheckpoint(isLast?: boolean): Promise<void>
  /** Deletes the checkpoint when the pod network is removed. */
  removeCheckpoint(): Promise<void>
  /** Resolves when all informers have stopped. */
  readonly stopped: Promise<unknown>
}

export interface PolicyCacheOptions extends WorkloadCacheOptions {
  readonly dataDir: string
  /** How long to wait for the API server before using the checkpoint. Default 5,000. */
  readonly serverWaitMs?: number | undefined
}

const FETCH_TIMEOUT_MS = 10_000
const NOTHING: PolicySnapshot = { policies: [], parties: [], own: [], namespaces: {} }

const openCheckpoint = (dataDir: string) =>
  createCheckpoint<PolicySnapshot>(dataDir, 'policies', systemClock.monotonicMs)

function isComplete({ policies, parties, own, namespaces }: PolicySnapshot): boolean {
  const hasWorkloads = [...parties, ...own].every(({ addresses, labels, ports }) => addresses && labels && ports)
  return hasWorkloads && Boolean(namespaces) && policies.every(({ metadata }) => metadata.namespace)
}

/**
 * For a machine that does not watch policies: lists those of one namespace, falling back to the checkpoint. Undefined if
 * that is damaged.
 */
export async function fetchPolicies(
  { client, dataDir }: Pick<PolicyCacheOptions, 'client' | 'dataDir'>,
  namespace: string,
): Promise<PolicySnapshot['policies'] | undefined> {
  try {
    return (await client.list(NetworkPolicy, { namespace, timeoutMs: FETCH_TIMEOUT_MS })).items
  } catch {
    // Pods must also start while no server is reachable.
    const checkpoint = openCheckpoint(dataDir)
    const stored = await checkpoint.read(isComplete)
    return checkpoint.isDamaged() ? undefined : (stored?.policies ?? [])
  }
}

export function watchPolicies(options: PolicyCacheOptions, signal: AbortSignal): PolicyCache {
  const { client, dataDir, serverWaitMs = 5_000, onChange, log } = options
  const copy = openCheckpoint(dataDir)
  let last: PolicySnapshot | undefined
  let kept: PolicySnapshot | undefined
  let isSynced = false
  let listed: PolicySnapshot['policies'] | undefined
  /** Keeps its identity until a policy changes, so that it is indexed only once. */
  const list = (): PolicySnapshot['policies'] => {
    listed ??= policies.list()
    return listed
  }
  const policies = createInformer({
    client,
    kind: NetworkPolicy,
    log,
    onChange: () => {
      listed = undefined
      workloads.invalidate()
      onChange()
    },
  })
  const workloads = createWorkloadCache(options)
  const stopped = policies.start(signal).then(workloads.stop)
  const waitForSync = async () => (isSynced && list().length > 0 && !signal.aborted ? workloads.sync(list) : undefined)
  const synced = policies.ready.then(() => {
    isSynced = true
    return waitForSync()
  })
  const start = async (): Promise<void> => {
    last = await copy.read(isComplete)
    await Promise.race([synced, sleep(systemClock, serverWaitMs, signal)])
  }
  return {
    ready: start(),
    stopped,
    waitForSync,
    policies: () => (isSynced ? list() : undefined),
    snapshot: () => {
      if (!isSynced || signal.aborted) return last
      const all = list()
      if (all.length > 0) last = workloads.snapshot(all) ?? last
      else {
        void workloads.stop()
        last = NOTHING
      }
      return last
    },
    saveCheckpoint: async (isLast = false) => {
      if (!isSynced || last === undefined || last === kept) return
      const saving = last
      if (saving === NOTHING) await copy.remove()
      else if (!(await copy.save(saving, isLast || saving.policies !== kept?.policies))) return
      kept = saving
    },
    removeCheckpoint: copy.remove,
  }
}
