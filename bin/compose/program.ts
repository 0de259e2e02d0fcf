/** Finds Docker Compose on the user's host. */

import { ProjectError } from '../../lib/domain/operations/compose/error.ts'
import { isProgramMissing, run } from '../../lib/os/command.ts'

/** The argv prefix that runs Compose. */
export type ComposeCommand = readonly [program: string, ...args: string[]]

const CANDIDATES: readonly ComposeCommand[] = [['docker', 'compose'], ['docker-compose']]
const VERSION_TIMEOUT_MS = 30_000
const INSTALL_ADVICE =
  'install the package docker-compose-plugin, or see https://docs.docker.com/compose/install/ (it needs no running Docker)'

/** A command may need Compose several times, and each search starts up to two large programs. */
const foundByPath = new Map<string | undefined, ComposeCommand>()

/** Rejects with installation advice if the user's PATH has no Compose of version 2 or newer. */
export async function findCompose(signal: AbortSignal): Promise<ComposeCommand> {
  const { PATH } = process.env
  const command = foundByPath.get(PATH) ?? (await probeCandidates(signal))
  foundByPath.set(PATH, command)
  return command
}

async function probeCandidates(signal: AbortSignal): Promise<ComposeCommand> {
  let outdated: string | undefined
  for (const command of CANDIDATES) {
    const version = await readVersion(command, signal)
    if (version === undefined) continue
    // Builds from source report "dev". Only the Python implementation has the versions 0 and 1.
    if (!/^v?[01]\./.test(version)) return command
    outdated = `"${command.join(' ')}" is version ${version}`
  }
  const cause = outdated ?? 'neither "docker compose" nor "docker-compose" was found'
  throw new ProjectError(`reading a Compose file requires Docker Compose 2 or newer, but ${cause}; ${INSTALL_ADVICE}`)
}

/** Undefined if the program or the plugin is not installed. */
async function readVersion([program, ...args]: ComposeCommand, signal: AbortSignal): Promise<string | undefined> {
  try {
    const options = { env: process.env, timeoutMs: VERSION_TIMEOUT_MS, signal }
    const { code, stdout } = await run(program, [...args, 'version', '--short'], options)
    return code === 0 ? stdout.trim() : undefined
  } catch (error) {
    if (isProgramMissing(error)) return undefined
    throw error
  }
}
