/** Remembers which environment variables had a value when a service was taken down. Only names are stored. Pure. */

import { SET_VARIABLES } from '../../../crds/keys/compose.ts'
import { isServiceWorkload, type ProjectState, serviceName } from '../../../lib/domain/operations/compose/state.ts'
import { readSettings } from './settings.ts'

/** `services` are label values. */
export function annotateSetVariables(state: ProjectState, services: readonly string[]): Record<string, string> {
  const lines = services.flatMap((service) => listSetVariables(state, service).map((name) => `${service}=${name}`))
  return { [SET_VARIABLES]: lines.join('\n') }
}

/** A workload overrides the record. */
export function listSetVariables({ own, mountRecord }: ProjectState, service: string): string[] {
  const objects = own.map(({ object }) => object).filter((object) => serviceName(object) === service)
  const workload = objects.find((object) => isServiceWorkload({ object }))
  if (workload !== undefined)
    return readSettings(workload, objects)
      .filter(({ key, value }) => key === 'environment' && value !== '')
      .flatMap(({ entry }) => entry ?? [])
  const lines = mountRecord?.metadata.annotations?.[SET_VARIABLES]?.split('\n') ?? []
  return lines.filter((line) => line.startsWith(`${service}=`)).map((line) => line.slice(service.length + 1))
}
