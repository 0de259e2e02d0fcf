/** Keeps a checkout that lacks a variable or an env file from blanking what is deployed. Messages contain no values. */
import { relative } from 'node:path'
import { BUILD_REGISTRY } from '../../../crds/image/reference.ts'
import { isServiceWorkload, type ProjectState, serviceName } from '../../../lib/domain/operations/compose/state.ts'
import { describeMissingVariables, readInputs } from '../deploy/input-record.ts'
import type { ProjectPlan, ServicePlan } from '../deploy/plan.ts'
import type { ComposeProject } from '../schema.ts'
import { listSetVariables } from './record.ts'
import { readSettings, type Setting } from './settings.ts'
import { isShortened, listVariables, losesText, usesVariable } from './templates.ts'
import { readWrittenServices, type WrittenService } from './written.ts'

interface ChangedSetting extends Omit<Setting, 'value'> {
  readonly service: string
  /** Undefined if the service is down, because only the names of its variables are recorded. */
  readonly value: string | undefined
  /** Undefined if the setting is removed. */
  readonly next: string | undefined
}

/** Their values in the objects do not resemble the file's text, so any change counts as a loss. */
const STRUCTURED_KEYS = ['volumes', 'ports', 'user']

/**
 * Returns the refusals. `missingVariables` came from an env file that this checkout lacks. Runs Compose again only if a
 * deployed value or a new mount is at risk.
 */
export async function checkBlankedValues(
  project: ComposeProject,
  { services, state }: Pick<ProjectPlan, 'services' | 'state'>,
  missingVariables: readonly string[],
  signal: AbortSignal,
): Promise<string[]> {
  const { unsetVariables } = project
  const lacksVariables = unsetVariables.length + missingVariables.length > 0
  const changes = services
    .flatMap((service) => listChanges(project, service, state))
    .filter(({ key, entry }) => !project.overriddenKeys?.includes(entry === undefined ? key : `${key}.${entry}`))
    .filter(({ key, next }) => lacksVariables || (key === 'environment' && next === undefined))
  const mounts = unsetVariables.length > 0 ? services.flatMap((service) => listNewMounts(project, service, state)) : []
  if (changes.length + mounts.length === 0) return []
  const writtenServices = await readWrittenServices(project, signal)
  const newlyUnset = unsetVariables.filter((name) => !readInputs(state).unset.includes(name))
  const refusals = changes.flatMap((change) => {
    const written = writtenServices.get(change.service)
    if (written === undefined) return []
    const mayBeUnchanged = change.value === undefined && Boolean(change.next)
    const suspects = mayBeUnchanged ? newlyUnset : unsetVariables
    const cause = findCause(change, written, suspects) ?? findDefaulted(change, written, missingVariables)
    const subject = change.entry === undefined ? 'the deployed value' : `the deployed value of ${change.entry}`
    return cause ? `service ${change.service}: ${change.key}: ${subject} would be lost, because ${cause}` : []
  })
  for (const { service, target } of mounts) {
    const sources = writtenServices.get(service)?.findSources(target) ?? []
    const names = unsetVariables.filter((name) => sources.flatMap(listVariables).includes(name))
    if (names.length > 0)
      refusals.push(`service ${service}: volumes: the wrong path would be mounted, because ${describeUnset(names)}`)
  }
  return [...new Set(refusals)]
}

/** These have no deployed value to compare with, but `$ROOT/config` must not become the machine's `/config`. */
function listNewMounts(
  project: ComposeProject,
  { name, workload }: ServicePlan,
  state: ProjectState,
): { service: string; target: string }[] {
  const deployed = state.own
    .filter((each) => isServiceWorkload(each) && serviceName(each.object) === serviceName(workload.object))
    .flatMap(({ object }) => readSettings(object, []))
  return (project.services[name]?.volumes ?? [])
    .filter(({ target }) => !deployed.some(({ key, entry }) => key === 'volumes' && entry === target))
    .filter(({ target }) => !project.overriddenKeys?.includes(`volumes.${target}`))
    .map(({ target }) => ({ service: name, target }))
}

function listChanges(
  project: ComposeProject,
  { name, workload, resources }: ServicePlan,
  state: ProjectState,
): ChangedSetting[] {
  const deployed = state.own.filter(({ object }) => serviceName(object) === serviceName(workload.object))
  const current = deployed.find(isServiceWorkload)
  if (current === undefined) {
    const environment = project.services[name]?.environment ?? {}
    const entries = listSetVariables(state, serviceName(workload.object) ?? '')
    const change = { service: name, key: 'environment', value: undefined }
    return entries.map((entry) => ({ ...change, entry, next: environment[entry] ?? undefined }))
  }
  const before = readSettings(
    current.object,
    deployed.map(({ object }) => object),
  )
  // With --no-recreate, the plan refers to Secrets that it does not contain.
  const secrets = deployed.filter(({ object }) => object.kind === 'Secret')
  const after = readSettings(
    workload.object,
    [...resources, ...secrets].map(({ object }) => object),
  )
  // The name of a build follows its content.
  const isBuilt =
    project.services[name]?.build !== undefined ||
    before.some(({ key, value }) => key === 'image' && value.startsWith(BUILD_REGISTRY))
  return before.flatMap((setting) => {
    if (setting.value === '' || (setting.key === 'image' && isBuilt)) return []
    const values = after
      .filter(({ key, entry }) => key === setting.key && entry === setting.entry)
      .map(({ value }) => value)
    return values.includes(setting.value) ? [] : { ...setting, service: name, next: values[0] }
  })
}

/** Includes the remedy. Undefined if the change is the user's own. */
function findCause(change: ChangedSetting, written: WrittenService, unset: readonly string[]): string | undefined {
  const { key, entry = '', value, next } = change
  if (key === 'environment' && next === undefined) {
    if (written.inherits(entry)) return describeUnset([entry])
    return written.missingEnvFiles.length > 0 ? describeMissing(written.missingEnvFiles, entry) : undefined
  }
  const template = written.findTemplate(change)
  if (template === undefined) {
    const isSuspect = !written.isComplete && unset.length > 0 && (value === undefined || isShortened(value, next ?? ''))
    return isSuspect ? describeUnset(unset) : undefined
  }
  const names = unset.filter((name) => listVariables(template).includes(name))
  if (names.length === 0) return undefined
  const isLost = value === undefined || STRUCTURED_KEYS.includes(key) || losesText(template, names, value, next ?? '')
  return isLost ? describeUnset(names) : undefined
}

/** Compose does not report a variable that falls back to its default. */
function findDefaulted(
  change: ChangedSetting,
  written: WrittenService,
  missing: readonly string[],
): string | undefined {
  const template = written.findTemplate(change) ?? ''
  const names = missing.filter((name) => usesVariable(template, name))
  return names.length > 0 ? describeMissingVariables(names) : undefined
}

function describeUnset(names: readonly string[]): string {
  const assignments = names.map((name) => `"${name}="`).join(', ')
  const problem = names.length === 1 ? 'is not set; set it' : 'are not set; set them'
  return `${names.join(', ')} ${problem}, or add ${assignments} to .env if you mean an empty value`
}

function describeMissing(files: readonly string[], name: string): string {
  const shown = files.map((file) => relative('', file)).join(', ')
  return `the env_file ${shown} is missing; restore it or, if you mean the change, create it, empty or with "${name}="`
}
