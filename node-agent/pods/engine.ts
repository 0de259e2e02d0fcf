/**
 * Docker on this machine, as far as pods need it: containers with our labels, images, commands in containers, one network.
 *
 * Verbs are idempotent: "already so" is success. Every call has a deadline and rejects with `EngineUnavailableError` while
 * Docker is away. Docker's own restart policies, health checks and names are not used: what should run is decided by
 * plan.ts, from what is seen here.
 */
import { existsSync } from 'node:fs'
import { type Readable, Writable } from 'node:stream'
import type Dockerode from 'dockerode'
import { type InOrder, inOrder } from '../../lib/command.ts'
import { withDeadline } from '../../lib/deadline.ts'
import { scaledTimeout } from '../../lib/timeouts.ts'
import { changesOf, type EngineContainer, inspectContainer, listContainers, type Seen } from './engine-listing.ts'
import { SANDBOX_IMAGE, sandboxImage } from './sandbox-image.ts'

/** The labels that tie a container to its pod. */
export const LABEL = {
  uid: 'flotilla.dev/pod-uid',
  name: 'flotilla.dev/pod-name',
  namespace: 'flotilla.dev/pod-namespace',
  /** Absent on a sandbox. */
  container: 'flotilla.dev/container',
  /** Which start of it this is, from 0. */
  attempt: 'flotilla.dev/attempt',
  /** The id of the sandbox whose network it is in. */
  sandbox: 'flotilla.dev/sandbox',
  /** Of what it was made from: another hash means another container. */
  hash: 'flotilla.dev/hash',
} as const

export type { EngineContainer }

/** What the containers in it need to know; of one that does not run yet only the id. */
export type Sandbox = Pick<EngineContainer, 'id' | 'address' | 'pid'>

export interface CommandResult {
  readonly exitCode: number
  /** Both streams, as far as the limit goes. */
  readonly output: string
}

export interface ImageFacts {
  readonly id: string
  readonly user: string
}

export interface RegistryLogin {
  readonly username?: string
  readonly password?: string
  readonly identitytoken?: string
  readonly serveraddress: string
}

export interface Engine {
  /** All of ours, ended ones too. */
  containers(): Promise<readonly EngineContainer[]>
  /** Its current state; undefined if Docker does not have it. */
  inspect(id: string): Promise<EngineContainer | undefined>
  /** Resolves with its id; one that has the name already is the same one, made before a crash. */
  create(options: Dockerode.ContainerCreateOptions): Promise<string>
  /** Not idempotent: Docker runs an exited container again. */
  start(id: string): Promise<void>
  /** Its stop signal, and after the grace SIGKILL; resolves when it has ended. */
  stop(id: string, graceSeconds: number): Promise<void>
  remove(id: string): Promise<void>
  /** Rejects with `DeadlineError` when it takes longer, or with the signal's reason; the command is killed then. */
  run(id: string, command: readonly string[], timeoutMs: number, signal?: AbortSignal): Promise<CommandResult>
  /** The last lines that a container wrote, of both streams. */
  output(id: string, lines: number): Promise<string>
  image(reference: string): Promise<ImageFacts | undefined>
  /** Rejects with the registry's words. */
  pull(reference: string, login: RegistryLogin | undefined, signal: AbortSignal): Promise<void>
  /** What `docker save` wrote; resolves with the names in it. */
  load(archive: Readable, signal: AbortSignal): Promise<readonly string[]>
  /** Yields when something may have become different with a container of ours, until `signal` fires or Docker goes. */
  changes(signal: AbortSignal): AsyncIterable<void>
  /** Docker's own client, for streams in and out of containers. */
  readonly docker: Dockerode
}

/** Docker does not answer; nothing is known of containers then, and nothing is changed. */
export class EngineUnavailableError extends Error {}

/** Whether pods can run here. */
export interface EngineState {
  /** Only then has anybody asked it. */
  readonly isUsed: boolean
  /** Why they cannot. */
  readonly trouble: string | undefined
}

