/** The user's Docker. The `docker` command reaches it, because only that knows contexts, SSH hosts and logins. */
// biome-ignore lint/style/noRestrictedImports: archives are streamed
import { spawn } from 'node:child_process'
import { Readable } from 'node:stream'
import * as z from 'zod'
import { normalizeReference } from '../../../crds/image/reference.ts'
import { type CommandResult, run } from '../../../lib/os/command.ts'

/** Part of the output of `docker image inspect`. */
export const InspectedImage = z.object({
  Id: z.string(),
  RepoTags: z.array(z.string()).nullish(),
  Size: z.number().nullish(),
  /** The manifest or index, in the containerd image store. */
  Descriptor: z.object({ mediaType: z.string(), size: z.number(), digest: z.string().optional() }).nullish(),
})

export interface DockerImage {
  /** The name that the image gets on the fleet. */
  readonly reference: string
  readonly local: z.output<typeof InspectedImage>
}

export const CONNECT_TIMEOUT_MS = 10_000
export const COMMAND_TIMEOUT_MS = 60_000
export const TRANSFER_TIMEOUT_MS = 60 * 60_000
const MAX_ERROR_LENGTH = 4096
const UNKNOWN_DIGEST = `sha256:${'0'.repeat(64)}`

/** Runs in the foreground, so that SSH can ask for a passphrase. */
export function docker(args: readonly string[], timeoutMs: number, signal?: AbortSignal): Promise<CommandResult> {
  const options = { env: process.env, cwd: process.cwd(), timeoutMs, isForeground: true, ...(signal && { signal }) }
  return run('docker', args, options)
}

export function platformFlags(platform: string | undefined): string[] {
  return platform === undefined ? [] : ['--platform', platform]
}

export function lastLine(output: string): string {
  return output.trim().split('\n').at(-1) ?? ''
}

/** Rejects with Docker's message unless it has an image of this name. */
export async function findNamedImage(name: string, signal: AbortSignal): Promise<DockerImage> {
  const reference = normalizeReference(name)
  const { code, stdout, stderr } = await docker(['image', 'inspect', '--', reference], COMMAND_TIMEOUT_MS, signal)
  if (code !== 0) throw new Error(lastLine(stderr))
  const local = InspectedImage.parse(JSON.parse(stdout)[0])
  const names = (local.RepoTags ?? []).map(normalizeReference)
  if (!names.includes(reference)) throw new Error('an ID or a digest is not a name; add one with "docker tag"')
  return { reference, local }
}

/** Gives each image (the value, an ID) an additional name (the key). */
export async function addTags(tags: ReadonlyMap<string, string>, signal: AbortSignal): Promise<void> {
  for (const [name, id] of tags) {
    const { code, stderr } = await docker(['tag', id, name], COMMAND_TIMEOUT_MS, signal)
    if (code !== 0) throw new Error(`Docker cannot tag the image ${name}: ${lastLine(stderr)}`)
  }
}

/** Never rejects: a name that stays behind only keeps "docker image prune" from removing its image. */
export async function removeTags(names: readonly string[]): Promise<void> {
  if (names.length > 0) await docker(['image', 'rm', '--no-prune', ...names], CONNECT_TIMEOUT_MS).catch(() => undefined)
}

export async function usesUnixSocket(signal: AbortSignal): Promise<boolean> {
  const { DOCKER_HOST, DOCKER_CONTEXT } = process.env
  if (DOCKER_HOST && !DOCKER_CONTEXT) return DOCKER_HOST.startsWith('unix://')
  const args = ['context', 'inspect', '--format', '{{.Endpoints.docker.Host}}']
  return (await docker(args, CONNECT_TIMEOUT_MS, signal)).stdout.startsWith('unix://')
}

/** Has Docker send a request to the repository. No content has the requested digest, so nothing can be pulled. */
export async function probeRegistry(repository: string, signal: AbortSignal): Promise<void> {
  await docker(['pull', '--quiet', `${repository}@${UNKNOWN_DIGEST}`], CONNECT_TIMEOUT_MS, signal)
}

/** Ignores the exit status, because the push endpoint refuses the last request of every push. */
export async function pushImage(name: string, platform: string | undefined, signal: AbortSignal): Promise<void> {
  await docker(['push', ...platformFlags(platform), name], TRANSFER_TIMEOUT_MS, signal)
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
      if ((await exited) !== 0) throw new Error(`"docker save" failed: ${lastLine(errorOutput) || 'it was killed'}`)
    } finally {
      child.kill()
    }
  }
  return Readable.from(readArchive(), { objectMode: false })
}
