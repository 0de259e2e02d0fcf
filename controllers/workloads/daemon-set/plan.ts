/** On which machines a DaemonSet makes and ends pods, and what it says of itself. Pure. */
import type { DaemonSet, Pod } from '../../../crds/core/index.ts'
import { isActive, isReady, isTerminal, readyForMs } from '../../pod-state.ts'
import { HASH } from '../shared/revisions.ts'
import { machineFor } from './pod.ts'

type Status = NonNullable<DaemonSet['status']>

export interface Observed {
  readonly set: Readonly<DaemonSet>
  readonly pods: readonly Readonly<Pod>[]
  /** Machines that shall have one, and those that may keep theirs. */
  readonly wanted: ReadonlySet<string>
  readonly bearing: ReadonlySet<string>
  /** Of the present template. */
  readonly hash: string
  readonly nowMs: number
}

export interface Plan {
  /** Machines that get a pod. */
  readonly create: readonly string[]
  readonly remove: readonly Readonly<Pod>[]
  readonly status: Status
  readonly againAfterMs?: number
}

/** What is on one machine. */
interface Place {
  readonly machine: string
  readonly fresh: Readonly<Pod> | undefined
  readonly stale: Readonly<Pod> | undefined
  /** More than it needs. */
  readonly extra: readonly Readonly<Pod>[]
  /** One is going, or has failed and is not taken away yet: the next one waits for that. */
  readonly isBusy: boolean
}

/** One that has failed is left for so long, so that it does not fail without a pause. */
const PAUSE_MS = 10_000

export function plan(observed: Observed): Plan {
  const { set, pods, wanted, bearing, nowMs } = observed
  const byMachine = new Map<string, Readonly<Pod>[]>()
  for (const pod of pods) byMachine.set(machineFor(pod) ?? '', [...(byMachine.get(machineFor(pod) ?? '') ?? []), pod])
  const places = [...wanted].toSorted().map((machine) => placeOf(machine, byMachine.get(machine) ?? [], observed.hash))
  const strays = pods.filter((pod) => isActive(pod) && !wanted.has(machineFor(pod) ?? ''))
  const failed = pods.filter((pod) => isTerminal(pod) && !pod.metadata.deletionTimestamp)
  const pauses = failed.map((pod) => endedAt(pod) + PAUSE_MS - nowMs)
  const isAvailable = availability(set, nowMs)
  const rolled =
    set.spec.updateStrategy?.type === 'OnDelete' ? NOTHING : roll(places, limitsOf(set, wanted.size), isAvailable)
  const empty = places.filter(({ fresh, stale, isBusy }) => !fresh && !stale && !isBusy)
  const soon = [...pauses, ...pods.map((pod) => settlesInMs(set, pod, nowMs))].filter((ms) => ms > 0)
  return {
    create: set.metadata.deletionTimestamp ? [] : [...empty, ...rolled.create].map(({ machine }) => machine),
    remove: [
      ...failed.filter((_, at) => (pauses[at] ?? 0) <= 0),
      ...strays.filter((pod) => !bearing.has(machineFor(pod) ?? '')),
      ...places.flatMap(({ extra }) => extra),
      ...rolled.remove,
    ],
    status: statusOf(observed, places, strays, isAvailable),
    ...(soon.length > 0 && { againAfterMs: Math.min(...soon) }),
  }
}

function placeOf(machine: string, pods: readonly Readonly<Pod>[], hash: string): Place {
  const active = pods.filter(isActive).toSorted((one, other) => bornAt(one) - bornAt(other))
  const [fresh, ...newer] = active.filter(({ metadata }) => metadata.labels?.[HASH] === hash)
  const [stale, ...others] = active.filter(({ metadata }) => metadata.labels?.[HASH] !== hash)
  return { machine, fresh, stale, extra: [...newer, ...others], isBusy: active.length < pods.length }
}

type IsAvailable = (pod: Readonly<Pod> | undefined) => boolean

