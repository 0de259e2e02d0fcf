/** Selects the failed endpoints that fit into the Machine's status. Pure. */
import { type FailedBackend, MAX_FAILED_BACKENDS } from '../../crds/machine/failed-backends.ts'
import { groupBy } from '../../lib/util/group-by.ts'

const MAX_PER_SERVICE = 4

const keyOf = ({ service, portName, address, port }: FailedBackend): string =>
  `${service} ${portName} ${address} ${port}`

/** Namespaces take turns, and so do the Services of each, so that no tenant can crowd out another. The order is stable. */
export function limitReport(failures: readonly FailedBackend[]): FailedBackend[] {
  const sorted = failures.toSorted((one, other) => (keyOf(one) < keyOf(other) ? -1 : 1))
  const namespaces = [...groupBy(sorted, ({ service }) => service.split('/')[0] ?? '').values()]
  const queues = namespaces.map((ofNamespace) => {
    const services = [...groupBy(ofNamespace, ({ service }) => service).values()]
    return interleave(services, MAX_PER_SERVICE)
  })
  return interleave(queues, MAX_FAILED_BACKENDS).slice(0, MAX_FAILED_BACKENDS)
}

function interleave<T>(lists: readonly (readonly T[])[], rounds: number): T[] {
  return Array.from({ length: rounds }, (_, round) => lists.flatMap((list) => list.slice(round, round + 1))).flat()
}