export const DOCKER_SOCKET = '/run/docker.sock'

const CALL_MS = 30_000
/** A create or start that is abandoned still takes effect, so waiting for a slow Docker is better than retrying. */
const START_MS = 240_000
/** What Docker needs itself when a container has used up its grace. */
const STOP_MARGIN_MS = 20_000
const MAX_OUTPUT_BYTES = 10_240
/** Docker reports much more, such as every command that a probe runs. */
const CHANGES = JSON.stringify({
  type: ['container'],
  label: [LABEL.uid],
  event: ['start', 'die', 'destroy', 'pause', 'unpause'],
})

/** Without waking it: a machine without pods does not start Docker. */
export function unusedEngine(socketPath: string = DOCKER_SOCKET): EngineState {
  const trouble = existsSync(socketPath) ? undefined : `no pods can run here without Docker: there is no ${socketPath}`
  return { isUsed: false, trouble }
}

export async function openEngine(socketPath: string = DOCKER_SOCKET): Promise<Engine> {
  const { default: Docker } = await import('dockerode')
  const docker = new Docker({ socketPath })
  const container = (id: string) => docker.getContainer(id)
  const seen: Seen = { known: new Map(), unstarted: new Set(), told: new Set() }
  const inTurn = inOrder()
  return {
    docker,
    containers: () => call(() => listContainers(docker, seen, LABEL.uid)),
    inspect: (id) => call(() => inspectContainer(docker, id)),
    create: async (options) => {
      const id = await call(() => createOnce(docker, options, inTurn), START_MS)
      seen.unstarted.add(id)
      return id
    },
    start: (id) => call(() => settled(container(id).start(), 304), START_MS).finally(() => seen.unstarted.delete(id)),
    stop: (id, graceSeconds) =>
      call(
        () => settled(container(id).stop({ t: graceSeconds }), 304, 404),
        graceSeconds * 1_000 + scaledTimeout(STOP_MARGIN_MS),
      ),
    remove: async (id) => {
      await call(() => settled(container(id).remove({ force: true, v: true }), 404, 409))
      seen.unstarted.delete(id)
    },
    run: (id, command, timeoutMs, signal) =>
      reachable(() => withDeadline(signal, timeoutMs, (stop) => runIn(docker, id, command, stop))),
    output: (id, lines) => call(() => outputOf(docker, id, lines)),
    image: (reference) => call(() => imageOf(docker, reference)),
    pull: (reference, login, signal) => reachable(() => pull(docker, reference, login, signal)),
    load: (archive, signal) => reachable(() => load(docker, archive, signal)),
    changes: (signal) =>
      changesOf(() => reachable(() => docker.getEvents({ filters: CHANGES, abortSignal: signal })), seen),
  }
}

export function call<T>(fn: () => Promise<T>, timeoutMs = scaledTimeout(CALL_MS)): Promise<T> {
  return reachable(() => withDeadline(undefined, timeoutMs, fn))
}

const AWAY = new Set(['ENOENT', 'ECONNREFUSED', 'ECONNRESET', 'EPIPE', 'EACCES'])