interface Limits {
  readonly surge: number
  readonly unavailable: number
}

interface Roll {
  readonly create: readonly Place[]
  readonly remove: readonly Readonly<Pod>[]
}

const NOTHING: Roll = { create: [], remove: [] }

/** What cannot be used anyway is exchanged at once; of the rest so many as may be missing, or too many. */
function roll(places: readonly Place[], { surge, unavailable }: Limits, isAvailable: IsAvailable): Roll {
  const old = places.filter(({ stale }) => stale !== undefined)
  const useless = old.filter(({ stale, fresh }) => !isAvailable(stale) || isAvailable(fresh))
  const useful = old.filter((place) => !useless.includes(place))
  const gone = (from: readonly Place[]) => from.flatMap(({ stale }) => stale ?? [])
  if (surge > 0) {
    const doubled = useful.filter(({ fresh }) => fresh !== undefined).length
    const next = useful.filter(({ fresh, isBusy }) => fresh === undefined && !isBusy)
    return { create: next.slice(0, Math.max(0, surge - doubled)), remove: gone(useless) }
  }
  const missing = places.filter(({ fresh, stale }) => !isAvailable(fresh) && !isAvailable(stale)).length
  return { create: [], remove: gone([...useless, ...useful.slice(0, Math.max(0, unavailable - missing))]) }
}

function limitsOf({ spec }: Readonly<DaemonSet>, count: number): Limits {
  const { maxSurge = 0, maxUnavailable = 1 } = spec.updateStrategy?.rollingUpdate ?? {}
  const amount = (value: string | number): number =>
    typeof value === 'string' && value.endsWith('%')
      ? Math.ceil((count * Number.parseInt(value, 10)) / 100)
      : Number(value)
  const surge = amount(maxSurge)
  return { surge, unavailable: surge > 0 ? 0 : Math.max(1, amount(maxUnavailable)) }
}

function availability({ spec }: Readonly<DaemonSet>, nowMs: number): IsAvailable {
  const leastMs = (spec.minReadySeconds ?? 0) * 1_000
  return (pod) => pod !== undefined && isReady(pod) && readyForMs(pod, nowMs) >= leastMs
}

/** 0: it counts as available already, or is not ready. */
function settlesInMs({ spec }: Readonly<DaemonSet>, pod: Readonly<Pod>, nowMs: number): number {
  const ready = readyForMs(pod, nowMs)
  return ready < 0 ? 0 : Math.max(0, (spec.minReadySeconds ?? 0) * 1_000 - ready)
}

function statusOf(
  { set, wanted }: Observed,
  places: readonly Place[],
  strays: readonly Readonly<Pod>[],
  isAvailable: IsAvailable,
): Status {
  const count = (holds: (place: Place) => boolean) => places.filter(holds).length
  const numberAvailable = count(({ fresh, stale }) => isAvailable(fresh) || isAvailable(stale))
  return {
    ...set.status,
    observedGeneration: set.metadata.generation ?? 0,
    desiredNumberScheduled: wanted.size,
    currentNumberScheduled: count(({ fresh, stale }) => (fresh ?? stale) !== undefined),
    numberMisscheduled: new Set(strays.map(machineFor)).size,
    numberReady: count(({ fresh, stale }) => [fresh, stale].some((pod) => pod && isReady(pod))),
    updatedNumberScheduled: count(({ fresh }) => fresh !== undefined),
    numberAvailable,
    numberUnavailable: wanted.size - numberAvailable,
  }
}

function bornAt({ metadata }: Readonly<Pod>): number {
  return Date.parse(metadata.creationTimestamp ?? '') || 0
}

function endedAt({ metadata, status }: Readonly<Pod>): number {
  const changed = status?.conditions?.find(({ type }) => type === 'Ready')?.lastTransitionTime
  return Date.parse(changed ?? metadata.creationTimestamp ?? '') || 0
}
