/**
 * Completes the deletions that the rounds cannot, without Docker and without a write to disk. A deletion is confirmed
 * only when the pod has no process. That includes its sandbox, without which a pending start of a container fails. The
 * rounds remove the remaining containers and files when they can, as those of an orphan.
 */

import { LABEL } from '../../../crds/keys/containers.ts'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { isStaticUid, uidOf } from '../../bound-objects.ts'
import { faultDelay } from '../fault-delay.ts'
import type { ObservedPod } from '../observed-pod.ts'
import { MIN_GRACE_SECONDS } from '../plan.ts'
import { findContainersByMount, type ProcessTable, signalContainer } from '../processes.ts'
import type { ReconcilerOptions } from '../reconciler-options.ts'
import { containerIdOf, containerStatusesOf, finalStatus } from './status.ts'

export interface DeletionContext {
  readonly stepMs: number
  /** Whether the rounds are known to be unable to stop containers. */
  readonly isRuntimeDown: boolean
  readonly observed: ReadonlyMap<string, ObservedPod>
  readonly processes: () => ProcessTable
}

/** Times are relative to the start of the deletion. */
interface Deletion {
  ageMs: number
  signaledAtMs?: number
  stoppedAtMs?: number | undefined
  isConfirmed?: boolean
  isSurvivalReported?: boolean
}

/** How long the rounds get for each stage. They also run the hooks, and report the exit codes. */
const ROUNDS_MS = 10_000
/** A restore starts the successor of a pod on a failed disk 10 s after the grace period, so the kill must come first. */
const FAILED_DISK_MARGIN_MS = 4_000

/** The returned function advances all deletions by one step. */
export function createDeletions(options: ReconcilerOptions, signal: AbortSignal): (context: DeletionContext) => void {
  const { pods, client, writer, claimed, log } = options
  let deletions = new Map<string, Deletion>()
  const confirm = (pod: Readonly<Pod>, deletion: Deletion): void => {
    if (pod.metadata.finalizers?.length && !isTerminal(pod)) {
      writer.write(pod, finalStatus(pod, new Date()))
      return
    }
    deletion.isConfirmed = true
    claimed.release(uidOf(pod))
    confirmDeletion(client, pod, signal).catch((err: unknown) => {
      deletion.isConfirmed = false
      log.debug({ err, pod: pod.metadata.name }, 'deletion not confirmed')
    })
  }
  const killOrphans = createOrphanKiller(options)
  return (context) => {
    killOrphans(context)
    const before = deletions
    deletions = new Map()
    for (const pod of pods.list()) {
      if (!pod.metadata.deletionTimestamp || isStaticUid(uidOf(pod))) continue
      const deletion = before.get(uidOf(pod)) ?? { ageMs: 0 }
      deletions.set(uidOf(pod), deletion)
      deletion.ageMs += context.stepMs
      const isOverdue = deletion.ageMs >= gracePeriodMs(pod) + FAILED_DISK_MARGIN_MS
      if (isOverdue && !deletion.isConfirmed && options.diskFailure?.() !== undefined)
        kill(findRunning(uidOf(pod), context, options).containers, context)
      const isDue = !deletion.isConfirmed && (context.isRuntimeDown || deletion.ageMs >= ROUNDS_MS)
      if (isDue && stopPod(pod, deletion, context, options)) confirm(pod, deletion)
    }
  }
}

/** A force-deleted pod may already have a successor, so it must not run until Docker or the disk recovers. */
function createOrphanKiller(options: ReconcilerOptions): (context: DeletionContext) => void {
  const { pods, diskFailure } = options
  const stopped = new Set<string>()
  return (context) => {
    if (!context.isRuntimeDown && diskFailure?.() === undefined) return stopped.clear()
    const known = new Set(pods.list().map(uidOf))
    for (const uid of pods.checkpointedUids()) {
      if (known.has(uid) || stopped.has(uid)) continue
      const { containers, sandboxes } = findRunning(uid, context, options)
      const running = [...containers, ...sandboxes]
      if (running.length === 0) stopped.add(uid)
      kill(running, context)
    }
  }
}