async function reachable<T>(fn: () => Promise<T>): Promise<T> {
  try {
    return await fn()
  } catch (cause) {
    const { code = '', message = '' } = cause as NodeJS.ErrnoException
    if (AWAY.has(code)) throw new EngineUnavailableError(`Docker does not answer: ${message}`, { cause })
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

/** These answers say that it is so already. */
async function settled(work: Promise<unknown>, ...codes: readonly number[]): Promise<void> {
  try {
    await work
  } catch (error) {
    if (!isStatus(error, ...codes)) throw error
  }
}

async function createOnce(
  docker: Dockerode,
  options: Dockerode.ContainerCreateOptions,
  inTurn: InOrder,
): Promise<string> {
  const create = async () => (await docker.createContainer(options)).id
  try {
    return await create()
  } catch (error) {
    if (isStatus(error, 404) && options.Image === SANDBOX_IMAGE) {
      await inTurn(() => keepSandboxImage(docker))
      return create()
    }
    if (!isStatus(error, 409) || options.name === undefined) throw error
    return (await docker.getContainer(options.name).inspect()).Id
  }
}

async function keepSandboxImage(docker: Dockerode): Promise<void> {
  if ((await imageOf(docker, SANDBOX_IMAGE)) === undefined) await makeSandboxImage(docker)
}

async function makeSandboxImage(docker: Dockerode): Promise<void> {
  const { archive, changes } = sandboxImage()
  const [repo, tag] = SANDBOX_IMAGE.split(':')
  await lastWord(docker, await docker.importImage(archive as unknown as string, { repo, tag, changes }))
}

async function runIn(
  docker: Dockerode,
  id: string,
  command: readonly string[],
  signal: AbortSignal,
): Promise<CommandResult> {
  const exec = await docker
    .getContainer(id)
    .exec({ Cmd: [...command], AttachStdout: true, AttachStderr: true, AttachStdin: false })
  const stream = await exec.start({ hijack: true, stdin: false })
  const end = () =>
    void kill(exec)
      .catch(() => undefined)
      .finally(() => stream.destroy())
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
  const { ExitCode } = await exec.inspect()
  return { exitCode: ExitCode ?? -1, output: Buffer.concat(chunks).toString() }
}

const FRAME_HEADER_BYTES = 8

/** Without a terminal each piece has a header, whose last four bytes are its length. */
async function outputOf(docker: Dockerode, id: string, lines: number): Promise<string> {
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

/** Docker cannot end a command that it has begun: its process is the machine's to end. */
async function kill(exec: Dockerode.Exec): Promise<void> {
  const { Running, Pid } = await exec.inspect()
  if (Running && Pid > 0) process.kill(Pid, 'SIGKILL')
}

async function imageOf(docker: Dockerode, reference: string): Promise<ImageFacts | undefined> {
  try {
    const { Id, Config } = await docker.getImage(reference).inspect()
    return { id: Id, user: Config.User ?? '' }
  } catch (error) {
    if (isStatus(error, 404)) return undefined
    throw error
  }
}

async function pull(
  docker: Dockerode,
  reference: string,
  login: RegistryLogin | undefined,
  signal: AbortSignal,
): Promise<void> {
  const tagged = /[:@][^/:@]*$/.test(reference) ? reference : `${reference}:latest`
  const options = { abortSignal: signal, ...(login && { authconfig: login as Dockerode.AuthConfig }) }
  await lastWord(docker, await docker.pull(tagged, options))
}

async function load(docker: Dockerode, archive: Readable, signal: AbortSignal): Promise<readonly string[]> {
  const stop = () => archive.destroy(signal.reason)
  signal.addEventListener('abort', stop, { once: true })
  try {
    const news = await lastWord(docker, await docker.loadImage(archive, { quiet: true }))
    return news.flatMap(({ stream = '' }) => /^Loaded image(?: ID)?: (.+)$/m.exec(stream)?.[1] ?? [])
  } finally {
    signal.removeEventListener('abort', stop)
  }
}

interface ProgressLine {
  readonly stream?: string
  readonly error?: string
}

/** Docker answers 200 and tells of a failure in its last line. */
function lastWord(docker: Dockerode, stream: NodeJS.ReadableStream): Promise<readonly ProgressLine[]> {
  return new Promise((resolve, reject) => {
    docker.modem.followProgress(stream, (error: Error | null, lines: ProgressLine[]) => {
      const failure = error?.message ?? lines?.find((line) => line.error)?.error
      if (failure === undefined) resolve(lines)
      else reject(new Error(failure, { cause: error ?? undefined }))
    })
  })
}
