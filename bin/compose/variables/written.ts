/** Finds the templates of a service's settings, in the Compose files and the env files. */
import { join, posix, resolve } from 'node:path'
import { isRecord, recordAt, recordsAt } from '../../../crds/kind/record.ts'
import { readUnresolved } from '../config.ts'
import { readEnvFile } from '../env-files.ts'
import type { ComposeProject } from '../schema.ts'
import type { Setting } from './settings.ts'
import { inlineDefinitions } from './templates.ts'

export interface WrittenService {
  /** Whether the templates in the Compose files are known. They are not if Compose cannot print them uninterpolated. */
  readonly isComplete: boolean
  findTemplate(setting: Omit<Setting, 'value'>): string | undefined
  /** The templates of the sources that may be mounted at `target`. */
  findSources(target: string): string[]
  /** Whether the variable is listed without a value, so that it comes from the user's environment. */
  inherits(name: string): boolean
  readonly missingEnvFiles: readonly string[]
}

/** Null is a variable without a value. */
type Variables = Map<string, string | null>
type EnvFileLocation = Pick<ComposeProject, 'directory' | 'envFiles'>

/** In the short form of a mount or port. A variable's modifier also has a colon. */
const FIELD_SEPARATOR = /:(?![-?+])/
const ENV_LINE = /^[ \t]*(?:export +)?([\w.-]+)[ \t]*(?:[=:][ \t]*("(?:[^"\\]|\\.)*"|'[^']*'|.*)|$)/gm

export async function readWrittenServices(
  project: ComposeProject,
  signal: AbortSignal,
): Promise<Map<string, WrittenService>> {
  const [written, withEnvFiles, shared] = await Promise.all([
    readUnresolved(project.command, '--no-interpolate', signal),
    // The path of an env file may have variables too. Early versions of Compose lack this flag.
    readUnresolved(project.command, '--no-env-resolution', signal),
    readEnvFiles(listEnvFiles(project)),
  ])
  const services = new Map<string, WrittenService>()
  for (const name of Object.keys(project.services)) {
    const service = recordAt(written?.services, name) ?? {}
    const envFiles = toList(recordAt(withEnvFiles?.services, name)?.env_file ?? service.env_file)
    const own = await readEnvFiles(
      envFiles.map((file) => resolve(project.directory, String(isRecord(file) ? file.path : file))),
    )
    const environment = new Map([...own.variables, ...parseEnvironment(service.environment)])
    const definitions = new Map<string, string>()
    for (const [variable, value] of [...own.variables, ...shared.variables])
      if (value !== null && process.env[variable] === undefined) definitions.set(variable, value)
    services.set(name, {
      isComplete: written !== undefined,
      findTemplate(setting) {
        const template = selectTemplate(setting, service, environment, written?.configs)
        return template && inlineDefinitions(template, definitions)
      },
      findSources: (target) =>
        toList(service.volumes)
          .filter((mount) => mayHaveTarget(mount, target))
          .map((mount) => inlineDefinitions(readSource(mount), definitions)),
      inherits: (variable) =>
        environment.get(variable) === null || project.services[name]?.environment?.[variable] === null,
      missingEnvFiles: own.missing,
    })
  }
  return services
}

/** Undefined if the project has no env file. */
export async function listEnvFileVariables(project: EnvFileLocation): Promise<string[] | undefined> {
  const { variables, missing } = await readEnvFiles(listEnvFiles(project))
  if (missing.length > 0) return undefined
  return [...variables].flatMap(([name, value]) => (value ? name : [])).toSorted()
}

function listEnvFiles({ directory, envFiles }: EnvFileLocation): readonly string[] {
  return envFiles.length > 0 ? envFiles : [join(directory, '.env')]
}

function selectTemplate(
  { key, entry = '' }: Omit<Setting, 'value'>,
  service: Record<string, unknown>,
  environment: Variables,
  configs: unknown,
): string | undefined {
  if (key === 'environment') {
    const value = environment.get(entry)
    return value === null ? `\${${entry}}` : value
  }
  const written = service[key]
  if (written === undefined) return undefined
  switch (key) {
    case 'volumes':
    case 'ports':
      return JSON.stringify(toList(written).filter((item) => mayHaveTarget(item, entry)))
    case 'configs': {
      const references = toList(written).map((item) => (isRecord(item) ? item : { source: item, target: item }))
      const reference = references.find(({ source, target = source }) => posix.resolve('/', String(target)) === entry)
      return toLine(recordAt(configs, String(reference?.source))?.content)
    }
    case 'healthcheck':
      return toLine(recordAt(service, key)?.test).replace(/^CMD(?:-SHELL)? /, '')
    case 'post_start':
    case 'pre_stop':
      return recordsAt(service, key)
        .map(({ command }) => toLine(command))
        .join(' && ')
    case 'x-flotilla':
      return toLine(recordAt(service, key)?.host)
    default:
      return toLine(written)
  }
}

/** Compose leaves a mount or port in its short form if it cannot parse it with the variables. */
function mayHaveTarget(item: unknown, target: string): boolean {
  const parts = isRecord(item) ? [String(item.target)] : String(item).split(FIELD_SEPARATOR)
  const isTarget = (part: string): boolean => part.replace(/\/(?:tcp|udp)?$/, '') === target
  return parts.some(isTarget) || /\$|^\d+-\d/.test(parts.at(-1) ?? '')
}

function readSource(mount: unknown): string {
  return toLine(isRecord(mount) ? mount.source : String(mount).split(FIELD_SEPARATOR)[0])
}

function toList(value: unknown): unknown[] {
  return [value ?? []].flat()
}

function toLine(words: unknown): string {
  return toList(words).join(' ')
}

function parseEnvironment(written: unknown): Variables {
  if (isRecord(written))
    return new Map(Object.entries(written).map(([name, value]) => [name, value === null ? null : String(value)]))
  const entries = toList(written).map((line) => String(line).split('='))
  return new Map(entries.map(([name = '', ...rest]) => [name, rest.length > 0 ? rest.join('=') : null]))
}

/** Only locates the variables in the values. Compose remains the parser of what is deployed. */
async function readEnvFiles(files: readonly string[]): Promise<{ variables: Variables; missing: string[] }> {
  const variables: Variables = new Map()
  const missing: string[] = []
  for (const file of files) {
    const text = await readEnvFile(file)
    if (text === undefined) missing.push(file)
    for (const [, name = '', value] of (text ?? '').matchAll(ENV_LINE))
      variables.set(name, value === undefined ? null : toTemplate(value))
  }
  return { variables, missing }
}

function toTemplate(value: string): string {
  if (value.startsWith("'")) return value.split('$').join('$$')
  return value.startsWith('"') ? value : value.replace(/ #.*/, '')
}
