/** `exec` and `attach`: connects a client's streams to a container process through Docker. */
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import type { Duplex } from 'node:stream'
import type Dockerode from 'dockerode'
import { retry } from '../../../lib/async/retry.ts'
import type { ExecSettings } from '../../../lib/domain/agent-api/exec-settings.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { connectBeforeStart } from '../../pods/attached-start.ts'
import { call } from '../../pods/engine.ts'
import { exitStatus } from '../channels.ts'
import type { WindowSize } from '../terminal.ts'
import type { CommandClient, RequestedStreams } from './client.ts'
import { createDemultiplexer } from './output-frames.ts'

export type ContainerConfig = Pick<Dockerode.ContainerInspectInfo['Config'], 'Tty' | 'StdinOnce'>

/** Docker intercepts its detach keys, by default the shell's Ctrl-P. This sequence is unlikely to be typed. */
const DETACH_KEYS = 'ctrl-@,ctrl-^,ctrl-@,ctrl-^'
const POLL_MS = 50
/** A resize fails until the terminal has been created. */
const SIZE_TRIES = 20
/** The terminal of a container that has yet to start takes longer. */
const STARTING_SIZE_TRIES = 600

/** Resolves with the exit Status. */
export async function execIn(
  container: Dockerode.Container,
  command: readonly string[],
  { stdin, tty }: RequestedStreams,
  client: CommandClient,
  { env = [], user, workdir, detach }: ExecSettings = {},
): Promise<Buffer> {
  const settings = {
    Cmd: [...command],
    Env: [...env],
    ...(user && { User: user }),
    ...(workdir && { WorkingDir: workdir }),
  }
  if (detach) {
    const response = await call(async () => (await container.exec(settings)).start({ Detach: true }))
    response.resume()
    return exitStatus(0)
  }
  const exec = await container.exec({
    ...settings,
    AttachStdin: stdin,
    AttachStdout: true,
    AttachStderr: !tty,
    Tty: tty,
    DetachKeys: DETACH_KEYS,
  })
  const stream = await exec.start({ hijack: true, stdin, Tty: tty })
  const end = () => void killExec(exec, container.id)
  client.disconnected.addEventListener('abort', end)
  if (client.disconnected.aborted) end()
  client.onResize((size) => void resize(exec, size, client.disconnected))
  await join(stream, client, tty)
  return exitStatus((await waitForExitCode(exec, client.disconnected)) ?? 0)
}

/** Ends when the container's process exits or the client disconnects. A disconnect leaves the process running. */
export async function attachTo(
  container: Dockerode.Container,
  { Tty: hasTerminal, StdinOnce: endsWithInput }: ContainerConfig,
  { stdin }: RequestedStreams,
  client: CommandClient,
): Promise<Buffer> {
  const stream = await openStreams(container, stdin)
  if (hasTerminal) client.onResize((size) => void resize(container, size, client.disconnected))
  // Without StdinOnce, stdin stays open for the next client, and closing it would make Docker cut the output too.
  await join(stream, client, hasTerminal, endsWithInput)
  return exitStatus(0)
}

/** Waits for the container of a pod that starts on attach. Resolves with its exit Status. */
export async function attachFromStart(
  docker: Dockerode,
  podUid: string,
  { stdin }: RequestedStreams,
  client: CommandClient,
): Promise<Buffer> {
  const { disconnected } = client
  const connect = async (id: string) => {
    const container = docker.getContainer(id)
    const { Config: config } = await call(() => container.inspect())
    return { container, config, stream: await call(() => openStreams(container, stdin)) }
  }
  const { container, config, stream } = await connectBeforeStart(podUid, connect, disconnected)
  if (config.Tty) client.onResize((size) => void resize(container, size, disconnected, STARTING_SIZE_TRIES))
  await join(stream, client, config.Tty, config.StdinOnce && !config.Tty)
  await container.wait({ abortSignal: disconnected })
  const { State: state } = await call(() => container.inspect())
  if (state.Error) throw new Error(state.Error)
  return exitStatus(state.ExitCode)
}

async function openStreams(container: Dockerode.Container, stdin: boolean): Promise<Duplex> {
  const options = { stream: true, stdin, stdout: true, stderr: true, hijack: true, detachKeys: DETACH_KEYS }
  return (await container.attach(options)) as Duplex
}

/** One chunk at a time: a slow client slows the command. */
async function join(stream: Duplex, client: CommandClient, isRaw: boolean, end = true): Promise<void> {
  const { stdin, stdout, stderr, disconnected } = client
  const stop = () => stream.destroy()
  disconnected.addEventListener('abort', stop)
  // The stream may close before stdin ends.
  stream.on('error', () => undefined)
  stdin?.on('error', () => undefined).pipe(stream, { end })
  const framed = createDemultiplexer()
  try {
    for await (const chunk of stream) {
      const pieces = isRaw ? [{ isError: false, bytes: chunk as Buffer }] : framed(chunk as Buffer)
      for (const { isError, bytes } of pieces) {
        const to = isError ? stderr : stdout
        if (to && !to.write(bytes)) await once(to, 'drain', { signal: disconnected })
      }
    }
  } catch (error) {
    if (!disconnected.aborted) throw error
  } finally {
    disconnected.removeEventListener('abort', stop)
  }
}

/** Streams may end before the process does. Undefined if the process has not exited. */
export async function waitForExitCode(exec: Dockerode.Exec, left: AbortSignal): Promise<number | undefined> {
  let seen = await exec.inspect()
  while (seen.Running && !left.aborted) {
    await sleep(systemClock, POLL_MS, left)
    seen = await exec.inspect()
  }
  return seen.ExitCode ?? undefined
}

async function resize(
  what: Dockerode.Exec | Dockerode.Container,
  { rows, columns }: WindowSize,
  left: AbortSignal,
  attempts = SIZE_TRIES,
): Promise<void> {
  if (left.aborted) return
  const options = { attempts, delayMs: POLL_MS, signal: left }
  // The session also works with the wrong size.
  await retry(() => what.resize({ h: rows, w: columns }), options).catch(() => undefined)
}

/** Docker would leave the command running after the client disconnects. Its background jobs may continue. */
async function killExec(exec: Dockerode.Exec, containerId: string): Promise<void> {
  try {
    const { Running, Pid } = await exec.inspect()
    // The PID may have been reused.
    if (Running && Pid > 0 && (await readFile(`/proc/${Pid}/cgroup`, 'utf8')).includes(containerId))
      process.kill(Pid, 'SIGKILL')
  } catch {
    // The process or Docker has already exited.
  }
}
