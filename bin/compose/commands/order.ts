/** Selects and orders deployed services by their dependencies. */
import { collectProblems } from '../../../lib/domain/operations/compose/error.ts'
import type { DeployedService } from './deployed.ts'

export type Relation = (service: DeployedService, other: DeployedService) => boolean

export const dependsOn: Relation = ({ dependencies }, other) =>
  dependencies.some(({ service }) => service === other.name)

export const isNeededBy: Relation = (service, other) => dependsOn(other, service)

export const triggersRestartOf: Relation = ({ name }, { dependencies }) =>
  dependencies.some(({ service, restart }) => restart && service === name)

/** Adds the services to which the relation leads, directly or through others. Pure. */
export function expandSelection(
  all: readonly DeployedService[],
  selected: readonly DeployedService[],
  leadsTo: Relation,
): DeployedService[] {
  const expanded = new Set(selected)
  for (const service of expanded) for (const other of all) if (leadsTo(service, other)) expanded.add(other)
  return [...expanded]
}

/** Runs `work` for independent services concurrently. After a failure, it completes those, and begins no others. */
export async function inOrder(
  services: readonly DeployedService[],
  waitsFor: Relation,
  work: (service: DeployedService) => Promise<void>,
): Promise<void> {
  let remaining = services
  while (remaining.length > 0) {
    const free = remaining.filter((service) => !remaining.some((other) => waitsFor(service, other)))
    // Services that were deployed from different versions of the file can form a cycle.
    const group = free.length > 0 ? free : remaining
    await collectProblems(group.map(work))
    remaining = remaining.filter((service) => !group.includes(service))
  }
}
