/** One round of the pod reconcile loop. A pod that cannot be synced is skipped, and left to the watchdog. */

import { LABEL } from '../../crds/keys/containers.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { findRetryLimit } from '../../lib/domain/workloads/restart-policy.ts'
import { equalsIgnoringNulls } from '../../lib/encoding/json.ts'
import { readBootTimeMs } from '../../lib/os/boot.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { isStaticUid, uidOf } from '../bound-objects.ts'
import type { PodContents } from './contents.ts'
import { hostPortRejection } from './host-ports.ts'
import { emptyObservedPod, hasStarted, latestRuns, type ObservedPod, observedPods } from './observed-pod.ts'
import { type PodView, planOrphan, planPod } from './plan.ts'
import { podLimitRejection, podsOverLimit } from './pod-limit.ts'
import type { Eviction } from './pressure/policy.ts'
import type { Probes } from './probes/index.ts'
import type { ReconcilerOptions } from './reconciler-options.ts'
import { expireResolvedBackoffs } from './start-failure.ts'
import { areSameInputs, computePodStatus, statusInputs } from './status.ts'
import { statusDelayedUntil } from './status-delay.ts'
import { reportStatus } from './status-report.ts'
import { isStarting, type StepDependencies, startSteps, stepTargetOf } from './steps.ts'
import type { RoundState } from './watchdog/index.ts'
import { withLostContainers } from './watchdog/status.ts'
import { collectEvidence } from './watchdog/test-sandbox.ts'
import { createPodWorkerState, type PodWorkerState } from './worker-state.ts'

export interface Tools extends StepDependencies {
  readonly probes: Probes
  readonly syncContents: PodContents['sync']
  readonly releaseVolumes: PodContents['forget']
  readonly evict: (eviction: Eviction) => void
}

/** For force-deleted pods. */
const ORPHAN_GRACE_SECONDS = 1
/** Docker sends no event when it can report on a container again. */
const UNCERTAIN_POLL_MS = 1_000
const BROKEN_POLL_MS = 10_000

/** Returns the time at which the next round is due even if nothing changes. */
export async function round(
  rounds: RoundState,
  options: ReconcilerOptions,
  workers: Map<string, PodWorkerState>,
  tools: Tools,
): Promise<number> {
  const { pods, loop } = options
  // Read before listing: pods that arrive during this round must not be mistaken for orphans.
  const areSynced = pods.hasSynced()
  const copied = pods.checkpointedUids()
  const desired = pods.list()
  tools.observation.number += 1
  const listing = tools.records.observe(tools.engine, desired)
  listing.catch(() => undefined) // thrown below, after the checkpoint
  const listed = await pods.checkpoint(desired)
  tools.syncContents(listed)
  const observed = observedPods(await listing)
  rounds.observed = observed
  const known = new Set(listed.map(uidOf))
  tools.files.sync(observed, known)
  tools.network.sync(listed, observed, areSynced || copied.every((uid) => known.has(uid)))
  options.onPods?.([...observed.values()])
  let requeueAtMs = Date.now() + pollDelayMs([...observed.values()])
  const skipped = new Set<string>()
  const refused = new Set(podsOverLimit(listed))
  for (const pod of refused) reportStatus(pod, podLimitRejection(pod), pods, options.writer, tools)
  for (const pod of listed.filter((one) => !refused.has(one))) {
    const uid = uidOf(pod)
    const seen = observed.get(uid) ?? emptyObservedPod(uid)
    const memory = ensurePodState(uid, workers)
    const faults = describeFaults(seen)
    try {
      const rejection = observed.has(uid)
        ? undefined
        : (tools.sandboxes.rejection(pod) ?? hostPortRejection(pod, listed))
      if (rejection) reportStatus(pod, rejection, pods, options.writer, tools)
      else if (isUndecided(pod, seen)) skipped.add(uid)
      else {
        memory.terminationMessages = await tools.terminationMessages.read(pod, seen, memory.terminationMessages)
        requeueAtMs = Math.min(requeueAtMs, syncPod(pod, seen, memory, options, tools))
      }
    } catch (error) {
      skipped.add(uid)
      faults.push(`the agent cannot sync the pod: ${errorMessage(error)}`)
      requeueAtMs = Math.min(requeueAtMs, Date.now() + BROKEN_POLL_MS)
    }
    reportFaults(pod, faults, memory, tools)
  }
  rounds.skipped = skipped
  tools.probes.retainOnly(known)
  const all = new Set([...observed.keys(), ...workers.keys(), ...copied])
  options.identities?.track(listed, all)
  const isOrphan = (uid: string): boolean => !known.has(uid) && (areSynced || isStaticUid(uid))
  for (const uid of [...all].filter(isOrphan)) {
    const orphan = observed.get(uid) ?? emptyObservedPod(uid)
    if (hasSurvivors(orphan)) continue
    const steps = planOrphan(orphan, ORPHAN_GRACE_SECONDS)
    startSteps(steps, stepTargetOf(undefined, orphan), ensurePodState(uid, workers), tools, loop.wake)
  }
  rounds.health.roundSucceeded(tools.engine.version(), collectEvidence([...observed.values()], workers))
  return requeueAtMs
}

