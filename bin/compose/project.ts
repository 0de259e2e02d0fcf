/** Loads a Compose project, with Compose as the parser. */

import { readFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { relative, resolve } from 'node:path'
import { recordAt } from '../../crds/kind/record.ts'
import { isWithin } from '../../lib/domain/compose/names.ts'
import { ProjectError } from '../../lib/domain/operations/compose/error.ts'
import { describeFileError } from '../cli/terminal/failure.ts'
import { readUnresolved, readVariables, runConfig } from './config.ts'
import { listEnvFlags, listOverrideFlags } from './env-files.ts'
import { type FileOptions, findFiles } from './find-files.ts'
import { isMachineSpecific, listBindSources } from './mapping/mounts.ts'
import { type ComposeCommand, findCompose } from './program.ts'
import type { ComposeConfig, ComposeProject } from './schema.ts'
import { findSubstitutedWords } from './substitutions.ts'
import { listEnvFileVariables } from './variables/written.ts'

export type { ComposeProject, ComposeService } from './schema.ts'

export interface LoadOptions extends FileOptions {
  readonly projectName?: string | undefined
  readonly profiles?: readonly string[] | undefined
  /** As in Compose, naming a service enables its profiles. */
  readonly services?: readonly string[] | undefined
}

const UNSET_VARIABLE = /^The "([^"]+)" variable is not set/

/** Rejects with Compose's message if the project is invalid, or if a required variable or file is missing. */
export async function loadProject(options: LoadOptions, signal: AbortSignal): Promise<ComposeProject> {
  const compose = await findCompose(signal)
  const { files, directory, envFiles, notes } = await findFiles(compose, options, signal)
  const texts = await Promise.all(files.map(readComposeFile))

  const envFlags = await listEnvFlags(envFiles, directory)
  const selection: ComposeCommand = [
    ...compose,
    ...files.flatMap((file) => ['-f', file]),
    ...(options.projectDirectory === undefined ? [] : ['--project-directory', directory]),
    ...(options.projectName === undefined ? [] : ['-p', options.projectName]),
    ...(options.profiles ?? []).flatMap((profile) => ['--profile', profile]),
    ...envFlags,
  ]
  const command: ComposeCommand = [...selection, ...(await listOverrideFlags(selection, { texts, directory }, signal))]
  const { config, messages } = await runConfig([...command, 'config'], signal)
  const { name, services, volumes, networks, secrets, configs, ...otherKeys } = config
  const profiles = await findNeededProfiles(command, config, options.services ?? [], signal)
  if (profiles.length > 0) return await loadProject({ ...options, profiles, services: [] }, signal)
  if (Object.keys(services).length === 0)
    throw new ProjectError(`${files.join(', ')} has no active service; if its services have profiles, use --profile`)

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
    envFiles,
    envFileVariables: await listEnvFileVariables({ directory, envFiles }),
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
    notes,
  }
}

/** The profiles of the named and the active services. Empty unless that would enable a named one. */
async function findNeededProfiles(
  command: ComposeCommand,
  { services }: ComposeConfig,
  names: readonly string[],
  signal: AbortSignal,
): Promise<string[]> {
  const inactive = names.filter((name) => !Object.hasOwn(services, name))
  if (inactive.length === 0) return []
  try {
    const { config } = await runConfig([...command, 'config', '--', ...inactive], signal)
    return Object.values({ ...services, ...config.services }).flatMap(({ profiles }) => profiles ?? [])
  } catch (error) {
    // The caller lists the known services, or accepts one that has left the file.
    if (error instanceof ProjectError && error.message.includes('no such service')) return []
    throw error
  }
}

async function readComposeFile(file: string): Promise<string> {
  try {
    return await readFile(file, 'utf8')
  } catch (cause) {
    throw new ProjectError(`cannot read the Compose file ${file}: ${describeFileError(cause)}`, { cause })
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
  const written = await readUnresolved(command, '--no-interpolate', signal)
  return compareWith(written?.services)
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
