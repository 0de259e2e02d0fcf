/**
 * The Docker operations that pods need: labeled containers, images and exec.
 *
 * Operations are idempotent unless noted. Every call has a deadline and rejects with `EngineUnavailableError` while
 * Docker is unreachable. Docker's restart policies, health checks and names are not used: plan.ts decides what runs.
 */

import { existsSync } from 'node:fs'
import { type Readable, Writable } from 'node:stream'
import type Dockerode from 'dockerode'
import { IMAGE_OWNER_LABEL } from '../../crds/image/loaded-image.ts'
import { LABEL } from '../../crds/keys/containers.ts'
import { type Limiter, limiter } from '../../lib/async/limiter.ts'
import type { RegistryLogin } from '../../lib/domain/images/registry-logins.ts'
import { mentionsSecretArgument } from '../../lib/domain/workloads/secret-arguments.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { createInspector } from './broken-containers.ts'
import { isLeftoverSocket, pingDocker } from './docker-socket.ts'
import { type EngineContainer, NOT_STARTED } from './engine-container.ts'
import {
  inspectAndEnforce,
  inspectContainer,
  type ListingCache,
  listContainers,
  watchContainerEvents,
} from './engine-listing.ts'
import { awaitProgress, load, pull } from './engine-transfers.ts'
import { killCommand } from './kill-command.ts'
import { type ImageHealthCheck, type ImageHealthConfig, parseImageHealthCheck } from './probes/health-check.ts'
import { isCgroupV2 } from './sandbox/pod-cgroup.ts'
import { type ContainerSize, updateSettings } from './sandbox/resources.ts'
import { SANDBOX_IMAGE, sandboxImage, withUniqueLayer } from './sandbox-image.ts'
import { describeWithheldOutput, readSecretArguments } from './secret-arguments.ts'

export type { EngineContainer }

/** Only the ID is meaningful until the sandbox is running. */
export type Sandbox = Pick<EngineContainer, 'id' | 'address' | 'pid'>

export interface CommandResult {
  readonly exitCode: number
  /** stdout and stderr, truncated. */
  readonly output: string
}

export interface ImageInfo {
  readonly id: string
  /** Equal to `id`. Present if Docker may resolve the requested name to another image, or to none. */
  readonly pinnedId?: string
  readonly user: string
  readonly architecture: string
  readonly healthCheck?: ImageHealthCheck | undefined
  readonly ownerNamespace?: string | undefined
  /** Its `VOLUME` paths. */
  readonly volumes?: readonly string[]
}

export interface Engine {
  /** Docker's version, or undefined until it has answered the request that the first call sends. */
  version(): string | undefined
  /** All of the agent's containers, including exited ones. Calls must not overlap while `changes` is followed. */
  containers(): Promise<readonly EngineContainer[]>
  /** Uses a new connection, because a Docker that is shutting down still serves its open ones. */
  ping(): Promise<void>
  /** Its current state; undefined if Docker does not have it. */
  inspect(id: string): Promise<EngineContainer | undefined>
  /** Resolves with the ID. An existing container of the same name was created before a crash, and is reused. */
  create(options: Dockerode.ContainerCreateOptions): Promise<string>
  /** Not idempotent: Docker runs an exited container again. */
  start(id: string): Promise<void>
  /** Sends the stop signal, then SIGKILL after the grace period. Resolves when the container has exited. */
  stop(id: string, graceSeconds: number): Promise<void>
  /** Also removes its anonymous volumes, unless `keepsVolumes`. */
  remove(id: string, keepsVolumes?: boolean): Promise<void>
  /** Changes the cgroup of a container. It cannot lift a limit. */
  resize(id: string, size: ContainerSize): Promise<void>
  /** Kills the command and rejects on timeout (`DeadlineError`) or abort. Calls `onAnswer` at Docker's first response. */
  run(
    id: string,
    command: readonly string[],
    timeoutMs: number,
    signal?: AbortSignal,
    onAnswer?: () => void,
  ): Promise<CommandResult>
  /** The last lines of stdout and stderr. */
  output(id: string, lines: number): Promise<string>
  image(reference: string): Promise<ImageInfo | undefined>
  /** Rejects with the registry's error message. */
  pull(
    reference: string,
    login: RegistryLogin | undefined,
    signal: AbortSignal,
    onProgress?: (downloadedBytes: number) => void,
  ): Promise<void>
  /** Loads a `docker save` archive and resolves with its image names. */
  load(archive: Readable, signal: AbortSignal): Promise<readonly string[]>
  /** Yields when a container may have changed, until `signal` fires or Docker disconnects. */
  changes(signal: AbortSignal): AsyncIterable<void>
  /** The underlying client, for streaming to and from containers. */
  readonly docker: Dockerode
}

