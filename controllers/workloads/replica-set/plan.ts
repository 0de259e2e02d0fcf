/** Decides how many pods a ReplicaSet or ReplicationController creates, which it deletes, and its status. Pure. */

import { REPLACE_ANNOTATION } from '../../../crds/keys/workloads.ts'
import type { Selector } from '../../../crds/kind/label-selector.ts'
import type { Pod, ReplicaSet, ReplicationController } from '../../../crds/kubernetes/index.ts'
import { countCompleted, hasExitedByItself, listExits, recordExits } from '../../../lib/domain/workloads/exits.ts'
import { isActive, isPodAvailable, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { type FindMachine, isPodCutOff } from '../../../lib/domain/workloads/reachability.ts'
import {
  awaitsReplacement,
  isAbandoned,
  isDisplaced,
  remainingWarmUpMs,
} from '../../../lib/domain/workloads/replacement.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { finishedAt, isAvailableFor, sortForDeletion, untilNextAvailableMs } from '../shared/pods.ts'
import { shortestDelay, timestamp } from '../shared/values.ts'

export type PodSet = ReplicaSet | ReplicationController
type Status = NonNullable<ReplicaSet['status']>

export const REPLICA_FAILURE = 'ReplicaFailure'
/** The newest terminated pods are kept for a while, for their status and logs. */
const DEAD_PODS = { max: 3, retentionMs: 86_400_000 }

export interface Plan {
  readonly missing: number
  readonly surplus: readonly Readonly<Pod>[]
  /** Terminated pods that are no longer kept. */
  readonly expired: readonly Readonly<Pod>[]
  readonly status: Status
  /** The record of the exited replicas, if it is outdated. */
  readonly annotations?: Readonly<Record<string, string>>
  readonly requeueAfterMs: number | undefined
}

export function plan(
  set: Readonly<PodSet>,
  pods: readonly Readonly<Pod>[],
  nowMs: number,
  findMachine?: FindMachine,
): Plan {
  const { staying, outgoing, replaced } = classifyActive(set, pods.filter(isActive), nowMs, findMachine)
  const active = [...staying, ...outgoing.filter((pod) => !isAbandoned(pod))]
  const { replicas = 1, template } = set.spec
  // A replica that has exited by itself keeps its place, and is the first to go in a scale-down.
  const exits = listExits(set, pods).slice(0, Math.max(0, replicas - staying.length))
  const annotations = recordExits(set, exits)
  const missing = set.metadata.deletionTimestamp ? 0 : replicas - staying.length - exits.length
  const excess = missing < 0 ? sortForDeletion(staying, findMachine).slice(0, -missing) : []
  const labels = Object.entries(template?.metadata?.labels ?? {})
  const { conditions: before = [], ...previous } = set.status ?? {}
  const conditions = before.filter(({ type }) => type !== REPLICA_FAILURE || missing !== 0)
  const dead = pods
    .filter((pod) => isTerminal(pod) && !pod.metadata.deletionTimestamp)
    .filter(({ metadata }) => !exits.some(({ uid }) => uid === metadata.uid))
    .sort((a, b) => finishedAt(b) - finishedAt(a))
  const untilExpiryMs = (pod: Readonly<Pod>): number => finishedAt(pod) + DEAD_PODS.retentionMs - nowMs
  const kept = dead.slice(0, DEAD_PODS.max).filter((pod) => untilExpiryMs(pod) > 0 && !hasExitedByItself(pod))
  const substitutes = outgoing.some(awaitsReplacement) ? staying.filter(isPodAvailable) : []
  const warmUpsMs = substitutes.map((pod) => remainingWarmUpMs(pod, nowMs))
  return {
    ...(annotations && { annotations }),
    expired: dead.filter((pod) => !kept.includes(pod)),
    missing: Math.max(0, missing),
    surplus: [...excess, ...replaced],
    status: {
      ...previous,
      replicas: active.length + exits.length,
      fullyLabeledReplicas: active.filter(({ metadata }) =>
        labels.every(([name, value]) => metadata.labels?.[name] === value),
      ).length,
      readyReplicas: active.filter(isPodAvailable).length,
      availableReplicas: active.filter((pod) => isAvailableFor(pod, set.spec, nowMs)).length + countCompleted(exits),
      observedGeneration: set.metadata.generation ?? 0,
      ...(conditions.length > 0 && { conditions }),
    },
    requeueAfterMs: shortestDelay([
      untilNextAvailableMs(active, set.spec, nowMs),
      ...warmUpsMs,
      ...kept.map(untilExpiryMs),
    ]),
  }
}

interface ActivePods {
  readonly staying: readonly Readonly<Pod>[]
  /** They serve until their replacements are available. */
  readonly outgoing: readonly Readonly<Pod>[]
  readonly replaced: readonly Readonly<Pod>[]
}

function classifyActive(
  set: Readonly<PodSet>,
  active: readonly Readonly<Pod>[],
  nowMs: number,
  findMachine?: FindMachine,
): ActivePods {
  const { spec, status } = set
  const leaving = findLeaving(set, active, findMachine)
  if (leaving.size === 0) return { staying: active, outgoing: [], replaced: [] }
  const staying = active.filter((pod) => !leaving.has(pod))
  const isDrain = [...leaving].some((pod) => awaitsReplacement(pod) && isPodAvailable(pod))
  const available = staying
    .filter((pod) => isAvailableFor(pod, spec, nowMs))
    .filter((pod) => !isDrain || remainingWarmUpMs(pod, nowMs) === 0)
  const { replicas = 1 } = spec
  // Exited replicas need no substitute, but a replacement that has exited must not end the service.
  const running = Math.max(Math.min(replicas, 1), replicas - listExits(set).length)
  const needed = Math.max(0, running - available.length)
  // A pod that is not deleted counts toward a quota, which may be why its replacement cannot be created.
  const cannotCreate = status?.conditions?.some(({ type }) => type === REPLICA_FAILURE) ?? false
  const useful = [...leaving].filter((pod) => !(cannotCreate && isAbandoned(pod)))
  const outgoing = useful.sort((a, b) => Number(isPodAvailable(b)) - Number(isPodAvailable(a))).slice(0, needed)
  return { staying, outgoing, replaced: [...leaving].filter((pod) => !outgoing.includes(pod)) }
}

/** A displaced pod that is available again stays if no replacement has a machine, which it may itself prevent. */
function findLeaving(
  { spec }: Readonly<PodSet>,
  active: readonly Readonly<Pod>[],
  findMachine?: FindMachine,
): ReadonlySet<Readonly<Pod>> {
  // A mark that every new pod inherits would create pods without end.
  const isInherited = spec.template?.metadata?.annotations?.[REPLACE_ANNOTATION] !== undefined
  const isDrained = (pod: Readonly<Pod>): boolean => !isInherited && awaitsReplacement(pod)
  const leaving = new Set(active.filter((pod) => isDrained(pod) || isDisplaced(pod)))
  if (leaving.size === 0) return leaving
  const placed = active.filter((pod) => !leaving.has(pod) && pod.spec.nodeName)
  const vacancies = Math.max(0, (spec.replicas ?? 1) - placed.length)
  const isCutOff = (pod: Readonly<Pod>): boolean => findMachine !== undefined && isPodCutOff(pod, findMachine)
  const recovered = [...leaving].filter((pod) => !isDrained(pod) && isPodAvailable(pod) && !isCutOff(pod))
  for (const pod of recovered.slice(0, vacancies)) leaving.delete(pod)
  return leaving
}

/** Whether `next` only reports progress toward a size that has not been reached. */
export function isIntermediate({ spec, status: stored }: Readonly<PodSet>, next: Status): boolean {
  const isIncomplete = (next.availableReplicas ?? 0) < (spec.replicas ?? 1)
  return isIncomplete && !stored?.conditions?.length && !hasLostReplicas(stored ?? {}, next)
}

type ReadyCounts = Pick<Status, 'readyReplicas' | 'availableReplicas'>

/** A rollout removes as many pods as these counts allow, so a decrease must be stored at once. */
export function hasLostReplicas(stored: ReadyCounts, next: ReadyCounts): boolean {
  return (
    (next.readyReplicas ?? 0) < (stored.readyReplicas ?? 0) ||
    (next.availableReplicas ?? 0) < (stored.availableReplicas ?? 0)
  )
}

/** An existing condition is kept: a message with a new pod name would trigger another reconcile and defeat the backoff. */
export function withReplicaFailure(status: Status, reason: string, error: unknown, nowMs: number): Status {
  const { conditions = [] } = status
  if (conditions.some(({ type }) => type === REPLICA_FAILURE)) return status
  const message = errorMessage(error)
  const failure = { type: REPLICA_FAILURE, status: 'True', reason, message, lastTransitionTime: timestamp(nowMs) }
  return { ...status, conditions: [...conditions, failure] }
}

/** A ReplicationController's selector is a plain map of labels. */
export function selectorOf({ spec }: Readonly<PodSet>): Selector {
  const selector = spec.selector ?? {}
  const isPlain = Object.values(selector).every((value) => typeof value === 'string')
  return isPlain ? { matchLabels: selector as Record<string, string> } : (selector as Selector)
}
