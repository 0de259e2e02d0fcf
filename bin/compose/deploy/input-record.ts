/**
 * Records the inputs of an apply that another checkout may lack without an error from Compose. The isolation policy
 * holds the record, so that a rollback restores it, and the mount record keeps it after a delete. Pure.
 */
import { relative } from 'node:path'
import { COMPOSE_OVERRIDES, ENV_FILE_VARIABLES, UNSET_VARIABLES } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isWithin } from '../../../lib/domain/compose/names.ts'
import type { ProjectState } from '../../../lib/domain/operations/compose/state.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { ComposeProject } from '../schema.ts'
import { isIsolationPolicy } from './directory-record.ts'

export interface Inputs {
  /** The Compose files after the first, relative to the project's directory. */
  readonly overrides: readonly string[]
  /** The names of the variables that `.env` or `--env-file` has set. */
  readonly variables: readonly string[]
  /** The names of the variables that were not set, and so are not part of any deployed value. */
  readonly unset: readonly string[]
}

type MissingInputs = Omit<Inputs, 'unset'>

const MAX_NAMED = 5

export function readInputs({ own, mountRecord }: ProjectState): Inputs {
  const holder = own.map(({ object }) => object).find(isIsolationPolicy) ?? mountRecord
  const read = (key: string): string[] => holder?.metadata.annotations?.[key]?.split('\n') ?? []
  return { overrides: read(COMPOSE_OVERRIDES), variables: read(ENV_FILE_VARIABLES), unset: read(UNSET_VARIABLES) }
}

/** An apply without an env file, as from CI, keeps the recorded variables, so that the next checkout is checked too. */
export function listInputs(project: ComposeProject, state: ProjectState, isPartial: boolean): Inputs {
  const { files, directory, envFileVariables, unsetVariables } = project
  const recorded = readInputs(state)
  const overrides = files.slice(1).filter((file) => isWithin(file, directory))
  return {
    overrides: overrides.map((file) => relative(directory, file)),
    variables: envFileVariables ?? recorded.variables,
    // A service that the apply leaves out may still have the variable's value.
    unset: unsetVariables.filter((name) => !isPartial || recorded.unset.includes(name)).toSorted(),
  }
}

export function annotateInputs({ overrides, variables, unset }: Inputs): Record<string, string> {
  return {
    ...(overrides.length > 0 && { [COMPOSE_OVERRIDES]: overrides.join('\n') }),
    ...(variables.length > 0 && { [ENV_FILE_VARIABLES]: variables.join('\n') }),
    ...(unset.length > 0 && { [UNSET_VARIABLES]: unset.join('\n') }),
  }
}

export function withInputs(object: ApiObject, inputs: Inputs): ApiObject {
  if (!isIsolationPolicy(object)) return object
  const {
    [COMPOSE_OVERRIDES]: _overrides,
    [ENV_FILE_VARIABLES]: _variables,
    [UNSET_VARIABLES]: _unset,
    ...others
  } = object.metadata.annotations ?? {}
  return { ...object, metadata: { ...object.metadata, annotations: { ...others, ...annotateInputs(inputs) } } }
}

/** For comparisons. */
export function withoutInputs(object: ApiObject): ApiObject {
  return withInputs(object, { overrides: [], variables: [], unset: [] })
}

/** Any env file, even an empty one, confirms that its variables are the intended ones. */
export function findMissingInputs(project: ComposeProject, state: ProjectState, env: NodeJS.ProcessEnv): MissingInputs {
  const { overrides, variables } = readInputs(state)
  const files = project.files.map((file) => relative(project.directory, file))
  return {
    overrides: overrides.filter((file) => !files.includes(file)),
    variables: project.envFileVariables ? [] : variables.filter((name) => env[name] === undefined),
  }
}

export function warnOfMissingInputs({ overrides, variables }: MissingInputs): string[] {
  const warnings = overrides.map(
    (file) => `the last apply also read ${file}, but this one does not, so the settings of that file are removed`,
  )
  return variables.length > 0 ? [...warnings, describeMissingVariables(variables)] : warnings
}

export function describeMissingVariables(names: readonly string[]): string {
  const problem = `the .env or --env-file that set ${abbreviateList(names, MAX_NAMED)} is missing`
  return `${problem}; restore it, export its variables, or create an empty .env if you mean the defaults`
}
