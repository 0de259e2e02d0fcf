/**
 * Decides which resizes the machine accepts. Pure.
 *
 * A container has three sizes: the desired one in the API, the allocated one in the pod's checkpoint, and the applied one
 * in Docker. The rest of the agent sees only pods with their allocated size.
 */

import { type Amounts, amountsOf, formatAmount, sum } from '../../../crds/kind/amounts.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { COMPUTE_RESOURCES, ownAmounts } from '../../../crds/kubernetes/pod/container-amounts.ts'
import { changedResources } from '../../../crds/kubernetes/pod/resize.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { podAmountsWithOverhead } from '../../../lib/domain/workloads/pod-requests.ts'
import { isActive, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { uidOf } from '../../bound-objects.ts'

type Container = Pod['spec']['containers'][number]

export interface ResizedContainer {
  readonly name: string
  /** When the latest resize that requires a restart was accepted; 0 if none did. */
  readonly restartAtMs: number
}

export interface PendingResize {
  readonly reason: 'Deferred' | 'Infeasible'
  readonly message: string
}

export type AllocatedPod = Readonly<Pod> & {
  /** Absent until a resize is accepted. The agent never changes the cgroup of a container that is not listed. */
  readonly resized?: { readonly generation: number | undefined; readonly containers: readonly ResizedContainer[] }
  /** Why the size in the API has not been accepted. */
  readonly pendingResize?: PendingResize
}

export interface MachineRoom {
  readonly allocatable: Readonly<Record<string, string | number>>
  /** The units on the machine, which share its capacity. Undefined until they are known. */
  readonly units: readonly Readonly<Unit>[] | undefined
}

type Checkpoints = ReadonlyMap<string, AllocatedPod>

const resizableContainers = ({ spec }: Readonly<Pod>): Container[] => [
  ...(spec.initContainers ?? []),
  ...spec.containers,
]

function containerNamed(pod: Readonly<Pod>, name: string): Container | undefined {
  return resizableContainers(pod).find((container) => container.name === name)
}

function resizedResources(container: Container, checkpoint: AllocatedPod): string[] {
  return changedResources(container, containerNamed(checkpoint, container.name))
}

function isResized(pod: Readonly<Pod>, checkpoint: AllocatedPod): boolean {
  if (pod.spec === checkpoint.spec) return false
  return resizableContainers(pod).some((container) => resizedResources(container, checkpoint).length > 0)
}

/** The pod with the size that its checkpoint records. Returns the same object for as long as nothing changes. */
export function withAllocatedSize(pod: Readonly<Pod>, checkpoint: AllocatedPod | undefined): AllocatedPod {
  if (checkpoint === undefined) return pod
  const { resized } = checkpoint
  if (!isResized(pod, checkpoint)) {
    if (resized === undefined) return pod
    const isSame =
      pod.spec === checkpoint.spec && pod.metadata === checkpoint.metadata && pod.status === checkpoint.status
    return isSame ? checkpoint : { ...pod, resized }
  }
  const allocated = (container: Container): Container => ({
    ...container,
    resources: containerNamed(checkpoint, container.name)?.resources ?? {},
  })
  const { containers, initContainers } = pod.spec
  const spec = {
    ...pod.spec,
    containers: containers.map(allocated),
    ...(initContainers && { initContainers: initContainers.map(allocated) }),
  }
  return { ...pod, spec, ...(resized && { resized }) }
}

/** The pods in the same order, each with its new size if that fits, and otherwise with the reason. */
export function allocatePods(
  pods: readonly Readonly<Pod>[],
  checkpoints: Checkpoints,
  room: () => MachineRoom,
  nowMs: number,
): AllocatedPod[] {
  const allocated = new Map(pods.map((pod) => [pod, withAllocatedSize(pod, checkpoints.get(uidOf(pod)))]))
  const resizes = [...allocated]
    .filter(([pod, current]) => pod.spec !== current.spec && isActive(pod))
    .map(([pod, current]) => ({ pod, current, grown: grownResources(pod, current) }))
    // A resize that only frees capacity may make room for the others.
    .toSorted(
      (one, other) =>
        Math.sign(one.grown.length) - Math.sign(other.grown.length) ||
        (other.pod.spec.priority ?? 0) - (one.pod.spec.priority ?? 0),
    )
  for (const { pod, current, grown } of resizes) {
    const others = [...allocated.values()].filter((other) => other !== current && !isTerminal(other))
    const pendingResize = grown.length > 0 ? findShortage(pod, grown, others, room()) : undefined
    allocated.set(pod, pendingResize ? { ...current, pendingResize } : accept(pod, current, nowMs))
  }
  return [...allocated.values()]
}

const requestsOf = ({ spec }: Readonly<Pod>): Amounts => podAmountsWithOverhead({ spec }, 'requests')

/** Only these have to fit, so that a pod on an overcommitted machine can still shrink. */
function grownResources(pod: Readonly<Pod>, current: AllocatedPod): string[] {
  const [wanted, held] = [requestsOf(pod), requestsOf(current)]
  return COMPUTE_RESOURCES.filter((name) => (wanted.get(name) ?? 0n) > (held.get(name) ?? 0n))
}

function findShortage(
  pod: Readonly<Pod>,
  grown: readonly string[],
  others: readonly AllocatedPod[],
  { allocatable, units }: MachineRoom,
): PendingResize | undefined {
  const wanted = requestsOf(pod)
  const capacity = amountsOf(allocatable)
  const show = (name: string, amounts: Amounts) => formatAmount(name, amounts.get(name) ?? 0n)
  const findExceeded = (total: Amounts) => grown.find((name) => (total.get(name) ?? 0n) > (capacity.get(name) ?? 0n))
  const tooLarge = findExceeded(wanted)
  if (tooLarge) {
    const amounts = `requested: ${show(tooLarge, wanted)}, capacity: ${show(tooLarge, capacity)}`
    return { reason: 'Infeasible', message: `Node didn't have enough capacity: ${tooLarge}, ${amounts}` }
  }
  if (units === undefined) return { reason: 'Deferred', message: "The agent has not received the machine's units yet" }
  const ofUnits = units
    .filter(({ spec }) => spec.desiredState !== 'inactive')
    .map(({ spec }) => ownAmounts(spec, 'requests'))
  const used = [...others.map(requestsOf), ...ofUnits].reduce(sum, new Map())
  const scarce = findExceeded(sum(used, wanted))
  if (scarce === undefined) return undefined
  const amounts = `requested: ${show(scarce, wanted)}, used: ${show(scarce, used)}, capacity: ${show(scarce, capacity)}`
  return { reason: 'Deferred', message: `Node didn't have enough resource: ${scarce}, ${amounts}` }
}

/** The resize policy is evaluated here, so that a later change of the policy alone restarts nothing. */
function accept(pod: Readonly<Pod>, current: AllocatedPod, nowMs: number): AllocatedPod {
  const containers = resizableContainers(pod).flatMap((container): ResizedContainer[] => {
    const { name, resizePolicy = [] } = container
    const earlier = current.resized?.containers.find((one) => one.name === name)
    const changed = resizedResources(container, current)
    if (changed.length === 0) return earlier ? [earlier] : []
    const needsRestart = resizePolicy.some(
      ({ resourceName, restartPolicy }) => restartPolicy === 'RestartContainer' && changed.includes(resourceName),
    )
    const lastRestartAtMs = earlier?.restartAtMs ?? 0
    return [{ name, restartAtMs: needsRestart ? Math.max(nowMs, lastRestartAtMs + 1) : lastRestartAtMs }]
  })
  return { ...pod, resized: { generation: pod.metadata.generation, containers } }
}
