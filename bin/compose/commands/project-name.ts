/** Finds the name of the selected project without loading its services, which may need variables that are not set. */
import { readFile } from 'node:fs/promises'
import { parseAllDocuments } from 'yaml'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { describeFileError } from '../../cli/terminal/failure.ts'
import { runConfig } from '../config.ts'
import { listEnvFlags } from '../env-files.ts'
import { findFiles } from '../find-files.ts'
import type { ComposeOptions } from '../options.ts'
import { type ComposeCommand, findCompose } from '../program.ts'

/** The flags before the subcommand. */
export interface ProjectFlags extends Pick<ComposeOptions, 'namespace' | 'projectDirectory' | 'envFile' | 'profile'> {
  readonly files: readonly string[]
  readonly progress?: string
}

/** With only `-p`, Compose ignores the files of the working directory, which may belong to another project. */
export function isSelectedByName(flags: ProjectFlags): flags is ProjectFlags & { readonly namespace: string } {
  return Boolean(flags.namespace) && flags.files.length === 0 && flags.projectDirectory === undefined
}

/** Compose resolves a project that has only the `name` of the files, so its own rules of precedence apply. */
export async function findProjectName(flags: ProjectFlags, signal: AbortSignal): Promise<string> {
  const given = flags.namespace || process.env.COMPOSE_PROJECT_NAME
  if (given) return given
  const compose = await findCompose(signal)
  const { files, directory, envFiles } = await findFiles(compose, { ...flags, envFiles: flags.envFile }, signal)
  const names = await Promise.all(files.map(readWrittenNames))
  const input = JSON.stringify({ name: names.flat().at(-1), services: { reader: { image: 'none' } } })
  const envFlags = await listEnvFlags(envFiles, directory)
  const command: ComposeCommand = [...compose, '--project-directory', directory, ...envFlags, '-f', '-', 'config']
  return (await runConfig(command, signal, { input })).config.name
}

async function readWrittenNames(file: string): Promise<string[]> {
  const text = await readFile(file, 'utf8').catch((cause: unknown) => {
    throw new ProjectError(`cannot read the Compose file ${file}: ${describeFileError(cause)}`, { cause })
  })
  const names = parseAllDocuments(text, { logLevel: 'silent' }).map((document) => document.get('name'))
  return names.filter(Boolean).map(String)
}
