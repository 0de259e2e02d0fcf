/** Inspects, pulls and builds the images of a project on the user's Docker. */
// biome-ignore lint/style/noRestrictedImports: build output is streamed
import { spawn } from 'node:child_process'
import type { Writable } from 'node:stream'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { isProgramMissing } from '../../../lib/os/command.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import {
  COMMAND_TIMEOUT_MS,
  CONNECT_TIMEOUT_MS,
  docker,
  lastLine,
  platformFlags,
  TRANSFER_TIMEOUT_MS,
} from '../../cli/images/docker.ts'
import type { ComposeProject } from '../project.ts'
import { LocalImage } from './local-image.ts'

const BUILD_TIMEOUT_MS = 6 * 60 * 60_000

/** Resolves with the reason why Docker cannot be used, or with undefined if it can. */
export async function findDockerProblem(signal: AbortSignal): Promise<string | undefined> {
  try {
    const { code, stderr } = await docker(['version', '--format', '{{.Server.Version}}'], CONNECT_TIMEOUT_MS, signal)
    return code === 0 ? undefined : lastLine(stderr)
  } catch (error) {
    signal.throwIfAborted()
    return isProgramMissing(error) ? 'the "docker" command is not installed' : errorMessage(error)
  }
}

/** Resolves with undefined if Docker has no such image. */
export async function inspectImage(name: string, signal: AbortSignal): Promise<LocalImage | undefined> {
  const { code, stdout, stderr } = await docker(['image', 'inspect', '--', name], COMMAND_TIMEOUT_MS, signal)
  if (code === 0) return LocalImage.parse(JSON.parse(stdout)[0])
  if (/no such image|image not known/i.test(stderr)) return undefined
  throw new ProjectError(`Docker cannot inspect the image ${name}: ${lastLine(stderr)}`)
}

/** Of an image for several platforms, Docker otherwise uses its own. Undefined if the image or Docker lacks the choice. */
export async function inspectPlatform(
  id: string,
  platform: string,
  signal: AbortSignal,
): Promise<LocalImage | undefined> {
  const { code, stdout } = await docker(['image', 'inspect', '--platform', platform, id], COMMAND_TIMEOUT_MS, signal)
  // The platform's own ID cannot be tagged.
  return code === 0 ? { ...LocalImage.parse(JSON.parse(stdout)[0]), Id: id } : undefined
}

/** Resolves with Docker's error message, or with undefined if the image was pulled. */
export async function tryPull(
  name: string,
  platform: string | undefined,
  signal: AbortSignal,
): Promise<string | undefined> {
  const args = ['pull', '--quiet', ...platformFlags(platform), '--', name]
  const { code, stderr } = await docker(args, TRANSFER_TIMEOUT_MS, signal)
  return code === 0 ? undefined : lastLine(stderr)
}

/** Writes all of Compose's output to `output`. Rejects if a build fails. */
export async function buildServices(
  { command: [program, ...args] }: ComposeProject,
  services: readonly string[],
  output: Writable,
  signal: AbortSignal,
): Promise<void> {
  const child = spawn(program, [...args, 'build', '--', ...services], {
    stdio: ['ignore', 'pipe', 'pipe'],
    timeout: BUILD_TIMEOUT_MS,
    signal,
  })
  child.stdout.pipe(output, { end: false })
  child.stderr.pipe(output, { end: false })
  const code = await new Promise<number | null>((resolve, reject) => child.on('error', reject).on('close', resolve))
  if (code === 0) return
  const cause = code === null ? 'was killed or timed out' : 'failed'
  throw new ProjectError(
    `the build of ${services.join(', ')} ${cause}, and the fleet is unchanged; fix the error above and apply again`,
  )
}
