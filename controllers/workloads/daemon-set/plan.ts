/** Decides on which machines a DaemonSet creates and deletes pods, and its status. Pure. */
import type { DaemonSet, Pod } from '../../../crds/kubernetes/index.ts'
import { REVISION_HASH } from '../../../crds/kubernetes/well-known-keys.ts'
import { isActive, isOnLostMachine, isPodAvailable, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { finishedAt, isAvailableFor, untilNextAvailableMs } from '../shared/pods.ts'
import { byAge, scaleIntOrPercent, shortestDelay, timestamp } from '../shared/values.ts'
import { targetMachine } from './pod.ts'

type Status = NonNullable<DaemonSet['status']>

export interface Observed {
  readonly set: Readonly<DaemonSet>
  readonly pods: readonly Readonly<Pod>[]
  /** Machines that should run a pod, and machines that may keep an existing one. */
  readonly shouldRun: ReadonlySet<string>
  readonly shouldContinueRunning: ReadonlySet<string>
  readonly notReady: ReadonlySet<string>
  /** The hash of the current template. */
  readonly hash: string
  readonly nowMs: number
}

export interface Plan {
  /** Machines that get a pod. */
  readonly create: readonly string[]
  readonly remove: readonly Readonly<Pod>[]
  readonly status: Status
  readonly requeueAfterMs: number | undefined
}

/** The DaemonSet's pods on one machine. */
interface MachinePods {
  readonly machine: string
  readonly updated: Readonly<Pod> | undefined
  readonly outdated: Readonly<Pod> | undefined
  /** Duplicates. */
  readonly extra: readonly Readonly<Pod>[]
  /** A terminating or failed pod remains, and its replacement waits for it. */
  readonly isBusy: boolean
}

/** The reason of the condition that marks a DaemonSet that matched machines before, and matches none now. */
export const NO_MATCHING_MACHINE = 'NoMatchingMachine'
/** A failed pod is kept this long, so that a pod that always fails is not recreated in a tight loop. */
const FAILED_POD_BACKOFF_MS = 10_000

export function plan(fleet: Observed): Plan {
  const observed = skipUnreadyMachines(fleet)
  const { set, pods, shouldRun, shouldContinueRunning, nowMs } = observed
  const byMachine = new Map<string, Readonly<Pod>[]>()
  for (const pod of pods)
    byMachine.set(targetMachine(pod) ?? '', [...(byMachine.get(targetMachine(pod) ?? '') ?? []), pod])
  const podsByMachine = [...shouldRun]
    .toSorted()
    .map((machine) => groupPods(machine, byMachine.get(machine) ?? [], observed.hash))
  const misscheduled = pods.filter((pod) => isActive(pod) && !shouldRun.has(targetMachine(pod) ?? ''))
  const failed = pods.filter((pod) => isTerminal(pod) && !pod.metadata.deletionTimestamp)
  const backoffs = failed.map((pod) => finishedAt(pod) + FAILED_POD_BACKOFF_MS - nowMs)
  const isAvailable: IsAvailable = (pod) => isAvailableFor(pod, set.spec, nowMs)
  const rolled =
    set.spec.updateStrategy?.type === 'OnDelete'
      ? NOTHING
      : planRollout(omitEarlierFailures(podsByMachine, observed.notReady), limitsOf(set, shouldRun.size), isAvailable)
  const empty = podsByMachine.filter(({ updated, outdated, isBusy }) => !updated && !outdated && !isBusy)
  return {
    create: [...empty, ...rolled.create].map(({ machine }) => machine),
    remove: [
      ...failed.filter((_, at) => (backoffs[at] ?? 0) <= 0),
      ...misscheduled.filter((pod) => !shouldContinueRunning.has(targetMachine(pod) ?? '')),
      ...podsByMachine.flatMap(({ extra }) => extra),
      ...rolled.remove,
    ],
    status: computeStatus(observed, podsByMachine, misscheduled, isAvailable),
    requeueAfterMs: shortestDelay([...backoffs, untilNextAvailableMs(pods, set.spec, nowMs)]),
  }
}

/** A machine that is not ready cannot start the current pod, so it keeps its previous one and is not counted. */
function skipUnreadyMachines(observed: Observed): Observed {
  const { pods, shouldRun, notReady, hash } = observed
  const current = pods.filter((pod) => isActive(pod) && pod.metadata.labels?.[REVISION_HASH] === hash)
  const updated = new Set(current.map(({ spec }) => spec.nodeName))
  const remaining = [...shouldRun].filter((machine) => !notReady.has(machine) || updated.has(machine))
  // A rollout that reaches no machine is not complete.
  return remaining.length === 0 ? observed : { ...observed, shouldRun: new Set(remaining) }
}

/**
 * A machine that fails after its update counts as unavailable, because the new pod may be the cause. It does not if its
 * pod predates the outdated ones, as in a rollback.
 */
function omitEarlierFailures(podsByMachine: readonly MachinePods[], notReady: ReadonlySet<string>): MachinePods[] {
  const createdMs = (pod: Readonly<Pod> | undefined): number => Date.parse(pod?.metadata.creationTimestamp ?? '')
  const predatesRollout = ({ updated }: MachinePods): boolean =>
    podsByMachine.some(({ outdated }) => createdMs(updated) < createdMs(outdated))
  return podsByMachine.filter((each) => !(notReady.has(each.machine) && predatesRollout(each)))
}

function groupPods(machine: string, pods: readonly Readonly<Pod>[], hash: string): MachinePods {
  const active = pods.filter(isActive).toSorted(byAge)
  const [updated, ...newer] = active.filter(({ metadata }) => metadata.labels?.[REVISION_HASH] === hash)
  const [outdated, ...others] = active.filter(({ metadata }) => metadata.labels?.[REVISION_HASH] !== hash)
  return { machine, updated, outdated, extra: [...newer, ...others], isBusy: active.length < pods.length }
}

type IsAvailable = (pod: Readonly<Pod> | undefined) => boolean

interface Limits {
  readonly surge: number
  readonly unavailable: number
}

interface Rollout {
  readonly create: readonly MachinePods[]
  readonly remove: readonly Readonly<Pod>[]
}

const NOTHING: Rollout = { create: [], remove: [] }

/** Replaces unavailable old pods at once, and available ones within `maxUnavailable` or `maxSurge`. */
function planRollout(
  podsByMachine: readonly MachinePods[],
  { surge, unavailable }: Limits,
  isAvailable: IsAvailable,
): Rollout {
  // A pod on a returning machine may still be serving, so it is kept until the agent has reported on it.
  const old = podsByMachine.filter(({ outdated }) => outdated !== undefined && !isOnLostMachine(outdated))
  const replaceable = old.filter(({ outdated, updated }) => !isAvailable(outdated) || isAvailable(updated))
  const serving = old.filter((machinePods) => !replaceable.includes(machinePods))
  const gone = (from: readonly MachinePods[]) => from.flatMap(({ outdated }) => outdated ?? [])
  if (surge > 0) {
    const surging = serving.filter(({ updated }) => updated !== undefined).length
    const next = serving.filter(({ updated, isBusy }) => updated === undefined && !isBusy)
    return { create: next.slice(0, Math.max(0, surge - surging)), remove: gone(replaceable) }
  }
  const missing = podsByMachine.filter(
    ({ updated, outdated }) => !isAvailable(updated) && !isAvailable(outdated),
  ).length
  return { create: [], remove: gone([...replaceable, ...serving.slice(0, Math.max(0, unavailable - missing))]) }
}

function limitsOf({ spec }: Readonly<DaemonSet>, count: number): Limits {
  const { maxSurge = 0, maxUnavailable = 1 } = spec.updateStrategy?.rollingUpdate ?? {}
  const surge = scaleIntOrPercent(maxSurge, count, Math.ceil)
  return { surge, unavailable: surge > 0 ? 0 : Math.max(1, scaleIntOrPercent(maxUnavailable, count, Math.ceil)) }
}

function computeStatus(
  observed: Observed,
  podsByMachine: readonly MachinePods[],
  misscheduled: readonly Readonly<Pod>[],
  isAvailable: IsAvailable,
): Status {
  const { set, shouldRun } = observed
  const { conditions: _, ...previous } = set.status ?? {}
  const conditions = computeConditions(observed)
  const count = (matches: (machinePods: MachinePods) => boolean) => podsByMachine.filter(matches).length
  const numberAvailable = count(({ updated, outdated }) => isAvailable(updated) || isAvailable(outdated))
  return {
    ...previous,
    ...(conditions.length > 0 && { conditions }),
    observedGeneration: set.metadata.generation ?? 0,
    desiredNumberScheduled: shouldRun.size,
    currentNumberScheduled: count(({ updated, outdated }) => (updated ?? outdated) !== undefined),
    numberMisscheduled: new Set(misscheduled.map(targetMachine)).size,
    numberReady: count(({ updated, outdated }) => [updated, outdated].some((pod) => pod && isPodAvailable(pod))),
    updatedNumberScheduled: count(({ updated }) => updated !== undefined),
    numberAvailable,
    numberUnavailable: shouldRun.size - numberAvailable,
  }
}

/** The counts alone do not distinguish a DaemonSet that has lost its pods from one that never had any. */
function computeConditions({ set, shouldRun, nowMs }: Observed): NonNullable<Status['conditions']> {
  const { conditions = [], desiredNumberScheduled = 0 } = set.status ?? {}
  const others = conditions.filter(({ reason }) => reason !== NO_MATCHING_MACHINE)
  if (shouldRun.size > 0) return others
  if (desiredNumberScheduled === 0) return conditions
  const loss = { type: 'MachinesMatched', status: 'False', reason: NO_MATCHING_MACHINE }
  return [...others, { ...loss, message: 'no machine matches it any longer', lastTransitionTime: timestamp(nowMs) }]
}
