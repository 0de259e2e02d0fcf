/** The running pods and Units of the machine, in one form, with their cgroups. */
import { join } from 'node:path'
import type { Logger } from 'pino'
import { ONE } from '../../crds/kind/amounts.ts'
import { quantityNumber } from '../../crds/kind/quantity.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { podAmounts } from '../../lib/domain/workloads/pod-requests.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { tryKill } from '../../lib/os/signals.ts'
import { uidOf } from '../bound-objects.ts'
import type { EngineContainer } from '../pods/engine.ts'
import { emptyObservedPod, isRunning, latestRuns, type ObservedPod } from '../pods/observed-pod.ts'
import { isInMemory } from '../pods/plan.ts'
import { type Eviction, isCritical } from '../pods/pressure/policy.ts'
import { type Cgroups, findContainerGroup, type Group, openCgroups } from '../stats/cgroups.ts'
import { unitNameOf } from '../units/bound-units.ts'
import { isWorkload } from '../units/confinement.ts'
import { findUnitContainers, inheritOomScore } from '../units/docker-run.ts'
import type { Slices } from '../units/driver.ts'
import type { Offenders, PresentWorkloads } from './offenders.ts'
import type { Subject } from './subjects.ts'

/** The pod reconciler provides this while it is connected to Docker. */
export interface PodControl {
  list(): readonly Readonly<Pod>[]
  observed(): ReadonlyMap<string, ObservedPod>
  evict(eviction: Eviction): void
  listKeptVolumes(uid: string): string[]
}

/** A container, or the processes of a Unit. */
export interface Member {
  readonly container?: string | undefined
  readonly group: Group
}

export interface Workload {
  readonly subject: Subject
  readonly members: readonly Member[]
  /** Bytes of memory. */
  readonly requested: number
  readonly priority: number
  readonly isEvictable: boolean
  /** Present if the pod has volumes in memory, whose files last as long as its sandbox, which is then a member. */
  readonly sandboxPid?: number | undefined
}

export interface Measured extends Workload {
  readonly used: number
  readonly largest: Member
}

export interface GuardTools {
  readonly workloads: Workloads
  readonly offenders: Offenders
  readonly log: Logger
}

interface WorkloadSources {
  /** Absent without the system instance of systemd. Only pods are watched then. */
  readonly slices: Slices | undefined
  readonly pods: () => PodControl | undefined
  /** Undefined until the Units have been listed. */
  readonly units: () => readonly Readonly<Unit>[] | undefined
}

/** All guards see the machine through this. It reads only /proc and the cgroups, so it works while Docker hangs. */
export class Workloads {
  readonly cgroups: Cgroups = openCgroups()
  readonly slices: Slices | undefined
  readonly #sources: WorkloadSources

  constructor(sources: WorkloadSources) {
    this.slices = sources.slices
    this.#sources = sources
  }

  /** Running or not. */
  listPresent(): PresentWorkloads {
    const units = this.slices ? this.#sources.units() : []
    return { pods: this.#sources.pods()?.list(), units: units?.filter(isWorkload) }
  }

  listRunning(): Workload[] {
    const { units = [] } = this.listPresent()
    const pods = listPodWorkloads(this.#sources.pods())
    if (this.slices === undefined || units.length === 0) return pods
    return [...pods, ...listUnitWorkloads(units, this.cgroups, this.slices.root)]
  }

  measure(readUsage: (group: Group) => number): Measured[] {
    return this.listRunning().flatMap((workload) => {
      const members = workload.members.map((member) => ({ member, used: readUsage(member.group) }))
      const [largest] = members.sort((a, b) => b.used - a.used)
      const used = members.reduce((sum, each) => sum + each.used, 0)
      return largest ? { ...workload, used, largest: largest.member } : []
    })
  }

  observe(pod: Readonly<Pod>): ObservedPod {
    return this.#sources.pods()?.observed().get(uidOf(pod)) ?? emptyObservedPod(uidOf(pod))
  }

  /** The directories of the `VOLUME` paths that the pod does not mount. */
  listImageVolumes(pod: Readonly<Pod>): string[] {
    const anonymous = latestRuns(this.observe(pod)).flatMap(({ anonymousVolumes = [] }) => anonymousVolumes)
    return [...anonymous.map(({ source }) => source), ...(this.#sources.pods()?.listKeptVolumes(uidOf(pod)) ?? [])]
  }

  evict(pod: Readonly<Pod>, message: string): void {
    this.#sources.pods()?.evict({ pod, message, isPressureVictim: true })
  }

  /** `names` are the slice and its ancestors, outermost first. */
  findSlice(...names: string[]): Group {
    return () => this.slices && join(this.slices.root, ...names)
  }
}

function listPodWorkloads(pods: PodControl | undefined): Workload[] {
  const observed = pods?.observed()
  return (pods?.list() ?? []).flatMap((pod) => {
    const { containers, sandboxes } = observed?.get(uidOf(pod)) ?? emptyObservedPod(uidOf(pod))
    const sandbox = pod.spec.volumes?.some(isInMemory) ? sandboxes[0] : undefined
    const ofSandbox = listMember(sandbox)
    const members = [...[...containers].flatMap(([container, [run]]) => listMember(run, container)), ...ofSandbox]
    if (members.length === 0) return []
    const requested = Number((podAmounts(pod, 'requests').get('memory') ?? 0n) / ONE)
    const priority = pod.spec.priority ?? 0
    const sandboxPid = ofSandbox.length > 0 ? sandbox?.pid : undefined
    return { subject: { pod }, members, requested, priority, isEvictable: !isCritical(pod), sandboxPid }
  })
}

/** Empty unless the container is running. Its process may also have exited, and left its PID to another. */
function listMember(run: EngineContainer | undefined, container?: string): Member[] {
  const procCgroup = run && isRunning(run) ? readTextOrEmpty(`/proc/${run.pid}/cgroup`) : ''
  return run && procCgroup.includes(run.id) ? [{ container, group: findContainerGroup(procCgroup, run.id) }] : []
}

function listUnitWorkloads(units: readonly Readonly<Unit>[], cgroups: Cgroups, root: string): Workload[] {
  const groups = cgroups.units(root)
  return units.flatMap((unit) => {
    const group = groups.get(unitNameOf(unit))
    if (group === undefined) return []
    const containers = findUnitContainers(cgroups.listProcesses(group))
    // Workloads are listed whenever memory runs short, which is when the kernel needs the score.
    for (const container of containers) inheritOomScore(container, cgroups)
    const requested = quantityNumber(unit.spec.resources?.requests?.memory ?? 0)
    return { subject: { unit }, members: [{ group }, ...containers], requested, priority: 0, isEvictable: false }
  })
}

/** Needs neither Docker nor systemd, which may be waiting for memory themselves. */
export function killCgroup(cgroups: Cgroups, group: Group): void {
  for (const pid of cgroups.listProcesses(group)) tryKill(pid)
}