/** Docker is unreachable. Container state is unknown, so the agent changes nothing. */
export class EngineUnavailableError extends Error {}

/** Whether pods can run here. */
export interface EngineState {
  /** False until the agent has contacted Docker. */
  readonly isUsed: boolean
  /** Why pods cannot run. */
  readonly error: string | undefined
  /** Undefined until Docker has reported it. */
  readonly version?: string | undefined
}

export const DOCKER_SOCKET = '/run/docker.sock'

const CALL_MS = 30_000
/** A create or start that is abandoned still takes effect, so waiting for a slow Docker is better than retrying. */
const START_MS = 240_000
/** Time for Docker to kill a container after its grace period. */
const STOP_MARGIN_MS = 20_000
const MAX_OUTPUT_BYTES = 10_240
/** Filters out other events, such as those of every exec probe. */
const CHANGES = JSON.stringify({
  type: ['container'],
  label: [LABEL.uid],
  event: ['start', 'die', 'oom', 'destroy', 'pause', 'unpause', 'update'],
})

/** Does not connect: that would activate Docker on a machine without pods. */
export function idleEngineState(socketPath: string = DOCKER_SOCKET): EngineState {
  if (isLeftoverSocket(socketPath))
    return { isUsed: false, error: 'pods require Docker, but it is not installed; install Docker' }
  const problem = existsSync(socketPath)
    ? undefined
    : `pods require Docker, but ${socketPath} does not exist; install Docker`
  return { isUsed: false, error: problem }
}

export async function openEngine(socketPath: string = DOCKER_SOCKET): Promise<Engine> {
  const { default: Docker } = await import('dockerode')
  const docker = new Docker({ socketPath })
  const container = (id: string) => docker.getContainer(id)
  const inspector = createInspector((id, signal) => inspectAndEnforce(docker, id, signal))
  const seen: ListingCache = { inspector, inspected: new Map(), unstarted: new Map(), invalidated: new Set() }
  const invalidate = (id: string): void => {
    seen.unstarted.delete(id)
    seen.invalidated.add(id)
  }
  const serialize = limiter(1)
  return {
    docker,
    version: createVersionReader(docker),
    containers: () => call(() => listContainers(docker, seen, LABEL.uid)),
    ping: () => call(() => pingDocker(socketPath, scaledTimeout(CALL_MS))),
    inspect: (id) => call(() => inspectContainer(docker, id)),
    create: async (options) => {
      const id = await call(() => createOnce(docker, options, serialize), START_MS)
      seen.unstarted.set(id, {
        id,
        labels: options.Labels ?? {},
        image: options.Labels?.[LABEL.image] ?? options.Image ?? '',
        imageId: '',
        ...NOT_STARTED,
      })
      return id
    },
    start: async (id) => {
      await call(() => ignoreStatus(container(id).start(), 304), START_MS).finally(() => invalidate(id))
      // The next listing does this too, but may be seconds away on a busy machine.
      if (isCgroupV2()) call(() => inspectAndEnforce(docker, id)).catch(() => undefined)
    },
    stop: (id, graceSeconds) =>
      call(
        () => ignoreStatus(container(id).stop({ t: graceSeconds }), 304, 404),
        graceSeconds * 1_000 + scaledTimeout(STOP_MARGIN_MS),
      ).finally(() => invalidate(id)),
    remove: (id, keepsVolumes = false) =>
      call(() => ignoreStatus(container(id).remove({ force: true, v: !keepsVolumes }), 404, 409)).finally(() =>
        invalidate(id),
      ),
    resize: (id, size) => call(() => resize(container(id), size)).finally(() => invalidate(id)),
    run: (id, command, timeoutMs, signal, onAnswer) =>
      translateErrors(() =>
        withDeadline(signal, timeoutMs, (stop) => execInContainer(docker, id, command, stop, onAnswer)),
      ),
    output: (id, lines) => call(() => readOutput(docker, id, lines)),
    image: (reference) => call(() => inspectImage(docker, reference)),
    pull: (...request) => translateErrors(() => pull(docker, ...request)),
    load: (archive, signal) => translateErrors(() => load(docker, archive, signal)),
    changes: (signal) =>
      watchContainerEvents(
        () => translateErrors(() => docker.getEvents({ filters: CHANGES, abortSignal: signal })),
        seen,
      ),
  }
}

