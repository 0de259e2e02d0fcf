/** Loads a Compose project by running `docker compose config`, which needs no Docker daemon. */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { parse } from 'yaml'
import { recordAt } from '../../../crds/kind/record.ts'
import { type CommandResult, run } from '../../../lib/os/command.ts'
import { describeFileError } from '../terminal/failure.ts'
import { isMachineSpecific, listBindSources } from './mapping/mounts.ts'
import { isWithin } from './mapping/names.ts'
import { type ComposeCommand, findCompose } from './program.ts'
import { ComposeConfig, type ComposeProject } from './schema.ts'
import { findSubstitutedWords } from './substitutions.ts'

export type { ComposeProject, ComposeService } from './schema.ts'

export interface LoadOptions {
  /** Later files override earlier ones. */
  readonly files: readonly string[]
  readonly projectName?: string | undefined
  readonly profiles?: readonly string[] | undefined
  readonly envFiles?: readonly string[] | undefined
}

const DEFAULT_FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml']
/** In Compose's order of preference. */
const OVERRIDE_FILES = [
  'compose.override.yml',
  'compose.override.yaml',
  'docker-compose.override.yml',
  'docker-compose.override.yaml',
]
/** `include` may fetch a Git repository. */
const CONFIG_TIMEOUT_MS = 120_000
const MAX_CONFIG_BYTES = 32 * 2 ** 20
const YAML_OPTIONS = { logLevel: 'error', prettyErrors: false } as const
const UNSET_VARIABLE = /^The "([^"]+)" variable is not set/

