import type { Machine } from '../../../crds/machine/machine.ts'
import { isGlobal } from '../../../crds/unit/unit-set.ts'
import { isTolerated, type Taint, toleratedSeconds } from '../../../lib/domain/machines/tolerations.ts'
import {
  type Cluster,
  createRule,
  type Filter,
  type Host,
  type Index,
  type IndexContext,
  isPod,
  mergeUnique,
  type Placement,
  type PlacementRequest,
  type RuleInput,
} from './rule.ts'

type Toleration = NonNullable<Placement['tolerations']>[number]
export type Tolerations = readonly Toleration[]

const NONE: Tolerations = []
const tolerationsOf = ({ placement }: RuleInput): Tolerations | undefined => mergeUnique(placement.tolerations)

/** NoSchedule rejects new units. Placed units stay. */
export const noSchedule = createRule<Tolerations>({
  name: 'noSchedule',
  isMachineOnly: true,
  requiredDuringExecution: false,
  constraint: tolerationsOf,
  filter: (tolerations = NONE, request) => filterOf('NoSchedule', request, tolerations),
  cacheHints: {
    machineFields: ({ spec }) => spec?.taints,
  },
})

/**
 * NoExecute also evicts placed units, after `tolerationSeconds` from when the taint was first observed. From then on it
 * rejects new units with that toleration too, or they would move back and forth.
 */
export const noExecute = createRule<Tolerations>({
  name: 'noExecute',
  isMachineOnly: true,
  requiredDuringExecution: true,
  constraint: noExecuteTolerations,
  index: createTaintTimes,
  filter: (tolerations = NONE, request, cluster) =>
    filterOf('NoExecute', request, tolerations, elapsed(tolerations, cluster)),
  // Global units are placed by the unit-set controller, which reconciles on changes and has no timer for this.
  unsupportedFields: (spec) =>
    isGlobal(spec) && limitsOf(spec.placement?.tolerations).length > 0
      ? ['spec.placement.tolerations.tolerationSeconds of a Global unit']
      : [],
})

export const preferNoSchedule = createRule<Tolerations>({
  name: 'preferNoSchedule',
  isMachineOnly: true,
  requiredDuringExecution: false,
  constraint: tolerationsOf,
  score:
    (tolerations = NONE) =>
    (host) => {
      let score = 0
      for (const taint of taintsOf(host, 'PreferNoSchedule')) if (!isTolerated(taint, tolerations)) score++
      return score
    },
})

/** A Global unit tolerates a taint indefinitely unless `tolerationSeconds` is 0, as `unsupportedFields` reports. */
function noExecuteTolerations(given: RuleInput): Tolerations | undefined {
  const tolerations = tolerationsOf(given)
  if (limitsOf(tolerations).length === 0 || !isGlobal(given.spec)) return tolerations
  return tolerations?.map(({ tolerationSeconds = 1, ...rest }) =>
    tolerationSeconds > 0 ? rest : { ...rest, tolerationSeconds },
  )
}

const UNTAINTED: readonly Taint[] = []

function taintsOf({ machine }: Host, effect: Taint['effect']): readonly Taint[] {
  return machine.spec?.taints?.filter((taint) => taint.effect === effect) ?? UNTAINTED
}

type IsOver = (host: Host, taint: Taint) => boolean

/** `isOver` reports whether `tolerationSeconds` have elapsed. */
function filterOf(
  effect: Taint['effect'],
  request: PlacementRequest,
  tolerations: Tolerations,
  isOver: IsOver = () => false,
): Filter {
  const findUntolerated = (host: Host): Taint | undefined => {
    const taints = taintsOf(host, effect)
    return taints.find((taint) => !isTolerated(taint, tolerations)) ?? taints.find((taint) => isOver(host, taint))
  }
  return {
    rejects: (host) => host.machine.spec?.taints !== undefined && findUntolerated(host) !== undefined,
    explain: (host) => {
      const taint = findUntolerated(host)
      const text = taint ? textOf(taint) : effect
      if (!taint || !isTolerated(taint, tolerations))
        return {
          reason: `tainted ${text}`,
          fix: `tolerate ${text} in ${isPod(request) ? 'spec' : 'spec.placement'}.tolerations`,
        }
      const reason = `tainted ${text} for longer than the ${toleratedSeconds(tolerations, taint)} s that it tolerates`
      return { reason, fix: `raise tolerationSeconds, or remove ${text} from ${host.name}` }
    },
  }
}

