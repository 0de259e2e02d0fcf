/** Explains the containers that no command can reach or stop, because their machine is lost. Pure. */
import type { ApiObject } from '../../crds/kind/kind.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { suggestRecovery } from '../../lib/domain/operations/client/lost-machine.ts'
import { listContainers, type ServiceContainer } from '../../lib/domain/operations/compose/service-state.ts'
import { serviceName } from '../../lib/domain/operations/compose/state.ts'
import { mayFailOver } from '../../lib/domain/workloads/compose-failover.ts'

export function findLostMachine(containers: readonly ServiceContainer[]): string | undefined {
  return containers.find(({ state }) => state === 'unknown')?.pod?.spec.nodeName
}

/** A lost container that writes no data stops when its machine returns, and no command waits for that. */
export function mustConfirmStop({ pod }: ServiceContainer): boolean {
  return pod === undefined || !mayFailOver(pod)
}

/** One problem for each workload whose deletion would wait for a lost machine. */
export function describeUnstoppable(workloads: readonly ApiObject[], pods: readonly Pod[]): string[] {
  return workloads.flatMap((workload) => {
    const machine = findLostMachine(listContainers(workload, pods).filter(mustConfirmStop))
    if (machine === undefined) return []
    const name = serviceName(workload) ?? workload.metadata.name
    return `${name} has a container on ${machine}, which does not respond; ${suggestRecovery(machine)}`
  })
}
