/**
 * Merges what Docker shows of a pod with the agent's record of it. Pure.
 *
 * Docker forgets a container when it is removed. One that is in the record and no longer in Docker is still part of the
 * pod: with the exit that was observed, or else with an unknown one.
 */

import { LABEL } from '../../crds/keys/containers.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { PodStatus } from '../../crds/kubernetes/pod/status.ts'
import { INTERRUPTED } from '../../lib/domain/workloads/exits.ts'
import { uidOf } from '../bound-objects.ts'
import { classifyExit } from './docker-restarts.ts'
import type { EngineContainer } from './engine.ts'
import { NOT_STARTED } from './engine-container.ts'
import { attemptOf, hasExited, hasStarted, isRunning } from './observed-pod.ts'

type ContainerStatus = NonNullable<PodStatus['containerStatuses']>[number]
type ContainerState = NonNullable<ContainerStatus['state']>

export interface History {
  /** Undefined if the API no longer has it. */
  readonly pod: Readonly<Pod> | undefined
  /** Docker's containers of the pod, sandboxes included. */
  readonly live: readonly EngineContainer[]
  /** An entry in the state `created` means that the start was requested and its outcome is not known. */
  readonly recorded: readonly EngineContainer[]
  /** Whether the start overlapped with Docker's listing, which then proves nothing by omitting the container. */
  readonly isInFlight: (id: string) => boolean
}

export interface MergedHistory {
  readonly record: readonly EngineContainer[]
  /** `live`, and the removed containers. */
  readonly containers: readonly EngineContainer[]
}

/** A container's status shows its current and its previous run. */
const RUNS_KEPT = 2

export function mergeHistory({ pod, live: listed, recorded, isInFlight }: History): MergedHistory {
  const classify = (run: EngineContainer): EngineContainer => classifyExit(pod, run, listed, recorded)
  const live = listed.map((one) => classify(withRecordedDetails(one, recorded)))
  const inDocker = new Map(live.map((one) => [one.id, one]))
  const runs = new Map<string, EngineContainer>()
  for (const entry of recorded) {
    const current = inDocker.get(entry.id)
    if (isInFlight(entry.id) || current?.state === 'created' || current?.isUncertain) runs.set(entry.id, entry)
    else if (current === undefined) runs.set(entry.id, classify(asRemoved(entry)))
  }
  for (const one of live) if (nameOf(one) !== undefined && hasStarted(one) && !one.isUncertain) runs.set(one.id, one)
  const known = [...live, ...runs.values()]
  const isKnown = (run: EngineContainer) =>
    known.some((one) => one.id === run.id || (nameOf(one) === nameOf(run) && attemptOf(one) === attemptOf(run)))
  for (const run of pod ? runsInStatus(pod, live) : []) if (!isKnown(run)) runs.set(run.id, asRemoved(run))
  const record = newestRuns([...runs.values()])
  return { record, containers: [...live, ...record.filter(({ isRemoved }) => isRemoved)] }
}

/** The record knows more about a broken container than Docker's list does. */
function withRecordedDetails(container: EngineContainer, recorded: readonly EngineContainer[]): EngineContainer {
  const { id, fault } = container
  if (fault === undefined) return container
  const entry = recorded.find((one) => one.id === id && hasStarted(one) && !one.isRemoved)
  if (entry === undefined) return container
  return isRunning(entry) === isRunning(container) ? { ...entry, fault } : { ...container, startedAt: entry.startedAt }
}

interface Run {
  readonly id: string
  readonly name: string
  readonly image: string
  readonly attempt: number
  readonly sandboxId: string
}

/** The record of a container that is about to be started. */
export function requestedRun(pod: Readonly<Pod>, { id, name, image, attempt, sandboxId }: Run): EngineContainer {
  return {
    id,
    labels: {
      [LABEL.uid]: uidOf(pod),
      [LABEL.name]: pod.metadata.name,
      [LABEL.namespace]: pod.metadata.namespace ?? '',
      [LABEL.container]: name,
      [LABEL.attempt]: String(attempt),
      [LABEL.sandbox]: sandboxId,
      [LABEL.hash]: image,
    },
    image,
    imageId: '',
    ...NOT_STARTED,
  }
}

function nameOf({ labels }: EngineContainer): string | undefined {
  return labels[LABEL.container]
}

function asRemoved(run: EngineContainer): EngineContainer {
  if (run.isRemoved) return run
  return { ...run, state: 'exited', pid: 0, isRemoved: true, ...(!hasExited(run) && { finishedAt: undefined }) }
}

function newestRuns(runs: readonly EngineContainer[]): EngineContainer[] {
  const counts = new Map<string | undefined, number>()
  return runs
    .toSorted((one, other) => attemptOf(other) - attemptOf(one) || (one.id < other.id ? -1 : 1))
    .filter((run) => {
      const count = (counts.get(nameOf(run)) ?? 0) + 1
      counts.set(nameOf(run), count)
      return count <= RUNS_KEPT
    })
}

/** The status stands in for a missing record: that of a pod which an older agent started, or one that was damaged. */
function runsInStatus(pod: Readonly<Pod>, live: readonly EngineContainer[]): EngineContainer[] {
  const {
    phase,
    initContainerStatuses = [],
    containerStatuses = [],
    ephemeralContainerStatuses = [],
  } = pod.status ?? {}
  if (live.length === 0 && (phase === 'Succeeded' || phase === 'Failed')) return []
  const sandbox = live.find((one) => nameOf(one) === undefined && isRunning(one))
  return [...initContainerStatuses, ...containerStatuses, ...ephemeralContainerStatuses].flatMap((status) => {
    const { state = {}, lastState = {}, restartCount } = status
    const lastAttempt = state.waiting ? restartCount : restartCount - 1
    return [
      runIn(pod, status, state, restartCount, sandbox),
      runIn(pod, status, lastState, lastAttempt, sandbox),
    ].flat()
  })
}

function runIn(
  pod: Readonly<Pod>,
  { name, image, imageID, containerID }: ContainerStatus,
  { running, terminated }: ContainerState,
  attempt: number,
  sandbox: EngineContainer | undefined,
): EngineContainer[] {
  const id = (running ? containerID : terminated?.containerID)?.replace('docker://', '')
  const startedAt = (running ?? terminated)?.startedAt ?? undefined
  // Older agents reported a container that never ran as Completed.
  if (id === undefined || attempt < 0 || (startedAt === undefined && terminated?.exitCode === 0)) return []
  // The status has whole seconds.
  const isInSandbox = Date.parse(startedAt ?? '') + 1_000 > Date.parse(sandbox?.startedAt ?? '')
  const run = requestedRun(pod, { id, name, image, attempt, sandboxId: (isInSandbox && sandbox?.id) || '' })
  if (terminated === undefined) return [{ ...run, state: 'running', imageId: imageID, startedAt }]
  const { exitCode, reason, message, finishedAt } = terminated
  const error = reason === 'StartError' ? (message ?? reason) : ''
  const exit = { exitCode, error, isOutOfMemory: reason === 'OOMKilled', finishedAt: finishedAt ?? undefined }
  const interruption = reason === INTERRUPTED && finishedAt ? { interruptedAt: finishedAt } : {}
  return [{ ...run, ...exit, ...interruption, state: 'exited', imageId: imageID, startedAt }]
}
