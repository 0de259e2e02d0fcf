/** Finds the deployed services that a command without service names leaves alone because of their profiles. */
import { readVariables } from '../config.ts'
import { findFiles } from '../find-files.ts'
import { type ComposeCommand, findCompose } from '../program.ts'
import type { DeployedService } from './deployed.ts'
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

async function readProfileVariable(flags: ProjectFlags, signal: AbortSignal): Promise<string> {
  if (isSelectedByName(flags)) return process.env[VARIABLE] ?? ''
  const compose = await findCompose(signal)
  const { directory, envFiles } = await findFiles(compose, { ...flags, envFiles: flags.envFile }, signal)
  const envFlags = envFiles.flatMap((file) => ['--env-file', file])
  const command: ComposeCommand = [...compose, '--project-directory', directory, ...envFlags]
  return (await readVariables(command, [VARIABLE], signal)).get(VARIABLE) ?? ''
}
