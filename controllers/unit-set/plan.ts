/** Plans the changes to a parent's instances and its status. Pure and deterministic. */
import { isDeepStrictEqual } from 'node:util'
import { INSTANCE_OF, PREVIOUSLY_EXITED_ANNOTATION, PROBE_CHANGED_ANNOTATION } from '../../crds/keys/workloads.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { checkUnitName } from '../../crds/unit/unit-name.ts'
import { isGlobal, isParent } from '../../crds/unit/unit-set.ts'
import { maxUnavailableOf } from '../../lib/domain/workloads/max-unavailable.ts'
import {
  findUnfinishedRestart,
  readRestartStamp,
  withRestartStamp,
} from '../../lib/domain/workloads/unit-restart-request.ts'
import { isActive, isExitedOrSkipped, isUnitAvailable } from '../../lib/domain/workloads/unit-state.ts'
import { byKey, type Instance, instancesOf, type Spec, withBinding, withoutRolledFields } from './instances.ts'
import { type AvailableTimes, inheritsReadiness, minReadyMs } from './min-ready.ts'
import { type Member, planRollout, type Routing } from './rollout.ts'
import { type ParentStatusReport, planStatus } from './status.ts'

export interface Observed extends AvailableTimes {
  readonly now: Date
  readonly routing?: Routing
  /** For a Global unit, the machines that need an instance. */
  readonly machines: readonly string[]
  readonly isReachable: (machine: string) => boolean
  /** Whether a unit outside `children` has this name. */
  readonly isNameTaken: (name: string) => boolean
}

export type Labels = Readonly<Record<string, string>>

export type Action =
  | { readonly do: 'delete'; readonly child: Readonly<Unit>; readonly reason: string }
  | (InstanceContent & { readonly do: 'create'; readonly name: string })
  | (InstanceContent & { readonly do: 'update'; readonly child: Readonly<Unit> })
  | { readonly do: 'report'; readonly report: ParentStatusReport; readonly reason: string }

type Deletion = Extract<Action, { do: 'delete' }>

interface InstanceContent {
  readonly spec: Spec
  readonly labels: Labels
  readonly annotations: Labels
  readonly reason: string
}

export function plan(observed: Observed): Action[] {
  const { parent, children, isNameTaken, isReachable, healthyForMs, routing, now } = observed
  if (parent.metadata.deletionTimestamp) return []
  const requested = instancesOf(parent, keysOf(observed))
  const invalid = requested.filter(({ name }) => checkUnitName(name) !== undefined)
  const nameConflicts = requested.filter(({ name }) => isNameTaken(name))
  const impossible = new Set([...invalid, ...nameConflicts])
  const wanted = requested.filter((each) => !impossible.has(each))
  const byName = new Map(children.map((child) => [child.metadata.name, child]))
  const members = wanted.map((instance) => toMember(parent, instance, byName.get(instance.name)))

  const desired = requested.length
  const maxUnavailable = maxUnavailableOf(parent.spec.maxUnavailable, desired)
  const isStable = (child: Readonly<Unit>): boolean => healthyForMs(child) >= minReadyMs(parent, child)
  const rollout = planRollout({ parent, members, maxUnavailable, isReachable, isStable, routing })
  const changes = members.flatMap((member) => planMember(parent, member, rollout.next.has(member)))
  const deletions = deletionsOf(children, wanted)
  const retained = selectRetained(parent, members, deletions)
  const actions = [...deletions.filter(({ child }) => !retained.includes(child)), ...changes]

  const isChanging = changes.length > 0
  const report = planStatus({ parent, members, retained, rollout, desired, nameConflicts, invalid, isChanging }, now)
  if (report) actions.push({ do: 'report', report, reason: report.condition?.message ?? 'not a unit set' })
  return actions
}

/** Outside a restart, each instance keeps its own stamp, so that the end of a restart changes none of them. */
function toMember(parent: Readonly<Unit>, instance: Instance, child: Readonly<Unit> | undefined): Member {
  const restart = parent.spec.desiredState === 'launched' ? findUnfinishedRestart(parent) : undefined
  const stamp = restart?.requestedAt ?? (child && readRestartStamp(child.spec))
  return { instance: { ...instance, spec: withRestartStamp(instance.spec, stamp) }, child }
}