function kill(containerIds: readonly string[], { processes }: Pick<DeletionContext, 'processes'>): void {
  for (const id of containerIds) signalContainer(id, 'SIGKILL', processes())
}

function gracePeriodMs({ metadata, spec }: Readonly<Pod>): number {
  const seconds = metadata.deletionGracePeriodSeconds ?? spec.terminationGracePeriodSeconds ?? 30
  return Math.max(seconds, MIN_GRACE_SECONDS) * 1_000
}

/** Sends the signals that are due, and returns whether the deletion can be confirmed. */
function stopPod(
  pod: Readonly<Pod>,
  deletion: Deletion,
  context: DeletionContext,
  options: ReconcilerOptions,
): boolean {
  const processes = context.processes()
  const { containers, sandboxes } = findRunning(uidOf(pod), context, options)
  // The status comes from the API, so the containers that only it names are awaited, but never signaled.
  const isNamedInStatus = containerStatusesOf(pod.status).some((status) => processes.has(containerIdOf(status)))
  if (containers.length > 0 || isNamedInStatus) {
    deletion.stoppedAtMs = undefined
    signalOverdue(pod, containers, deletion, context, options)
    return false
  }
  deletion.stoppedAtMs ??= deletion.ageMs
  if (!context.isRuntimeDown && deletion.ageMs - deletion.stoppedAtMs < faultDelay(ROUNDS_MS)) return false
  kill(sandboxes, context)
  return sandboxes.length === 0
}

function signalOverdue(
  pod: Readonly<Pod>,
  containers: readonly string[],
  deletion: Deletion,
  { isRuntimeDown, processes }: DeletionContext,
  { events }: ReconcilerOptions,
): void {
  const { metadata } = pod
  const warn = (message: string): void =>
    events.record({ apiVersion: 'v1', kind: 'Pod', metadata }, { type: 'Warning', reason: 'FailedKillPod', message })
  const graceMs = gracePeriodMs(pod)
  if (deletion.signaledAtMs === undefined) {
    // Even without Docker, the pod first leaves the endpoints of its Services.
    if (deletion.ageMs < (isRuntimeDown ? Math.min(graceMs, ROUNDS_MS) : graceMs + faultDelay(ROUNDS_MS))) return
    deletion.signaledAtMs = deletion.ageMs
    warn('Docker has not stopped the containers, so the agent signals their processes')
    for (const id of containers) signalContainer(id, 'SIGTERM', processes())
  }
  const overdueMs = deletion.ageMs - deletion.signaledAtMs - graceMs
  if (overdueMs >= 0) kill(containers, { processes })
  if (overdueMs < ROUNDS_MS || deletion.isSurvivalReported) return
  deletion.isSurvivalReported = true
  warn('processes of the pod survive SIGKILL; restore the disk or mount that blocks them, or reboot the machine')
}

function findRunning(uid: string, context: DeletionContext, { records }: ReconcilerOptions) {
  const processes = context.processes()
  const observed = context.observed.get(uid)
  const runs = [records.runsOf(uid), ...(observed?.containers.values() ?? [])].flat()
  const containers = [
    ...runs.flatMap(({ id, isRemoved }) => (isRemoved ? [] : id)),
    ...findContainersByMount(uid, processes),
  ]
  const listedSandboxes = (observed?.sandboxes ?? []).map(({ id }) => id)
  const sandboxes = [...listedSandboxes, ...runs.map(({ labels }) => labels[LABEL.sandbox] ?? '')]
  const withProcesses = (ids: readonly string[]): string[] => [...new Set(ids)].filter((id) => processes.has(id))
  return { containers: withProcesses(containers), sandboxes: withProcesses(sandboxes) }
}

/** Reports to the API server that the pod has stopped. */
export async function confirmDeletion(
  client: Pick<ApiClient, 'delete'>,
  { metadata }: Readonly<Pod>,
  signal: AbortSignal,
): Promise<void> {
  const { name, namespace = '', uid = '' } = metadata
  await client.delete(Pod, name, { namespace, uid, graceSeconds: 0, signal }).catch(ignoreApiError(404, 409))
}