/** It never blocks, so that the first pod does not wait for the programs that Docker runs to answer. */
function createVersionReader(docker: Dockerode): () => string | undefined {
  let version: string | undefined
  let isRequested = false
  const request = async (): Promise<void> => {
    isRequested = true
    version = (await call(() => docker.version()).catch(() => undefined))?.Version
    isRequested = version !== undefined
  }
  return () => {
    if (!isRequested) void request()
    return version
  }
}

export function call<T>(fn: () => Promise<T>, timeoutMs = scaledTimeout(CALL_MS)): Promise<T> {
  return translateErrors(() => withDeadline(undefined, timeoutMs, fn))
}

const CONNECTION_ERRORS = new Set(['ENOENT', 'ECONNREFUSED', 'ECONNRESET', 'EPIPE', 'EACCES'])

async function translateErrors<T>(fn: () => Promise<T>): Promise<T> {
  try {
    return await fn()
  } catch (cause) {
    const { code = '', message = '' } = cause as NodeJS.ErrnoException
    if (CONNECTION_ERRORS.has(code)) throw new EngineUnavailableError(`cannot connect to Docker: ${message}`, { cause })
    const { json } = cause as { json?: { message?: string } }
    throw json?.message === undefined ? cause : new Error(json.message.trim(), { cause })
  }
}

/** Docker rejected the request because the container is gone or being removed, so the request had no effect. */
export function isRefusal(error: unknown): boolean {
  return error instanceof Error && isStatus(error.cause ?? error, 404, 409)
}

function isStatus(error: unknown, ...codes: readonly number[]): boolean {
  return codes.includes((error as { statusCode?: number }).statusCode ?? 0)
}

/** Ignores the status codes that mean the operation is already done. */
async function ignoreStatus(work: Promise<unknown>, ...codes: readonly number[]): Promise<void> {
  try {
    await work
  } catch (error) {
    if (!isStatus(error, ...codes)) throw error
  }
}

async function createOnce(
  docker: Dockerode,
  options: Dockerode.ContainerCreateOptions,
  serialize: Limiter,
): Promise<string> {
  const { name, ...body } = options
  // dockerode otherwise repeats the whole body in the URL, including the environment.
  const request = { name, _query: { name }, _body: body }
  const create = async () => (await docker.createContainer(request)).id
  try {
    return await create()
  } catch (error) {
    if (isStatus(error, 404) && options.Image === SANDBOX_IMAGE) {
      await serialize(() => ensureSandboxImage(docker))
      return create()
    }
    if (!isStatus(error, 409) || name === undefined) throw error
    return (await docker.getContainer(name).inspect()).Id
  }
}

