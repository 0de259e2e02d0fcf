/** The DaemonSet controller: keeps one pod for each eligible machine. The scheduler binds each pod to its machine. */
import { isDeepStrictEqual } from 'node:util'
import { type ControllerRevision, DaemonSet, type Pod } from '../../../crds/kubernetes/index.ts'
import { REVISION_HASH } from '../../../crds/kubernetes/well-known-keys.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { keyOf } from '../../../lib/client/informer.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import { createWorkloadController, type Owners, type WorkloadOptions } from '../shared/controller.ts'
import { type Source, watch } from '../shared/dependents.ts'
import { ownPods } from '../shared/pods.ts'
import { ownRevisions, planHistory, withHistory } from '../shared/revisions.ts'
import { plan } from './plan.ts'
import { eligibleMachines, newPod } from './pod.ts'

export interface DaemonSetOptions extends WorkloadOptions {
  readonly sets: Owners<DaemonSet>
  readonly revisions: Source<ControllerRevision>
  readonly pods: Source<Pod>
  readonly machines: Source<Machine>
}

export function createDaemonSets(options: DaemonSetOptions): Runnable {
  const { sets, machines, clock = systemClock } = options
  /** Evaluates only the machine that changed. */
  const affectedBy = (name: string, previous?: Readonly<Machine>): string[] => {
    const now = clock.now()
    const eligibility = (set: Readonly<DaemonSet>, machine: Readonly<Machine> | undefined) =>
      eligibleMachines(set, machine ? [machine] : [], now)
    const current = machines.get(name)
    const isAffected = (set: Readonly<DaemonSet>) =>
      !previous || !current || !isDeepStrictEqual(eligibility(set, previous), eligibility(set, current))
    return sets.list().filter(isAffected).map(keyOf)
  }
  return createWorkloadController<DaemonSet, { pods: Pod; revisions: ControllerRevision }>(options, {
    name: 'daemon-set',
    kind: DaemonSet,
    owners: sets,
    owns: { pods: ownPods(options.pods, ({ spec }) => spec.selector), revisions: ownRevisions(options.revisions) },
    watches: [watch(machines, affectedBy)],
    plan: (set, context) => {
      const { pods, revisions, nowMs } = context
      const inUse = new Set(pods.items.flatMap(({ metadata }) => metadata.labels?.[REVISION_HASH] ?? []))
      const history = planHistory(set, revisions.items, inUse)
      const { hash } = history
      const eligible = eligibleMachines(set, machines.list(), new Date(nowMs))
      const { create, remove, ...rest } = plan({ set, pods: pods.items, ...eligible, hash, nowMs })
      const writes = [
        ...remove.map((pod) => () => pods.delete(pod)),
        ...create.map((machine) => () => pods.create(newPod(set, hash, machine))),
      ]
      return { writes: withHistory(set, history, context, writes), ...rest }
    },
  })
}