function textOf({ key, value, effect }: Taint): string {
  return `${key}${value ? `=${value}` : ''}:${effect}`
}

function elapsed(tolerations: Tolerations, cluster: Cluster): IsOver | undefined {
  if (limitsOf(tolerations).length === 0) return undefined
  const times = cluster.index(createTaintTimes)
  return (host, taint) => times.forMs(host, taint) >= toleratedSeconds(tolerations, taint) * 1000
}

function limitsOf(tolerations: Tolerations = NONE): number[] {
  return tolerations.flatMap(({ tolerationSeconds = [] }) => tolerationSeconds)
}

/**
 * Tracks the age of NoExecute taints and when tolerations expire. Age is measured on the monotonic clock from the first
 * observation, backdated by `timeAdded` if present, so that a leader change does not extend a toleration.
 */
interface TaintTimes extends Index {
  /** Returns 0 for a taint that has not been observed yet. */
  forMs(host: Host, taint: Taint): number
}

function createTaintTimes({ time, isSnapshot, invalidate }: IndexContext): TaintTimes {
  /** When each taint of a machine was first seen. */
  const tainted = new Map<Host, ReadonlyMap<string, number>>()
  /** The number of units that use each `tolerationSeconds` value. */
  const limits = new Map<number, number>()
  return {
    forMs: (host, taint) => time.nowMs - (tainted.get(host)?.get(keyOf(taint)) ?? time.nowMs),
    add: (request) => {
      for (const limit of limitsOf(noExecute.constraintOf(request))) {
        const uses = limits.get(limit) ?? 0
        limits.set(limit, uses + 1)
        // The expiry of this limit was not tracked before.
        if (uses === 0) for (const host of tainted.keys()) invalidate(host)
      }
    },
    remove: (request) => {
      for (const limit of limitsOf(noExecute.constraintOf(request))) {
        const uses = (limits.get(limit) ?? 0) - 1
        if (uses > 0) limits.set(limit, uses)
        else limits.delete(limit)
      }
    },
    afterChange: (host) => {
      const before = tainted.get(host)
      const taints = taintsOf(host, 'NoExecute').map((taint) => {
        const key = keyOf(taint)
        const timeAdded = taint.timeAdded ?? (isSnapshot ? lastWritten(host.machine) : undefined)
        return [key, before?.get(key) ?? time.nowMs - ageMs(timeAdded, time.wallMs)] as const
      })
      if (taints.length > 0) tainted.set(host, new Map(taints))
      else tainted.delete(host)
    },
    removeHost: (host) => void tainted.delete(host),
    changesAt: function* () {
      for (const limit of limits.keys())
        for (const [host, taints] of tainted) for (const since of taints.values()) yield [host, since + limit * 1000]
    },
  }
}

/** The last write of the machine's taints according to managedFields. No taint is newer than this. */
function lastWritten({ metadata: { managedFields = [] } }: Readonly<Machine>): string | undefined {
  return managedFields
    .flatMap((entry) => {
      const { time, fieldsV1 } = (entry ?? {}) as { time?: string; fieldsV1?: { 'f:spec'?: { 'f:taints'?: object } } }
      return time && fieldsV1?.['f:spec']?.['f:taints'] ? time : []
    })
    .toSorted()
    .at(-1)
}

/** A taint with a different value counts as a new taint. */
function keyOf({ key, value = '' }: Taint): string {
  return `${key}=${value}`
}

/** Returns 0 for a timestamp in the future. */
function ageMs(timeAdded: string | undefined, wallMs: number): number {
  const age = timeAdded === undefined ? 0 : wallMs - Date.parse(timeAdded)
  return age > 0 ? age : 0
}