async function resize(container: Dockerode.Container, size: ContainerSize): Promise<void> {
  const { HostConfig } = await container.inspect()
  await container.update(updateSettings(size, HostConfig))
}

async function ensureSandboxImage(docker: Dockerode): Promise<void> {
  if ((await inspectImage(docker, SANDBOX_IMAGE)) === undefined) await importSandboxImage(docker)
}

export async function importSandboxImage(docker: Dockerode): Promise<void> {
  const { archive, changes } = sandboxImage()
  const [repo, tag] = SANDBOX_IMAGE.split(':')
  const layer = withUniqueLayer(archive) as unknown as string
  await awaitProgress(docker, await docker.importImage(layer, { repo, tag, changes }))
}

async function execInContainer(
  docker: Dockerode,
  id: string,
  command: readonly string[],
  signal: AbortSignal,
  onAnswer: (() => void) | undefined,
): Promise<CommandResult> {
  const container = docker.getContainer(id)
  const isSecret = command.some(mentionsSecretArgument)
  const environment = isSecret ? (await container.inspect({ abortSignal: signal })).Config.Env : []
  const secrets = readSecretArguments(environment)
  const words = command.map((word) => secrets.get(word) ?? word)
  const exec = await container
    .exec({ Cmd: words, AttachStdout: true, AttachStderr: true, AttachStdin: false, abortSignal: signal })
    .finally(() => signal.aborted || onAnswer?.())
  const stream = await exec.start({ hijack: true, stdin: false })
  const end = () => void killCommand(exec, id).finally(() => stream.destroy())
  if (signal.aborted) end()
  signal.addEventListener('abort', end, { once: true })
  const chunks: Buffer[] = []
  let size = 0
  const take = new Writable({
    write: (chunk: Buffer, _encoding, taken) => {
      if (size < MAX_OUTPUT_BYTES) chunks.push(chunk.subarray(0, MAX_OUTPUT_BYTES - size))
      size += chunk.length
      taken()
    },
  })
  docker.modem.demuxStream(stream, take, take)
  await new Promise((resolve, reject) => stream.once('end', resolve).once('close', resolve).once('error', reject))
  const exitCode = (await exec.inspect()).ExitCode ?? -1
  return { exitCode, output: isSecret ? describeWithheldOutput(exitCode) : Buffer.concat(chunks).toString() }
}

const FRAME_HEADER_BYTES = 8

/** Without a TTY, each frame has a header whose last four bytes are the length. */
async function readOutput(docker: Dockerode, id: string, lines: number): Promise<string> {
  const container = docker.getContainer(id)
  const { Config } = await container.inspect()
  const all = await container.logs({ stdout: true, stderr: true, tail: lines, follow: false })
  if (Config.Tty) return all.toString()
  const pieces: Buffer[] = []
  for (let at = 0; at + FRAME_HEADER_BYTES <= all.length; ) {
    const end = at + FRAME_HEADER_BYTES + all.readUInt32BE(at + 4)
    pieces.push(all.subarray(at + FRAME_HEADER_BYTES, end))
    at = end
  }
  return Buffer.concat(pieces).toString()
}

async function inspectImage(docker: Dockerode, reference: string): Promise<ImageInfo | undefined> {
  try {
    const { Id: id, Config, Architecture: architecture } = await docker.getImage(reference).inspect()
    // Docker reports null for an image without a run configuration.
    const config: Partial<typeof Config> = Config ?? {}
    const healthCheck = parseImageHealthCheck(config as ImageHealthConfig)
    const [volumes, ownerNamespace] = [Object.keys(config.Volumes ?? {}), config.Labels?.[IMAGE_OWNER_LABEL]]
    return { id, architecture, user: config.User ?? '', healthCheck, volumes, ownerNamespace }
  } catch (error) {
    // Docker keeps the name of an image whose layer it could not load at its start, but neither lists nor runs it.
    if (isStatus(error, 500) && String(error).includes('layer does not exist')) return undefined
    if (isStatus(error, 404)) return undefined
    throw error
  }
}
