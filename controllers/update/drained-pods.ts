/**
 * Tracks the pods that a drain evicted but that can run only on the same machine, such as those with a local volume.
 * They are pending while the machine reboots, so no health gate would see them. The machine is uncordoned for them
 * during its trial, and it passes only once they are ready. Pure.
 */

import { AWAITED_PODS, DRAINED_OWNERS } from '../../crds/keys/machines.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { controllerKind, controllerUid } from '../../lib/domain/workloads/owner-references.ts'
import { isActive, isPodAvailable } from '../../lib/domain/workloads/pod-state.ts'
import { abbreviateList } from '../../lib/util/text.ts'

/** Returns at least the pods of this machine and the unscheduled ones. Called only while it holds a reboot lock. */
export type ListPods = (machine: string) => readonly Readonly<Pod>[]

/** These pods are not drained, or need not become ready. */
const IGNORED_OWNERS: ReadonlySet<string | undefined> = new Set([undefined, 'DaemonSet', 'Job', 'Node'])
const MAX_LISTED = 5

/** The value of `DRAINED_OWNERS`; undefined if there are none. */
export function drainedOwners({ metadata }: Readonly<Machine>, listPods: ListPods): string | undefined {
  const owners = listPods(metadata.name)
    .filter((pod) => pod.spec.nodeName === metadata.name && isPodAvailable(pod))
    .flatMap((pod) => (IGNORED_OWNERS.has(controllerKind(pod)) ? [] : (controllerUid(pod) ?? [])))
  return owners.toSorted().join(',') || undefined
}

/** Lists the replacements that are unscheduled, or back on the machine but not ready. Undefined if there are none. */
export function awaitedPods({ metadata, spec }: Readonly<Machine>, listPods: ListPods): string | undefined {
  const owners = metadata.annotations?.[DRAINED_OWNERS]?.split(',')
  // No pod can return to a machine that a drain request keeps cordoned.
  if (owners === undefined || spec?.drain) return undefined
  const missing = new Map<string | undefined, number>()
  const count = (owner: string | undefined, by: number) => missing.set(owner, (missing.get(owner) ?? 0) + by)
  for (const owner of owners) count(owner, 1)
  const pods = listPods(metadata.name).filter(
    (pod) => (pod.spec.nodeName || metadata.name) === metadata.name && missing.has(controllerUid(pod)) && isActive(pod),
  )
  for (const pod of pods.filter(isPodAvailable)) count(controllerUid(pod), -1)
  const names = pods
    .filter((pod) => !isPodAvailable(pod) && (missing.get(controllerUid(pod)) ?? 0) > 0)
    .map((pod) => `${pod.metadata.namespace}/${pod.metadata.name}`)
    .toSorted()
  return abbreviateList(names, MAX_LISTED) || undefined
}

/** The annotation that passes `awaitedPods` on to the agent's health gate; undefined if it is current. */
export function awaitedPodsPatch(machine: Readonly<Machine>, listPods: ListPods) {
  const awaited = awaitedPods(machine, listPods)
  return awaited === machine.metadata.annotations?.[AWAITED_PODS] ? undefined : { [AWAITED_PODS]: awaited ?? null }
}
