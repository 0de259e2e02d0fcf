/**
 * Presents Pods to the scheduler as units named `pod/NAMESPACE/NAME`, so that both kinds share the same rules and
 * capacity and can refer to each other.
 */

import { isDeepStrictEqual } from 'node:util'
import { MACHINE_OF } from '../../crds/keys/workloads.ts'
import type { Condition } from '../../crds/kind/metadata.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../crds/kubernetes/index.ts'
import type { PodCondition } from '../../crds/kubernetes/pod/status.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { claimKeyOf } from '../../crds/machine/volume-directories.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { SCHEDULED, type ScheduledReason } from '../../crds/unit/unit-conditions.ts'
import { type Informer, keyOf } from '../../lib/client/informer.ts'
import { reportsNoMachines } from '../../lib/domain/diagnosis/message-compat.ts'
import { mayFollowClaims } from '../../lib/domain/workloads/disk-pressure.ts'
import { requestsOf } from '../../lib/domain/workloads/pod-requests.ts'
import { schedulingRefusal } from '../../lib/domain/workloads/pod-state.ts'
import { isCountedAsActive } from '../../lib/domain/workloads/replacement.ts'
import { bindingOf, isUnclaimed } from '../persistent-volumes/matching.ts'
import { buildPodConstraints } from './pod-placement.ts'
import type { ClaimConstraint } from './rules/pod-constraints.ts'
import { type Placement, POD_PREFIX } from './rules/rule.ts'
import type { Tolerations } from './rules/taints.ts'
import { findDaemonMachines } from './simulate.ts'
import { buildClaimConstraints, claimKeysOf, claimNames, neighborKeysOf, type Storage } from './volume-claims.ts'

type Source<T> = Pick<Informer<T>, 'get' | 'list' | 'subscribe'>
type Indexed<T> = Source<T> & Pick<Informer<T>, 'inGroup'>

export const DEFAULT_SCHEDULER = 'default-scheduler'

interface Sources extends Storage {
  readonly units: Source<Unit>
  readonly pods: Indexed<Pod>
  readonly claims: Indexed<PersistentVolumeClaim>
  readonly volumes: Indexed<PersistentVolume>
}

/** Merges units and pods into one source. A change to a claim or volume counts as a change to the pods that use it. */
export function mergeUnitsAndPods({ units, pods, claims, volumes }: Sources): Source<Unit> {
  const storage = { claims, volumes }
  return {
    get: (key) =>
      key.startsWith(POD_PREFIX) ? asUnit(pods.get(key.slice(POD_PREFIX.length)), storage) : units.get(key),
    list: () => [...units.list(), ...asUnits(pods.list(), storage)],
    subscribe: (onChange) => {
      const onClaim = (key: string): void => {
        const followers = [...claims.inGroup(neighborKeysOf, key)].map(keyOf)
        for (const claim of [key, ...followers])
          for (const pod of pods.inGroup(claimKeysOf, claim)) onChange(POD_PREFIX + keyOf(pod))
      }
      const onVolume = (name: string, previous?: Readonly<PersistentVolume>): void => {
        const versions = [previous, volumes.get(name)].filter((volume) => volume !== undefined)
        // Any unbound claim may have gained or lost a candidate.
        const bindings = versions.some(isUnclaimed) ? [name, ''] : [name]
        for (const binding of bindings) for (const claim of claims.inGroup(bindingOf, binding)) onClaim(keyOf(claim))
        for (const claim of new Set(versions.map(claimKeyOf))) if (claim) onClaim(claim)
      }
      const unsubscribes = [
        units.subscribe((key) => onChange(key)),
        pods.subscribe((key) => onChange(POD_PREFIX + key)),
        claims.subscribe(onClaim),
        volumes.subscribe(onVolume),
      ]
      return () => {
        for (const unsubscribe of unsubscribes) unsubscribe()
      }
    },
  }
}

/** Separate, because the scheduler's cache compares units by identity, and other controllers ignore claims. */
const unitsWithClaims = new WeakMap<Readonly<Pod>, Unit>()
const unitsWithoutClaims = new WeakMap<Readonly<Pod>, Unit>()
const pods = new WeakMap<Readonly<Unit>, Readonly<Pod>>()

