/** Describes the change of a workload in one line, without the values that may be passwords. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import { type ChangedInputs, compareInputs, type FindSecret } from './compose-inputs.ts'
import {
  diffFields,
  type FieldDifference,
  isShortValue,
  summarizeDifferences,
  withoutComposeCommands,
} from './field-differences.ts'

interface ComposeOptions {
  /** Names the changed variables and files. Only for users who may read the Secrets. */
  readonly findSecret?: FindSecret | undefined
  readonly verb?: 'changed' | 'changes'
}

const MAX_NAMES = 4
const COMMON_PREFIXES = ['spec.', 'jobTemplate.spec.', 'template.', 'spec.', 'containers[0].']
/** The part of a Compose service from which each field of a pod or its container is generated. */
const COMPOSE_TERMS: Readonly<Record<string, readonly string[]>> = {
  'the command': ['command', 'args'],
  'the environment': ['env', 'envFrom'],
  'the health check': ['startupProbe', 'readinessProbe', 'livenessProbe'],
  'the mounts': ['volumes', 'volumeMounts'],
  'the ports': ['ports'],
  'the user or privileges': ['securityContext'],
  'the working directory': ['workingDir'],
}

export function describeWorkloadChange(before: ApiObject, after: ApiObject, options: ComposeOptions = {}): string {
  const { findSecret, verb = 'changed' } = options
  const differences = withoutComposeCommands(after, diffSpecs(keyVariablesByName(before), keyVariablesByName(after)))
  if (!isComposeObject(after)) return summarize(differences)
  return summarizeForCompose(differences, findSecret && compareInputs(before, after, findSecret), verb)
}

export function diffSpecs(before: ApiObject, after: ApiObject): FieldDifference[] {
  return diffFields({ before, after }).filter(({ field }) => field.startsWith('spec.'))
}

/** A difference is then `env.RELEASE` instead of `env[0].value`. */
function keyVariablesByName(workload: ApiObject): ApiObject {
  return JSON.parse(JSON.stringify(workload), (key, value: unknown) => {
    if (!['env', 'environment'].includes(key) || !Array.isArray(value)) return value
    return Object.fromEntries(value.map((variable) => [variable.name, JSON.stringify(variable)]))
  })
}

/** Hides the values of variables, which may be passwords. Annotations, such as checksums, are listed only on their own. */
export function summarize(differences: readonly FieldDifference[]): string {
  const significant = differences.filter(({ field }) => !field.includes('.annotations.'))
  const shown = (significant.length > 0 ? significant : differences).map((difference) => ({
    ...difference,
    field: shortenField(difference.field),
    isHidden: difference.isHidden === true || /\.(?:env|credentials|annotations)/.test(difference.field),
    ...(difference.field.endsWith('.image') && {
      before: shortenImage(difference.before),
      after: shortenImage(difference.after),
    }),
  }))
  return summarizeDifferences(shown, false)
}

/** `image web:1 → web:2; changed the command, the variable MODE` */
function summarizeForCompose(
  differences: readonly FieldDifference[],
  inputs: ChangedInputs | undefined,
  verb: string,
): string {
  const terms = new Set(differences.flatMap((difference) => findComposeTerm(difference) ?? []))
  const { variables = [], files = [], hasOtherMountChanges } = inputs ?? {}
  if (variables.length > 0) terms.delete('the environment')
  if (files.length > 0 && !hasOtherMountChanges) terms.delete('the mounts')
  const changed = [...[...terms].sort(), ...formatNames('variable', variables), ...formatNames('file', files)]
  const others = differences.filter((each) => !findComposeTerm(each) && !each.field.includes('.annotations.'))
  const parts = [summarize(others), changed.length > 0 && `${verb} ${changed.join(', ')}`]
  return parts.filter(Boolean).join('; ') || `${verb} the configuration`
}

function formatNames(noun: string, names: readonly string[]): string[] {
  if (names.length <= 1) return names.map((name) => `the ${noun} ${name}`)
  const rest = names.length > MAX_NAMES ? ` and ${names.length - MAX_NAMES} more` : ''
  return [`the ${noun}s ${names.slice(0, MAX_NAMES).join(', ')}${rest}`]
}

function findComposeTerm({ field }: FieldDifference): string | undefined {
  const [name = ''] = shortenField(field).split(/[.[]/)
  return Object.keys(COMPOSE_TERMS).find((term) => COMPOSE_TERMS[term]?.includes(name))
}

function shortenField(field: string): string {
  return COMMON_PREFIXES.reduce((rest, prefix) => (rest.startsWith(prefix) ? rest.slice(prefix.length) : rest), field)
}

/** A summary omits long values, so this drops the registry and abbreviates a digest. */
function shortenImage(image: unknown): unknown {
  if (typeof image !== 'string' || isShortValue(image)) return image
  return image.slice(image.lastIndexOf('/') + 1).replace(/[0-9a-f]{64}/, (digest) => digest.slice(0, 12))
}
