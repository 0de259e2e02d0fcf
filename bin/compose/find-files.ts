/** Finds the files of a project by Compose's rules. Compose itself does not print which files it has read. */

import { existsSync, realpathSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { basename, delimiter, dirname, join, relative, resolve } from 'node:path'
import { isWithin } from '../../lib/domain/compose/names.ts'
import { ProjectError } from '../../lib/domain/operations/compose/error.ts'
import { readVariables } from './config.ts'
import { listDefaultEnvFiles, listEnvFlags, readEnvFile } from './env-files.ts'
import type { ComposeCommand } from './program.ts'

export interface FileOptions {
  /** Later files override earlier ones. If there is none, they are found as Compose finds them. */
  readonly files: readonly string[]
  /** Whether a single directory, or file with a default name, stands for what `docker compose up` reads there. */
  readonly expandsDefaultFile?: boolean | undefined
  readonly projectDirectory?: string | undefined
  readonly envFiles?: readonly string[] | undefined
}

/** All paths are absolute. */
export interface FoundFiles {
  readonly files: readonly string[]
  readonly directory: string
  /** Empty if Compose's default applies. */
  readonly envFiles: readonly string[]
  readonly notes: readonly string[]
}

type Selection = Pick<FoundFiles, 'files' | 'notes'>
/** Returns the entries of COMPOSE_FILE, from this environment or else from the project's `.env`. */
type NameReader = (env: NodeJS.ProcessEnv) => Promise<string[]>

/** Both lists are in Compose's order of preference. */
const DEFAULT_FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml']
const OVERRIDE_FILES = [
  'compose.override.yml',
  'compose.override.yaml',
  'docker-compose.override.yml',
  'docker-compose.override.yaml',
]
const FILE_VARIABLES = ['COMPOSE_FILE', 'COMPOSE_PATH_SEPARATOR']

export async function findFiles(
  compose: ComposeCommand,
  options: FileOptions,
  signal: AbortSignal,
): Promise<FoundFiles> {
  const given = options.files.map((file) => resolve(file))
  const envNames = options.envFiles?.length ? options.envFiles : (process.env.COMPOSE_ENV_FILES?.split(',') ?? [])
  const namedEnvFiles = envNames.filter((file) => file !== '').map((file) => resolve(file))
  const directoryOf = ([first = '']: readonly string[]): string => resolve(options.projectDirectory ?? dirname(first))
  const workingDirectory = await findWorkingDirectory(given, options)
  if (workingDirectory === undefined)
    return { files: given, directory: directoryOf(given), envFiles: namedEnvFiles, notes: [] }

  const start = resolve(options.projectDirectory ?? workingDirectory)
  const envFilesIn = async (...directories: string[]): Promise<string[]> =>
    namedEnvFiles.length > 0 ? namedEnvFiles : await listDefaultEnvFiles(directories)
  const envFiles = await envFilesIn(start)
  const readNames: NameReader = (env) => readFileVariable(compose, envFiles, env, signal)
  const [path] = given
  const { files, notes } =
    path === undefined ? await searchFrom(start, readNames) : await expand(path, workingDirectory, readNames)
  const directory = directoryOf(files)
  return { files, directory, envFiles: await envFilesIn(directory, start), notes }
}

/** Where `docker compose up` would run. Undefined if exactly the given files are to be read. */
async function findWorkingDirectory(
  [path, ...others]: readonly string[],
  { expandsDefaultFile }: FileOptions,
): Promise<string | undefined> {
  if (path === undefined) return process.cwd()
  if (!expandsDefaultFile || others.length > 0) return undefined
  if (DEFAULT_FILES.includes(basename(path))) return dirname(path)
  return (await stat(path)).isDirectory() ? path : undefined
}

/** The entries of COMPOSE_FILE. Compose is run only if it has to parse them from a file. */
async function readFileVariable(
  compose: ComposeCommand,
  envFiles: readonly string[],
  env: NodeJS.ProcessEnv,
  signal: AbortSignal,
): Promise<string[]> {
  const texts = await Promise.all(envFiles.map(readEnvFile))
  const isInFile = texts.some((text) => FILE_VARIABLES.some((name) => text?.includes(name)))
  const command: ComposeCommand = [...compose, ...(await listEnvFlags(envFiles))]
  const variables = isInFile ? Object.fromEntries(await readVariables(command, FILE_VARIABLES, signal, env)) : env
  return (variables.COMPOSE_FILE ?? '')
    .split(variables.COMPOSE_PATH_SEPARATOR || delimiter)
    .filter((name) => name !== '')
}

async function searchFrom(start: string, readNames: NameReader): Promise<Selection> {
  const listed = (await readNames(process.env)).map((name) => resolve(name))
  if (listed.length > 0) return { files: listed, notes: [] }
  for (let directory = start; ; directory = dirname(directory)) {
    const file = findFirst(directory, DEFAULT_FILES)
    if (file !== undefined) return { files: withOverride(file), notes: [] }
    if (directory === dirname(directory))
      throw new ProjectError(
        `no compose.yaml was found in ${start} or its parents; change to the project's directory, or use -f`,
      )
  }
}

/**
 * The lists of files that COMPOSE_FILE may stand for in `directory`, in order of preference. The shell's value may be
 * relative to the current directory, or be meant for another project, in which case the one in `.env` still applies.
 */
async function listCandidates(directory: string, readNames: NameReader): Promise<string[][]> {
  const resolveAll = (base: string, names: readonly string[]): string[] => names.map((name) => resolve(base, name))
  const { COMPOSE_FILE: exported, ...otherVariables } = process.env
  const names = await readNames(process.env)
  if (!exported) return [resolveAll(directory, names)]
  const savedNames = await readNames(otherVariables)
  const isRelativeToProject = resolveAll(directory, names).every((file) => existsSync(file))
  const bases = isRelativeToProject ? [directory, '.'] : ['.', directory]
  return [...bases.map((base) => resolveAll(base, names)), resolveAll(directory, savedNames)]
}

/** Finds the files that the argument of `-f` stands for. COMPOSE_FILE may add to that argument, but not replace it. */
async function expand(path: string, directory: string, readNames: NameReader): Promise<Selection> {
  const isDirectory = path === directory
  const isNamed = (file: string): boolean => (isDirectory ? isWithin(file, directory) : isSameFile(file, path))
  const candidates = await listCandidates(directory, readNames)
  const listed = candidates.find((files) => files.some(isNamed))
  if (listed !== undefined) {
    const shown = listed.map((file) => relative('', file)).join(', ')
    return { files: listed, notes: [`reading ${shown} from COMPOSE_FILE, as "docker compose up" does`] }
  }
  const main = isDirectory ? findFirst(directory, DEFAULT_FILES) : path
  if (main === undefined)
    throw new ProjectError(`${directory} has no compose.yaml; pass the Compose file to -f by itself`)
  const files = withOverride(main)
  const notes = files.slice(1).map((file) => `also reading ${relative('', file)}, as "docker compose up" does`)
  if (candidates.flat().length > 0) {
    const cause = isDirectory ? `names no file in ${directory}` : `does not list ${relative('', path)}`
    notes.push(`COMPOSE_FILE is ignored, because it ${cause}; to read its files, pass each of them to -f`)
  }
  return { files, notes }
}

/** A path that the shell has built from $PWD may lead through a symbolic link. */
function isSameFile(first: string, second: string): boolean {
  return existsSync(first) && existsSync(second) && realpathSync(first) === realpathSync(second)
}

function withOverride(file: string): string[] {
  const override = findFirst(dirname(file), OVERRIDE_FILES)
  return override === undefined ? [file] : [file, override]
}

function findFirst(directory: string, names: readonly string[]): string | undefined {
  return names.map((name) => join(directory, name)).find((path) => existsSync(path))
}
