/**
 * Runs a download in a child process, inside a systemd scope with its own CPU and I/O weight. In the agent's process,
 * TLS and hashing would compete with workloads at the agent's weight, and delay its heartbeat.
 */
// biome-ignore lint/style/noRestrictedImports: streams the download's progress
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { DownloadError, type Downloads, openDownloads } from './download.ts'
import type { Release } from './journal.ts'

/** One line of JSON on the child's standard input. The child exits when its input closes. */
interface Request {
  readonly directory: string
  readonly release: Release
  readonly bytesPerSecond: number | undefined
}

/** Lines of JSON on the child's standard output: progress, then either the path or an error. */
interface Reply {
  readonly percent?: number
  readonly path?: string
  readonly error?: { readonly reason: DownloadError['reason']; readonly message: string }
}

const MAX_STDERR = 2_000

/** `command` starts a process that calls `serveDownload`. */
export function openScopedDownloads(directory: string, command: readonly string[]): Downloads {
  return {
    clear: openDownloads(directory).clear,
    fetch: async (release, { bytesPerSecond, weight, onPercent, signal }) => {
      signal.throwIfAborted()
      const weights = weight === undefined ? [] : [`--property=CPUWeight=${weight}`, `--property=IOWeight=${weight}`]
      const scope = ['--scope', '--quiet', '--collect', '--description=Flotilla release download', ...weights]
      const child = spawn('systemd-run', [...scope, '--', ...command], { signal, killSignal: 'SIGKILL' })
      let stderr = ''
      child.on('error', ({ message }) => {
        stderr += message
      })
      child.stderr.on('data', (chunk) => {
        stderr = `${stderr}${chunk}`.slice(-MAX_STDERR)
      })
      const closed = new Promise((resolve) => child.once('close', resolve))
      const request: Request = { directory, release, bytesPerSecond }
      child.stdin.on('error', () => {}).write(`${JSON.stringify(request)}\n`) // an early exit is reported below
      let last: Reply = {}
      try {
        for await (const line of createInterface({ input: child.stdout })) {
          last = JSON.parse(line) as Reply
          if (last.percent !== undefined) onPercent(last.percent)
        }
      } finally {
        child.stdin.destroy()
        await closed
      }
      signal.throwIfAborted()
      if (last.path !== undefined) return last.path
      const { reason = 'Incomplete', message = `the download process failed: ${stderr.trim()}` } = last.error ?? {}
      throw new DownloadError(reason, message)
    },
  }
}

/** The child's side. */
export async function serveDownload(input: Readable, write: (line: string) => void): Promise<void> {
  const lines = createInterface({ input })
  const stopping = new AbortController()
  const { signal } = stopping
  lines.once('close', () => stopping.abort(new Error('the agent stopped the download')))
  const reply = (message: Reply): void => write(`${JSON.stringify(message)}\n`)
  let reported: number | undefined
  const onPercent = (percent: number): void => {
    if (percent !== reported) reply({ percent })
    reported = percent
  }
  try {
    const [line] = (await once(lines, 'line', { signal })) as [string]
    const { directory, release, bytesPerSecond } = JSON.parse(line) as Request
    reply({ path: await openDownloads(directory).fetch(release, { bytesPerSecond, onPercent, signal }) })
  } catch (error) {
    const reason = error instanceof DownloadError ? error.reason : 'Incomplete'
    if (!signal.aborted) reply({ error: { reason, message: (error as Error).message } })
  } finally {
    input.destroy()
  }
}