/** Checks only the top-level keys, so that Compose reports the syntax errors of its files. */
export function isComposeFile(text: string): boolean {
  const content = text.replace(/^\uFEFF/, '')
  if (content.trimStart().startsWith('{')) return isComposeJson(content)
  const hasKey = (pattern: RegExp): boolean => content.split('\n').some((line) => pattern.test(line))
  return hasKey(/^["']?(?:services|include)["']? ?:/) && !hasKey(/^["']?(?:apiVersion|kind)["']? ?:/)
}

function isComposeJson(text: string): boolean {
  try {
    const keys = Object.keys(JSON.parse(text))
    return keys.includes('services') && !keys.includes('kind')
  } catch {
    return false
  }
}

/** Rejects with Compose's message if the project is invalid, or if a required variable or file is missing. */
export async function loadProject(options: LoadOptions, signal: AbortSignal): Promise<ComposeProject> {
  const given = options.files.map((file) => resolve(file))
  const override = findOverride(given)
  const files = override === undefined ? given : [...given, override]
  const directory = dirname(files[0] ?? '')
  await Promise.all(files.map(requireReadable))

  const compose = await findCompose(signal)
  const envFlags = (options.envFiles ?? []).flatMap((file) => ['--env-file', resolve(file)])
  const command: ComposeCommand = [
    ...compose,
    ...files.flatMap((file) => ['-f', file]),
    ...(options.projectName === undefined ? [] : ['-p', options.projectName]),
    ...(options.profiles ?? []).flatMap((profile) => ['--profile', profile]),
    ...envFlags,
  ]
  const { config, messages } = await runConfig([...command, 'config'], signal)
  const { name, services, volumes, networks, secrets, configs, ...otherKeys } = config
  if (Object.keys(services).length === 0)
    throw new Error(`${options.files.join(', ')} has no active service; if its services have profiles, use --profile`)

  const fileVariables = [...Object.values(secrets), ...Object.values(configs)].flatMap((file) => file.environment ?? [])
  const variableCommand: ComposeCommand = [...compose, '--project-directory', directory, ...envFlags]
  const [variables, relativeSources, substitutedWords] = await Promise.all([
    readVariables(variableCommand, fileVariables, signal),
    findRelativeSources(command, config, directory, signal),
    findSubstitutions(command, config, signal),
  ])
  return {
    name,
    directory,
    files,
    command,
    services,
    volumes,
    networks,
    secrets,
    configs,
    otherKeys,
    variables,
    substitutedWords,
    relativeSources,
    unsetVariables: messages.flatMap((message) => UNSET_VARIABLE.exec(message)?.[1] ?? []).toSorted(),
    warnings: messages.filter((message) => !UNSET_VARIABLE.test(message)).map((message) => `Compose: ${message}`),
    notes: override === undefined ? [] : [`also reading ${relative('', override)}, as "docker compose up" does`],
  }
}

/** Compose reads an override file only when it finds the main file by itself, which `-f` prevents. */
function findOverride([file, ...others]: readonly string[]): string | undefined {
  if (file === undefined || others.length > 0 || !DEFAULT_FILES.includes(basename(file))) return undefined
  return OVERRIDE_FILES.map((name) => join(dirname(file), name)).find((path) => existsSync(path))
}

async function requireReadable(file: string): Promise<void> {
  try {
    await readFile(file)
  } catch (cause) {
    throw new Error(`cannot read the Compose file ${file}: ${describeFileError(cause)}`, { cause })
  }
}

function runCompose(
  [program, ...args]: ComposeCommand,
  signal: AbortSignal,
  { input = '', cwd = process.cwd() } = {},
): Promise<CommandResult> {
  return run(program, args, {
    env: process.env,
    cwd,
    timeoutMs: CONFIG_TIMEOUT_MS,
    maxOutputBytes: MAX_CONFIG_BYTES,
    what: 'docker compose config',
    input,
    signal,
  })
}

async function runConfig(
  command: ComposeCommand,
  signal: AbortSignal,
  options: { readonly input?: string; readonly cwd?: string } = {},
): Promise<{ readonly config: ComposeConfig; readonly messages: readonly string[] }> {
  const { code, stdout, stderr } = await runCompose(command, signal, options)
  const messages = [...new Set(stderr.split('\n').map(parseLogLine))].filter((message) => message !== '')
  if (code !== 0) throw new Error(`Compose cannot load the project: ${messages.join('; ') || `exit status ${code}`}`)

  // The JSON format drops the x- keys of services. Compose doubles every $, so that its output is valid input.
  const document: unknown = parse(stdout.replaceAll('$$', '$'), YAML_OPTIONS)
  const { data: config, error } = ComposeConfig.safeParse(document)
  if (config !== undefined) return { config, messages }
  const paths = error.issues.map(({ path }) => path.join('.')).join(', ')
  throw new Error(`Compose printed ${paths} in an unknown form; check those keys, or upgrade Compose`)
}

/** Without a terminal, Compose logs `time="…" level=warning msg="…"`. */
function parseLogLine(line: string): string {
  const start = line.indexOf(' msg="')
  if (!line.startsWith('time=') || start < 0) return line.trim()
  const quoted = line.slice(start + ' msg='.length, line.lastIndexOf('"') + 1)
  try {
    return String(JSON.parse(quoted)).trim()
  } catch {
    return quoted
  }
}

async function findSubstitutions(
  command: ComposeCommand,
  { services }: ComposeConfig,
  signal: AbortSignal,
): Promise<Map<string, Set<string>>> {
  const compareWith = (written: unknown): Map<string, Set<string>> => {
    const entries = Object.entries(services).map(
      ([name, service]) => [name, findSubstitutedWords(service, recordAt(written, name))] as const,
    )
    return new Map(entries.filter(([, words]) => words.size > 0))
  }
  const allWords = compareWith(undefined)
  if (allWords.size === 0) return allWords
  const { code, stdout } = await runCompose([...command, 'config', '--no-interpolate'], signal)
  // Some projects do not load without their variables, such as one that has a variable in the path of an `include`.
  return code === 0 ? compareWith(recordAt(parse(stdout, YAML_OPTIONS), 'services')) : allWords
}

/** `config` omits these values, so Compose resolves a second project, whose only service inherits the variables. */
async function readVariables(
  command: ComposeCommand,
  names: readonly string[],
  signal: AbortSignal,
): Promise<Map<string, string>> {
  if (names.length === 0) return new Map()
  const input = JSON.stringify({ services: { reader: { image: 'none', environment: [...new Set(names)] } } })
  const { config } = await runConfig([...command, '-p', 'variables', '-f', '-', 'config'], signal, { input })
  const entries = Object.entries(config.services.reader?.environment ?? {})
  return new Map(entries.flatMap(([name, value]) => (value === null ? [] : [[name, value] as const])))
}

/** `config` makes all paths absolute, but `../shared` is part of the project, and `/srv/shared` belongs to a machine. */
async function findRelativeSources(
  command: ComposeCommand,
  config: ComposeConfig,
  directory: string,
  signal: AbortSignal,
): Promise<Map<string, string>> {
  const sources = listBindSources(config)
  const inside = sources.filter((source) => isWithin(source, directory))
  const relativeSources = new Map(inside.map((source) => [source, `./${relative(directory, source)}`]))
  const mayBeRelative = (source: string): boolean => !relativeSources.has(source) && isMachineSpecific(source)
  if (!sources.some(mayBeRelative)) return relativeSources
  // With this flag, Compose looks for an `env_file` in its working directory.
  const unresolvedCommand: ComposeCommand = [...command, 'config', '--no-path-resolution']
  const unresolved = await runConfig(unresolvedCommand, signal, { cwd: directory }).catch(() => {
    // Early versions lack the flag. The paths then count as the machine's, which causes a warning.
    signal.throwIfAborted()
    return undefined
  })
  for (const written of unresolved ? listBindSources(unresolved.config) : []) {
    const source = written.startsWith('~') ? resolve(homedir(), `.${written.slice(1)}`) : resolve(directory, written)
    if (!written.startsWith('/') && sources.includes(source)) relativeSources.set(source, written)
  }
  return relativeSources
}
