/** The running pods and Units of the machine, in one form, with their cgroups. */
import { ONE } from '../../crds/kind/amounts.ts'
import { quantityNumber } from '../../crds/kind/quantity.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { podAmounts } from '../../crds/kubernetes/pod/requests.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isEssentialHostUnit } from '../../crds/unit/unit-name.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { tryKill } from '../../lib/os/signals.ts'
import { uidOf } from '../bound-objects.ts'
import { isRunning, type ObservedPod } from '../pods/observed-pod.ts'
import { type Eviction, isCritical } from '../pods/pressure/policy.ts'
import { type Cgroups, type Group, parseProcCgroup } from '../stats/cgroups.ts'
import { unitNameOf } from '../units/bound-units.ts'
import type { Subject } from './offenders.ts'

/** The pod reconciler provides this while it is connected to Docker. */
export interface PodControl {
  list(): readonly Readonly<Pod>[]
  observed(): ReadonlyMap<string, ObservedPod>
  evict(eviction: Eviction): void
}

/** A container, or the processes of a Unit. */
export interface Member {
  readonly container?: string
  readonly group: Group
}

export interface Workload {
  readonly subject: Subject
  readonly members: readonly Member[]
  readonly requestedBytes: number
  readonly priority: number
  readonly isEvictable: boolean
}

export function listPodWorkloads(pods: PodControl | undefined): Workload[] {
  const observed = pods?.observed()
  return (pods?.list() ?? []).flatMap((pod) => {
    const members = [...(observed?.get(uidOf(pod))?.containers ?? [])].flatMap(([container, [run]]) => {
      const text = run && isRunning(run) ? readTextOrEmpty(`/proc/${run.pid}/cgroup`) : ''
      // The process may have exited, and left its PID to another.
      return run && text.includes(run.id) ? { container, group: findContainerGroup(text, run.id) } : []
    })
    if (members.length === 0) return []
    const requestedBytes = Number((podAmounts(pod, 'requests').get('memory') ?? 0n) / ONE)
    const priority = pod.spec.priority ?? 0
    return { subject: { pod }, members, requestedBytes, priority, isEvictable: !isCritical(pod) }
  })
}

/** The container's process may have moved to a nested cgroup. */
function findContainerGroup(procCgroup: string, id: string): Group {
  const group = parseProcCgroup(procCgroup)
  return (tree) => {
    const names = group(tree)?.split('/') ?? []
    const depth = names.findIndex((name) => name.includes(id))
    return depth < 0 ? undefined : names.slice(0, depth + 1).join('/')
  }
}

/** `groups` are by unit name. A Unit that configures a service of the host, such as Docker, is not a workload. */
export function listUnitWorkloads(units: readonly Readonly<Unit>[], groups: ReadonlyMap<string, Group>): Workload[] {
  return units.flatMap((unit) => {
    const unitName = unitNameOf(unit)
    const group = isEssentialHostUnit(unitName) ? undefined : groups.get(unitName)
    const requestedBytes = quantityNumber(unit.spec.resources?.requests?.memory ?? 0)
    return group ? { subject: { unit }, members: [{ group }], requestedBytes, priority: 0, isEvictable: false } : []
  })
}

/** Needs neither Docker nor systemd, which may be waiting for memory themselves. */
export function killCgroup(cgroups: Cgroups, group: Group): void {
  for (const pid of cgroups.listProcesses(group)) tryKill(pid)
}
