/**
 * Reads the whole output of a command in a container. Two seconds after the command has exited, Docker drops what is
 * unread and still reports success. A slow reader may therefore delay the command only while it is known to run, and the
 * output is accepted only if it ended before Docker could drop any. This needs no shell in the image and no disk space.
 */
import type { Writable } from 'node:stream'
import type Docker from 'dockerode'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { killCommand } from '../pods/kill-command.ts'
import { waitForExitCode } from '../server/pods/command.ts'
import { createDemultiplexer } from '../server/pods/output-frames.ts'

interface Options {
  readonly stdout: Writable
  readonly stderr: Writable
  readonly signal: AbortSignal
}

const DOCKER_DROP_MS = 2_000
const POLL_MS = 100
/** Docker and the pipes hold about 2 MiB when the command exits. */
const MAX_BUFFERED_BYTES = 16 * 1024 * 1024

/** Resolves with the exit code. Rejects if the output of a successful command may be incomplete. */
export async function readCommandOutput(
  container: Docker.Container,
  command: readonly string[],
  { stdout, stderr, signal }: Options,
): Promise<number | undefined> {
  const exec = await container.exec({ Cmd: [...command], AttachStdout: true, AttachStderr: true })
  let lastRunningMs = performance.now()
  const stream = await exec.start({ hijack: true, stdin: false })
  const poll = async (): Promise<void> => {
    while (!stream.destroyed) {
      const askedMs = performance.now()
      const state = await exec.inspect().catch(() => undefined)
      if (state?.Running) lastRunningMs = askedMs
      if (!(await sleep(systemClock, POLL_MS, signal))) stream.destroy()
    }
  }
  const mustWait = (): boolean => {
    const isRunning = performance.now() - lastRunningMs < 3 * POLL_MS
    return stdout.writableNeedDrain && (isRunning || stdout.writableLength > MAX_BUFFERED_BYTES)
  }
  void poll()
  const demultiplex = createDemultiplexer()
  try {
    for await (const chunk of stream) {
      for (const { isError, bytes } of demultiplex(chunk as Buffer)) (isError ? stderr : stdout).write(bytes)
      while (mustWait() && !signal.aborted) await waitForDrain(stdout, POLL_MS)
      signal.throwIfAborted()
    }
  } catch (error) {
    await killCommand(exec, container.id)
    throw error
  }
  const isComplete = performance.now() - lastRunningMs < DOCKER_DROP_MS
  const code = await waitForExitCode(exec, signal)
  if (code === 0 && !isComplete)
    throw new Error(
      'Docker may have dropped the end of the dump, because the machine stalled or the command left a background process; retry the backup',
    )
  return code
}

/** Also resolves at the timeout. */
function waitForDrain(stream: Writable, timeoutMs: number): Promise<void> {
  return new Promise((resolve) => {
    const finish = (): void => {
      clearTimeout(timer)
      stream.off('drain', finish)
      resolve()
    }
    const timer = setTimeout(finish, timeoutMs)
    stream.on('drain', finish)
  })
}