/** Returns the Pod that the unit represents, if any. */
export function podOf(unit: Readonly<Unit>): Readonly<Pod> | undefined {
  return pods.get(unit)
}

/** Returns undefined for inactive and abandoned pods, and for unbound pods that are gated or belong to another scheduler. */
function asUnit(pod: Readonly<Pod> | undefined, storage?: Storage): Readonly<Unit> | undefined {
  if (pod === undefined || !isCountedAsActive(pod)) return undefined
  const { schedulerName = DEFAULT_SCHEDULER, schedulingGates = [], nodeName } = pod.spec
  if (!nodeName && (schedulerName !== DEFAULT_SCHEDULER || schedulingGates.length > 0)) return undefined
  const claims = storage && claimNames(pod).length > 0 ? buildClaimConstraints(pod, storage) : undefined
  const units = claims ? unitsWithClaims : unitsWithoutClaims
  const known = units.get(pod)
  if (known && isDeepStrictEqual(claimsOf(known), claims)) return known
  const unit = translate(pod, claims)
  units.set(pod, unit)
  pods.set(unit, pod)
  return unit
}

const claimsOf = ({ spec }: Readonly<Unit>) => (spec.placement as Placement | undefined)?.pod?.claims

function translate(pod: Readonly<Pod>, claims?: readonly ClaimConstraint[]): Unit {
  const { metadata, spec, status } = pod
  const name = `${POD_PREFIX}${metadata.namespace}/${metadata.name}`
  const refusal = schedulingRefusal(pod)
  // A nominated pod counts as placed, which reserves the capacity that preemption frees.
  const machineName = spec.nodeName || status?.nominatedNodeName
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { ...metadata, name },
    spec: {
      content: '',
      desiredState: 'launched',
      resources: { requests: requestsOf(pod) },
      placement: placementOf(pod, name, claims),
      ...(machineName && { machineName }),
    },
    status: {
      ...(spec.nodeName && { machineName: spec.nodeName }),
      ...(refusal && { conditions: [asScheduled(refusal)] }),
    },
  } as Unit
}

/** Returns the machines that need a DaemonSet's pod, and those on which an existing one may stay. */
export function machinesForDaemon(
  pod: Pick<Pod, 'metadata' | 'spec'>,
  machines: readonly Readonly<Machine>[],
  now: Date,
) {
  return findDaemonMachines(translate({ apiVersion: 'v1', kind: 'Pod', ...pod } as Pod), machines, now)
}

/** Claims are ignored unless `storage` is given. */
export function asUnits(all: readonly Readonly<Pod>[], storage?: Storage): Readonly<Unit>[] {
  return all.flatMap((pod) => asUnit(pod, storage) ?? [])
}

/** A Pod's reason is always Unschedulable, so the Unit reason is derived from the message. */
function asScheduled({ message = '', lastTransitionTime }: PodCondition): Condition {
  const reason: ScheduledReason = reportsNoMachines(message) ? 'NoMachines' : 'NoMachineFits'
  return { type: SCHEDULED, status: 'False', reason, message, lastTransitionTime: lastTransitionTime ?? '' }
}

function placementOf(pod: Readonly<Pod>, name: string, claims?: readonly ClaimConstraint[]): Placement {
  const { tolerations } = pod.spec
  const machineOf = pod.metadata.annotations?.[MACHINE_OF]?.split(/[\s,]+/).filter(Boolean)
  const constraints = buildPodConstraints(pod, name)
  const isPinned = mayFollowClaims(pod) && claims?.some(({ volume }) => volume?.anyOf !== undefined)
  const toleratedPressures = [...(constraints.toleratedPressures ?? []), 'DiskPressure']
  return {
    ...(tolerations && { tolerations: tolerations as Tolerations }),
    ...(machineOf && { machineOf }),
    pod: { ...constraints, ...(claims && { claims }), ...(isPinned && { toleratedPressures }) },
  } as Placement
}
