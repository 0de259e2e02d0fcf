/** The ReplicaSet and ReplicationController controller: keeps the desired number of pods. */
import type { Pod, ReplicaSet, ReplicationController } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { createWorkloadController, type Owners, type WorkloadOptions } from '../shared/controller.ts'
import type { Source } from '../shared/dependents.ts'
import { ownPods, podFromTemplate } from '../shared/pods.ts'
import { isIntermediate, type PodSet, plan, selectorOf, withReplicaFailure } from './plan.ts'

export interface ReplicaSetOptions extends WorkloadOptions {
  readonly kind: typeof ReplicaSet | typeof ReplicationController
  readonly sets: Owners<PodSet>
  readonly pods: Source<Pod>
  /** Lets a scale-down remove the pods of isolated machines first. */
  readonly machines?: Pick<Source<Machine>, 'get'>
}

export function createReplicaSets(options: ReplicaSetOptions): Runnable {
  return createWorkloadController<PodSet, { pods: Pod }>(options, {
    name: options.kind.kind === 'ReplicaSet' ? 'replica-set' : 'replication',
    kind: options.kind,
    owners: options.sets,
    owns: { pods: ownPods(options.pods, selectorOf, { adopts: (_, pod) => isActive(pod) }) },
    plan: (set, { pods, nowMs }) => {
      const { missing, surplus, expired, status, ...rest } = plan(set, pods.items, nowMs, options.machines?.get)
      const { template } = set.spec
      const creates = template
        ? Array.from({ length: missing }, () => () => pods.create(podFromTemplate(set, template)))
        : []
      return {
        writes: [
          ...surplus.map((pod) => () => pods.delete(pod)),
          ...creates,
          ...expired.map((pod) => () => pods.delete(pod)),
        ],
        status,
        isStatusIntermediate: rest.annotations === undefined && isIntermediate(set, status),
        statusOnFailure: (error) =>
          withReplicaFailure(status, missing > 0 ? 'FailedCreate' : 'FailedDelete', error, nowMs),
        ...rest,
      }
    },
  })
}
