/** The user's Docker. The `docker` command reaches it, because only that knows contexts, SSH hosts and logins. */
// biome-ignore lint/style/noRestrictedImports: build output and archives are streamed
import { spawn } from 'node:child_process'
import { Readable, type Writable } from 'node:stream'
import { type CommandResult, isProgramMissing, run } from '../../../../lib/os/command.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'
import { ProjectError } from '../error.ts'
import type { ComposeProject } from '../project.ts'
import { LocalImage } from './local-image.ts'

const CONNECT_TIMEOUT_MS = 10_000
const COMMAND_TIMEOUT_MS = 60_000
const TRANSFER_TIMEOUT_MS = 60 * 60_000
const BUILD_TIMEOUT_MS = 6 * 60 * 60_000
const MAX_ERROR_LENGTH = 4096

/** Runs in the foreground, so that SSH can ask for a passphrase. */
function docker(args: readonly string[], timeoutMs: number, signal?: AbortSignal): Promise<CommandResult> {
  const options = { env: process.env, cwd: process.cwd(), timeoutMs, isForeground: true, ...(signal && { signal }) }
  return run('docker', args, options)
}

function platformFlags(platform: string | undefined): string[] {
  return platform === undefined ? [] : ['--platform', platform]
}

function lastLine(output: string): string {
  return output.trim().split('\n').at(-1) ?? ''
}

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

/** Gives each image (the value, an ID) an additional name (the key) while `work` runs. */
export async function withTags<T>(
  tags: ReadonlyMap<string, string>,
  work: () => Promise<T>,
  signal: AbortSignal,
): Promise<T> {
  try {
    for (const [name, id] of tags) {
      const { code, stderr } = await docker(['tag', id, name], COMMAND_TIMEOUT_MS, signal)
      if (code !== 0) throw new ProjectError(`Docker cannot tag the image ${name}: ${lastLine(stderr)}`)
    }
    return await work()
  } finally {
    // A name that stays behind only keeps "docker image prune" from removing its image.
    await docker(['image', 'rm', '--no-prune', ...tags.keys()], CONNECT_TIMEOUT_MS).catch(() => undefined)
  }
}

/** The output of `docker save`. The stream fails if Docker does, and destroying it stops Docker. */
export function saveImages(names: readonly string[], platform: string | undefined, signal: AbortSignal): Readable {
  async function* readArchive(): AsyncGenerator<Buffer> {
    const child = spawn('docker', ['save', ...platformFlags(platform), ...names], {
      stdio: ['ignore', 'pipe', 'pipe'],
      timeout: TRANSFER_TIMEOUT_MS,
      signal,
    })
    let errorOutput = ''
    const recordError = (text: unknown): void => {
      errorOutput = `${errorOutput}${text}`.slice(-MAX_ERROR_LENGTH)
    }
    child.on('error', recordError)
    child.stderr.on('data', recordError)
    const exited = new Promise<number | null>((resolve) => child.on('close', resolve))
    try {
      yield* child.stdout
      if ((await exited) !== 0)
        throw new ProjectError(`"docker save" failed: ${lastLine(errorOutput) || 'it was killed'}`)
    } finally {
      child.kill()
    }
  }
  return Readable.from(readArchive(), { objectMode: false })
}