function keysOf({ parent, machines }: Observed): readonly string[] {
  if (!isParent(parent)) return []
  const { replicas } = parent.spec
  if (!isGlobal(parent.spec)) return Array.from({ length: replicas ?? 0 }, (_, at) => String(at + 1))
  return replicas === undefined ? machines.toSorted(byKey) : []
}

/** Highest numbers first. `unitName` is immutable, so an instance with the wrong one is recreated. */
function deletionsOf(children: readonly Readonly<Unit>[], wanted: readonly Instance[]): Deletion[] {
  const byName = new Map(wanted.map((instance) => [instance.name, instance]))
  return children
    .filter(({ metadata }) => !metadata.deletionTimestamp)
    .flatMap((child): Deletion[] => {
      const instance = byName.get(child.metadata.name)
      if (instance === undefined) return [{ do: 'delete', child, reason: 'no longer desired' }]
      const isSame = (instance.spec.unitName ?? instance.name) === (child.spec.unitName ?? child.metadata.name)
      return isSame ? [] : [{ do: 'delete', child, reason: 'has another name on its machine' }]
    })
    .toSorted((a, b) => b.child.metadata.name.localeCompare(a.child.metadata.name, 'en', { numeric: true }))
}

/**
 * Scaling down removes the highest numbers, which after a bad update are the only good instances. One of them is kept
 * for each remaining instance that is unavailable, unless that one is unscheduled and may need its capacity.
 */
function selectRetained(
  { spec }: Readonly<Unit>,
  members: readonly Member[],
  deletions: readonly Deletion[],
): Readonly<Unit>[] {
  if (deletions.length === 0 || isGlobal(spec) || spec.desiredState !== 'launched') return []
  const unavailable = members.filter(({ child }) => child?.spec.machineName && !isUnitAvailable(child))
  const surplus = deletions.map(({ child }) => child).toReversed()
  const serving = surplus.filter((child) => !isGlobal(child.spec) && isActive(child) && isUnitAvailable(child))
  return serving.slice(0, unavailable.length)
}

/** The parent spec that each instance is known to match. Safe to memoize, because objects are never mutated. */
const known = new WeakMap<Readonly<Unit>, Readonly<Spec>>()

function planMember(parent: Readonly<Unit>, { instance, child }: Member, isNext: boolean): Action[] {
  const { labels = {}, annotations: requested } = parent.spec.template ?? {}
  const own = { ...requested, [INSTANCE_OF]: parent.metadata.name }
  if (child === undefined)
    return [
      { do: 'create', name: instance.name, spec: instance.spec, labels, annotations: own, reason: 'does not exist' },
    ]
  const nameHere = child.spec.unitName ?? child.metadata.name
  if (child.metadata.deletionTimestamp || nameHere !== (instance.spec.unitName ?? instance.name)) return []
  if (!isNext && known.get(child) === parent.spec) return []
  const annotations = isNext ? { ...own, ...markUpdate(child, instance.spec) } : own
  const spec = isNext ? withBinding(child.spec, instance.spec) : withoutRolledFields(child.spec, instance.spec)
  const isRight = isDeepStrictEqual(spec, child.spec) && hasMetadata(child, labels, annotations)
  if (isRight) known.set(child, parent.spec)
  const reason = isNext ? 'next in the rolling update' : 'differs from its parent'
  return isRight ? [] : [{ do: 'update', child, spec, labels, annotations, reason }]
}

/** Annotations that determine how the result of this update is judged. A false one only replaces an earlier value. */
function markUpdate(child: Readonly<Unit>, spec: Readonly<Spec>): Labels {
  const marks = {
    [PREVIOUSLY_EXITED_ANNOTATION]: isExitedOrSkipped(child),
    [PROBE_CHANGED_ANNOTATION]: inheritsReadiness(child, spec),
  }
  const needed = Object.entries(marks).filter(
    ([key, isSet]) => isSet || child.metadata.annotations?.[key] !== undefined,
  )
  return Object.fromEntries(needed.map(([key, isSet]) => [key, String(isSet)]))
}

/** Labels must equal the template's. Other clients may add annotations. */
function hasMetadata({ metadata }: Readonly<Unit>, labels: Labels, annotations: Labels): boolean {
  const has = metadata.annotations ?? {}
  return (
    isDeepStrictEqual(metadata.labels ?? {}, { ...labels }) &&
    Object.entries(annotations).every(([key, value]) => has[key] === value)
  )
}
