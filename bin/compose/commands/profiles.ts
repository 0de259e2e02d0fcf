/** Finds the deployed services that a command without service names leaves alone because of its files or profiles. */
import { recordAt } from '../../../crds/kind/record.ts'
import { readUnresolved, readVariables, runConfig } from '../config.ts'
import { toServiceLabel } from '../deploy/ownership.ts'
import { listEnvFlags } from '../env-files.ts'
import { findFiles } from '../find-files.ts'
import { type ComposeCommand, findCompose } from '../program.ts'
import type { DeployedProject, DeployedService } from './deployed.ts'
import { isSelectedByName, type ProjectFlags } from './project-name.ts'

const VARIABLE = 'COMPOSE_PROFILES'

/** With only `-p`, Compose ignores profiles. A finished task, such as a database reset, is skipped even then. */
export async function findInactive(
  services: readonly DeployedService[],
  flags: ProjectFlags,
  signal: AbortSignal,
): Promise<DeployedService[]> {
  const optional = services
    .filter(({ profiles }) => profiles.length > 0)
    .filter(({ containers }) => !isSelectedByName(flags) || containers.every(({ state }) => state === 'exited'))
  if (optional.length === 0) return []
  const active = flags.profile ?? (await readProfileVariable(flags, signal)).split(',').map((name) => name.trim())
  return optional.filter(({ profiles }) => !active.some((name) => name === '*' || profiles.includes(name)))
}

/** The services that are not in the files of `-f`. Without that flag, a command needs no files. */
export async function findUndeclared(
  project: DeployedProject,
  flags: ProjectFlags,
  signal: AbortSignal,
): Promise<DeployedService[]> {
  if (flags.files.length === 0) return []
  const compose = await findCompose(signal)
  const { files, directory, envFiles } = await findFiles(compose, { ...flags, envFiles: flags.envFile }, signal)
  const selection = ['-p', project.name, '--project-directory', directory, '--profile', '*']
  const fileFlags = [...files.flatMap((file) => ['-f', file]), ...(await listEnvFlags(envFiles, directory))]
  const command: ComposeCommand = [...compose, ...selection, ...fileFlags]
  // Required variables may not be set, unless the path of an `include` has one.
  const written =
    (await readUnresolved(command, '--no-interpolate', signal)) ??
    (await runConfig([...command, 'config'], signal)).config
  const declared = Object.keys(recordAt(written, 'services') ?? {}).map((name) => toServiceLabel(project, name))
  return project.services.filter(({ name }) => !declared.includes(name))
}

async function readProfileVariable(flags: ProjectFlags, signal: AbortSignal): Promise<string> {
  if (isSelectedByName(flags)) return process.env[VARIABLE] ?? ''
  const compose = await findCompose(signal)
  const { directory, envFiles } = await findFiles(compose, { ...flags, envFiles: flags.envFile }, signal)
  const envFlags = await listEnvFlags(envFiles, directory)
  const command: ComposeCommand = [...compose, '--project-directory', directory, ...envFlags]
  return (await readVariables(command, [VARIABLE], signal)).get(VARIABLE) ?? ''
}
