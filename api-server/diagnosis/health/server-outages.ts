/** Adds the agents' reports about their hosts' servers to the failures of the store. */
import { Machine } from '../../../crds/machine/machine.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { describeServerOutage } from '../../../lib/domain/diagnosis/server-outage.ts'
import { SERVER_DOWN } from '../../../lib/domain/machines/server-down.ts'
import type { ControlPlaneState } from '../source.ts'

type StoreFailure = ControlPlaneState['storeFailures'][number]

/** A failing server is a problem also without an unreachable member, as with an external etcd. */
export function explainStoreFailures(
  { storeFailures, servers }: Pick<ControlPlaneState, 'storeFailures' | 'servers'>,
  machines: readonly Readonly<Machine>[],
): StoreFailure[] {
  const explained = storeFailures.map((failure) => {
    const hosts = machines.filter((machine) => concerns(failure, machine))
    const causes = hosts.flatMap((machine) => describeServerOutage(machine) ?? [])
    return { ...failure, message: [failure.message, ...causes].join('; ') }
  })
  const others = machines.filter(isServerFailing).flatMap((machine): StoreFailure[] => {
    const message = describeServerOutage(machine)
    const isExplained = storeFailures.some((failure) => concerns(failure, machine))
    // The agent notices a recovery only at its next poll.
    const hasRecovered = servers.some(({ name }) => hasHostname(machine, name))
    if (message === undefined || isExplained || hasRecovered) return []
    const related = [{ kind: Machine.kind, group: Machine.group, name: machine.metadata.name }]
    return [{ reason: SERVER_DOWN, message, related }]
  })
  return [...explained, ...others]
}

function concerns({ related = [] }: StoreFailure, machine: Readonly<Machine>): boolean {
  return related.some(({ name }) => hasHostname(machine, name))
}

function hasHostname({ metadata, status }: Readonly<Machine>, hostname: string): boolean {
  return metadata.name === hostname || (status?.addresses ?? []).some(({ address }) => address === hostname)
}

/** An administrator may have stopped or removed a server on purpose. */
function isServerFailing({ status }: Readonly<Machine>): boolean {
  const reason = findCondition(status?.conditions, SERVER_DOWN)?.reason
  return reason === 'Failed' || reason === 'Crashed'
}
