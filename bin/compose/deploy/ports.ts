/** Finds port conflicts within a project, which only its plan shows. The server checks the rest of the fleet. */
import type { Manifest } from '../../../lib/domain/manifests/manifest-text.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { formatBinding, listAddedBindings, listBindings, overlaps } from '../../../lib/domain/ports/bindings.ts'
import type { Session } from '../../cli/client/session.ts'
import type { ProjectPlan } from './plan.ts'

/** Orphans and the services of inactive profiles keep running, and keep their ports. */
export function checkPorts({ state, services, obsolete }: ProjectPlan): string[] {
  const planned = services.flatMap(({ name, resources, workload }) =>
    [...resources, workload].map(({ object }) => ({ service: name, object })),
  )
  const names = new Set(planned.map(({ object }) => object.metadata.name))
  const remaining = state.own.filter((each) => !names.has(each.name) && !obsolete.includes(each))
  const taken = remaining.flatMap(({ type, name, object }) =>
    listBindings(object).map((binding) => ({ ...binding, holder: `${type.singular}/${name}` })),
  )
  return planned.flatMap(({ service, object }) =>
    listBindings(object).flatMap((binding) => {
      const conflict = taken.find((other) => overlaps(binding, other))
      if (conflict === undefined) return []
      const problem = `the port ${formatBinding(binding)} is in use by ${conflict.holder} of this project`
      return `service ${service}: ${problem}; publish another port or, if that has left the file, use --remove-orphans`
    }),
  )
}

export function isPublishingService({ object }: Manifest): boolean {
  return object.kind === 'Service' && listBindings(object).length > 0
}

/** Returns a warning if the project adds ports that the server is too old to check. */
export async function warnOfUncheckedPorts(session: Session, { state, manifests }: ProjectPlan): Promise<string[]> {
  const deployed = state.own.map(({ object }) => object)
  const addsPorts = manifests.some(({ object }) => listAddedBindings(object, deployed).length > 0)
  if (!addsPorts || (await hasFeature(session, 'PortAdmission'))) return []
  return [
    'the server is too old to check whether another project, a host service or the Ingress proxy needs the published ports; check "flotilla status" afterward, or run "flotilla upgrade"',
  ]
}
