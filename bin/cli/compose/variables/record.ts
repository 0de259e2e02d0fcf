/** Remembers which environment variables had a value when a service was taken down. Stores no values. Pure. */
import { isServiceWorkload, type ProjectState, serviceName } from '../deploy/state.ts'
import { readSettings } from './settings.ts'

/** An annotation of the mount record, with lines of the form `SERVICE=VARIABLE=LENGTH`. */
const SET_VARIABLES = 'flotilla.dev/compose-set-variables'

interface SetVariable {
  readonly name: string
  /** Of its value. It shows the loss of a part, and unlike a hash, it cannot confirm a guessed password. */
  readonly length: number
}

/** `services` are label values. */
export function annotateSetVariables(state: ProjectState, services: readonly string[]): Record<string, string> {
  const lines = services.flatMap((service) =>
    listSetVariables(state, service).map(({ name, length }) => `${service}=${name}=${length}`),
  )
  return { [SET_VARIABLES]: lines.join('\n') }
}

/** A workload overrides the record. */
export function listSetVariables({ own, mountRecord }: ProjectState, service: string): SetVariable[] {
  const objects = own.map(({ object }) => object).filter((object) => serviceName(object) === service)
  const workload = objects.find((object) => isServiceWorkload({ object }))
  if (workload !== undefined)
    return readSettings(workload, objects)
      .filter(({ key, value }) => key === 'environment' && value !== '')
      .map(({ entry = '', value }) => ({ name: entry, length: value.length }))
  const lines = mountRecord?.metadata.annotations?.[SET_VARIABLES]?.split('\n') ?? []
  return lines.flatMap((line) => {
    const [owner, name = '', length] = line.split('=')
    return owner === service ? { name, length: Number(length) } : []
  })
}