function pollDelayMs(pods: readonly ObservedPod[]): number {
  const runs = pods.flatMap(latestRuns)
  if (runs.some(({ isUncertain }) => isUncertain)) return UNCERTAIN_POLL_MS
  return runs.some(({ fault, pid }) => fault && pid > 0) ? BROKEN_POLL_MS : Number.POSITIVE_INFINITY
}

/** Whether a container that Docker has lost still has processes. */
function hasSurvivors({ containers }: ObservedPod): boolean {
  return [...containers.values()].flat().some(({ isRemoved, isUncertain }) => isRemoved && isUncertain)
}

/** A pod that restarts after any exit does not wait for the exit code of a broken container. */
function isUndecided(pod: Readonly<Pod>, observed: ObservedPod): boolean {
  const needsExitCode = findRetryLimit(pod) !== undefined
  const isWaiting = latestRuns(observed).some(({ isUncertain, fault }) => isUncertain && (!fault || needsExitCode))
  return isWaiting || hasSurvivors(observed)
}

/** Whether stopping the pod's containers would decide nothing about its result. */
function isResumable(pod: Readonly<Pod>, { containers }: ObservedPod): boolean {
  return findRetryLimit(pod) === undefined || ![...containers.values()].flat().some(hasStarted)
}

function describeFaults(observed: ObservedPod): string[] {
  const broken = latestRuns(observed).filter(({ fault, isRemoved }) => fault && !isRemoved)
  const faults = broken.map(
    ({ labels, fault }) => `container ${labels[LABEL.container] ?? '(sandbox)'} is broken: ${fault}`,
  )
  return hasSurvivors(observed)
    ? [...faults, 'Docker has lost a container; waiting for its killed processes to exit']
    : faults
}

function reportFaults(pod: Readonly<Pod>, faults: readonly string[], memory: PodWorkerState, tools: Tools): void {
  for (const fault of faults.filter((one) => !memory.reportedFaults.includes(one))) {
    tools.log.warn({ pod: pod.metadata.name, namespace: pod.metadata.namespace }, fault)
    tools.onEvent(pod, 'Warning', 'FailedSync', fault)
  }
  memory.reportedFaults = faults
}

function ensurePodState(uid: string, workers: Map<string, PodWorkerState>): PodWorkerState {
  const memory = workers.get(uid) ?? createPodWorkerState()
  workers.set(uid, memory)
  return memory
}

function syncPod(
  pod: Readonly<Pod>,
  observed: ObservedPod,
  memory: PodWorkerState,
  { pods, writer, loop, address, network, policies, diskFailure, diskWriters, offenders }: ReconcilerOptions,
  tools: Tools,
): number {
  const { startFailures, backoffsMs, resizeFailures, terminationMessages, evictionMessage, isPressureVictim } = memory
  const nowMs = Date.now()
  if (pod.metadata.deletionTimestamp) memory.deletedAtMs ??= nowMs
  expireResolvedBackoffs(startFailures)
  const health = tools.probes.sync(pod, observed, (name) => isStarting(pod, memory, name))
  const { deletedAtMs } = memory
  const view: PodView = {
    pod,
    observed,
    startFailures,
    backoffsMs,
    resizeFailures,
    health,
    terminationMessages,
    evictionMessage,
    isPressureVictim,
    hold: isResumable(pod, observed) ? (diskWriters?.findHold(pod) ?? offenders?.findPodBackoff(pod)) : undefined,
    isShutdownVictim: tools.records.isShutdownVictim(uidOf(pod)),
    unmountedData: tools.files.unmountedData(uidOf(pod)),
    deletedAtMs,
    bootTimeMs: readBootTimeMs(),
    nowMs,
  }
  const { steps, requeueAtMs } = planPod(view)
  // The status is final once the containers are being removed.
  const isFinal = steps.some((step) => step.do === 'forget' || (step.do === 'remove' && pod.metadata.deletionTimestamp))
  const cause = diskFailure?.()
  const inputs = cause === undefined ? statusInputs(view, address()) : undefined
  const statusDueMs = statusDelayedUntil(view, policies?.mayExist() ?? false)
  if (!isFinal && statusDueMs === undefined && !areSameInputs(memory.reportedInputs, inputs)) {
    const status = withLostContainers(pod, computePodStatus(view, { address: address() }), cause, new Date(nowMs))
    reportStatus(pod, status, pods, writer, tools)
    memory.reportedInputs =
      !isStaticUid(uidOf(pod)) && equalsIgnoringNulls(pod.status ?? {}, status) ? inputs : undefined
  }
  const isAlone = isStaticUid(uidOf(pod)) && !network.isRangePending()
  const hasNetwork = pod.spec.hostNetwork === true || network.localRange() !== undefined || isAlone
  // A server that has sent the pods is about to send the Service range. Without one, a static pod must still start.
  const hasServiceRange = network.isServiceRangeKnown() || !pods.hasSynced()
  const possible = hasNetwork && hasServiceRange ? steps : steps.filter((step) => step.do !== 'make sandbox')
  startSteps(possible, stepTargetOf(pod, observed), memory, tools, loop.wake)
  return Math.min(requeueAtMs ?? Number.POSITIVE_INFINITY, statusDueMs ?? Number.POSITIVE_INFINITY)
}
