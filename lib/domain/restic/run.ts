/**
 * Runs restic 0.14 or newer. The versions differ in exit codes and in how long they retry, so failures are recognized by
 * their text, and a command that makes no progress is stopped within a minute.
 */
// biome-ignore lint/style/noRestrictedImports: streams data and progress, and stops restic gracefully
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { constants } from 'node:fs'
import { mkdtemp, open, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import type { Writable } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { abandonAfterAbort } from '../../async/abandon.ts'
import { retry } from '../../async/retry.ts'
import { waitFor } from '../../async/wait-for.ts'
import { backgroundPrefix, killFirstIfOutOfMemory } from '../../os/background.ts'
import { runOrThrow } from '../../os/command.ts'
import { readTextOrEmpty } from '../../os/files.ts'
import { installAdvice } from '../../os/install-advice.ts'
import { tryKill } from '../../os/signals.ts'
import { withCache } from './cache.ts'
import { countFiles } from './output.ts'
import { prepareInvocation, READ_ONLY, type Repository, redact } from './repository.ts'
import { scheduleUnlock } from './stale-locks.ts'

export interface ResticOptions {
  readonly signal: AbortSignal
  /** Without it, restic keeps no cache. */
  readonly cacheDir?: string | undefined
  /** A command that runs restic. */
  readonly wrapper?: readonly string[]
  /** Makes restic yield to workloads. Omit it if a workload or a client waits for the result. */
  readonly isBackground?: boolean
  /** Receives each line of both streams. Standard output is then not collected. If it throws, restic is stopped. */
  readonly onLine?: (line: string) => void
  /** Receives standard output as bytes instead, and is not ended. */
  readonly output?: Writable
  /** Replaces the default limits on the time without progress, and on the retries of one request. */
  readonly stallLimitMs?: number
  /** Called every second with the number of bytes written so far. */
  readonly onProgress?: ((bytes: number) => void) | undefined
  /** For `backup`: runs when the repository is open and locked. restic reads no file until this resolves. */
  readonly onOpen?: (pid: number) => Promise<void>
  /** For `backup`: writes the input after `onOpen`. If it rejects, no snapshot is saved. */
  readonly feed?: (input: Writable, signal: AbortSignal) => Promise<void>
}

/** The message names the next step, and contains no credentials. */
export class ResticError extends Error {
  readonly reason: string
  constructor(reason: string, message: string) {
    super(message)
    this.reason = reason
  }
}

/** Another client deleted a file that restic had just listed. restic 0.14 keeps requesting it instead of listing again. */
const STALE_LISTING =
  /Load\(<(?:lock|snapshot)\/.{0,40} returned error, retrying.{0,300}(?:does not exist|no such file)/
const UNLOCK_FAILED = /error while unlocking|Remove\(<lock\//
const CHECK_ACCESS = 'check the URL, the credentials and the network'
const FAILURES: readonly (readonly [reason: string, pattern: RegExp, advice: string])[] = [
  ['WrongKey', /wrong password/, 'the repository was created with another key; use that key, or another location'],
  [
    'Locked',
    /already locked/,
    'the repository is locked; if the holder no longer runs, wait 30 minutes or, as an administrator, run "flotilla backups restic unlock --remove-all"',
  ],
  ['StaleListing', STALE_LISTING, 'the storage lists a file that it does not have; retry, or check the storage'],
  [
    'Full',
    /no space left|quota|insufficient storage|\(507\)/i,
    'the repository or the local disk is full; free some space',
  ],
  ['SshFailed', /start the sftp session/, 'cannot log in with SSH; check the address, --ssh-key and --known-hosts'],
  [
    'Denied',
    /\(40[13]\)|access denied|access key|signature/i,
    'the storage rejected the credentials; as an administrator, correct them with "flotilla backups enable"',
  ],
  ['Missing', /config[^\n]{0,200}(?:does not exist|no such file)/, 'there is no repository at this location'],
  ['Unreachable', /dial tcp|no progress|unable to open/, `the repository is not reachable; ${CHECK_ACCESS}`],
  ['Unwritable', /Save\(</, 'the storage refuses writes; check whether it is full or read-only'],
  ['Incomplete', /could not be read/, 'some files could not be read'],
]

const RETRIED_REASONS = ['Locked', 'StaleListing']
const LOCK_WAIT_MS = 25_000
/** restic 0.18 would retry a request for 15 minutes. */
const RETRY_LIMIT_MS = 15_000
const STALL = { ms: 45_000, bytes: 64 * 1024 }
const STOP_GRACE_MS = 3_000
/** In an exclude file, it makes restic remove its lock and exit before it reads any file. */
const INVALID_PATTERN = '[\n'
const MAX_OUTPUT_CHARS = 64 * 1024 * 1024
const MAX_ERROR_LINES = 8
/** Go would let the heap double between collections. Unlike GOMEMLIMIT, a ratio suits a repository of any size. */
const SAVE_MEMORY = { GOGC: '20' }
const KILLED =
  'restic was killed, probably because the machine ran short of memory; check "flotilla top", and limit or move a workload'

/** Resolves with standard output. Removes stale locks, and waits briefly for others. Rejects with `ResticError`. */
export async function restic(repository: Repository, args: readonly string[], options: ResticOptions): Promise<string> {
  const { signal } = options
  if (repository.isReadOnly && !args.includes('--no-lock')) throw new ResticError('ReadOnly', READ_ONLY)
  const deadlineMs = performance.now() + LOCK_WAIT_MS
  const runInScratchDirectory = async (): Promise<string> => {
    const directory = await mkdtemp(join(tmpdir(), 'flotilla-restic-'))
    try {
      return await withCache(options.cacheDir, (cacheDir) =>
        runOnce(repository, args, directory, { ...options, cacheDir }),
      )
    } finally {
      await rm(directory, { recursive: true, force: true })
    }
  }
  return await retry(runInScratchDirectory, {
    isRetryable: (error) =>
      error instanceof ResticError && RETRIED_REASONS.includes(error.reason) && performance.now() <= deadlineMs,
    // The delay comes first, because a lock may become stale during it.
    onRetry: async (_error, attempt) => {
      await delay(Math.min((attempt - 1) * 2_000, 5_000), undefined, { signal })
      if (args[0] !== 'unlock') await restic(repository, ['unlock'], { signal })
    },
  })
}

async function runOnce(repository: Repository, args: readonly string[], directory: string, options: ResticOptions) {
  const { signal, cacheDir, wrapper = [], isBackground, onOpen, feed } = options
  const { env, options: access } = await prepareInvocation(repository, directory)
  const gate = onOpen || feed ? join(directory, 'gate') : undefined
  if (gate) await runOrThrow('mkfifo', [gate])
  const prefix = isBackground ? [...wrapper, ...(await backgroundPrefix(signal))] : wrapper
  signal.throwIfAborted()
  // An orphaned restic would take the end of its input for the end of the data.
  const [program = '', ...rest] = [...prefix, 'setpriv', '--pdeathsig', 'KILL', 'restic', ...access, ...args]
  rest.push(
    ...(cacheDir ? ['--cache-dir', resolve(cacheDir)] : ['--no-cache']),
    ...(gate ? ['--exclude-file', gate] : []),
  )
  const tuning = { RESTIC_PROGRESS_FPS: '1', ...(isBackground && SAVE_MEMORY) }
  const child = spawn(program, rest, { env: { ...env, ...tuning }, cwd: '/', detached: true })
  if (child.pid !== undefined) killFirstIfOutOfMemory(child.pid)
  const stopping = new AbortController()
  let killTimer: NodeJS.Timeout | undefined
  const stop = (reason: unknown): void => {
    if (stopping.signal.aborted) return
    stopping.abort(reason)
    child.kill('SIGINT') // lets restic remove its lock
    if (options.output) child.stdout.unpipe().resume() // its reader may be gone
    killTimer = setTimeout(() => child.pid && tryKill(-child.pid), STOP_GRACE_MS)
  }
  const cancel = () => stop(signal.reason)
  signal.addEventListener('abort', cancel)
  const output = monitor(child, options, (cause) => stop(cause ?? explain(repository, output.errors)))
  child.stdin.on('error', () => {}) // the exit status reports the cause
  // restic reads its exclude file after it has opened the repository. As a FIFO, that file signals and holds it there.
  const drive = async (fifo: string): Promise<void> => {
    const tryOpen = () => open(fifo, constants.O_WRONLY | constants.O_NONBLOCK).catch(() => undefined)
    const handle = await waitFor(tryOpen, { timeoutMs: 600_000, what: 'restic', signal: stopping.signal })
    output.isWaitingForCaller = true
    await onOpen?.(child.pid ?? 0).catch(stop)
    if (stopping.signal.aborted) await handle.write(INVALID_PATTERN).catch(() => child.kill('SIGKILL'))
    await handle.close()
    if (stopping.signal.aborted) return
    await feed?.(child.stdin, stopping.signal)
    child.stdin.end()
    output.isWaitingForCaller = false
  }
  // A broken pipe means that restic has failed, and its own message is the better one.
  const driving = gate && drive(gate).catch((error: unknown) => child.stdin.destroyed || stop(error))
  const closed = new Promise((resolve) => child.once('error', stop).once('close', resolve))
  const code = await abandonAfterAbort(closed, stopping.signal).catch(() => undefined) // the reason is thrown below
  const { aborted, reason } = stopping.signal
  stopping.abort()
  clearTimeout(killTimer)
  signal.removeEventListener('abort', cancel)
  await driving
  if (mayHaveLeftLock(args, child, output.errors))
    scheduleUnlock(repository.url, (limit) => restic(repository, ['unlock'], { signal: limit }))
  if (aborted) throw reason
  if (child.signalCode === 'SIGKILL') throw new ResticError('Killed', KILLED)
  if (code !== 0) throw explain(repository, output.errors)
  return output.text
}

function mayHaveLeftLock(args: readonly string[], child: ChildProcessWithoutNullStreams, errors: string[]): boolean {
  if (args[0] === 'unlock' || args.includes('--no-lock')) return false
  const wasKilled = child.exitCode === null && child.signalCode !== 'SIGINT'
  return wasKilled || errors.some((line) => UNLOCK_FAILED.test(line))
}

/** Collects the output. Calls `giveUp` if it is too long, if one request keeps failing, or if nothing advances. */
function monitor(child: ChildProcessWithoutNullStreams, options: ResticOptions, giveUp: (cause?: unknown) => void) {
  const retryLimitMs = options.stallLimitMs ?? RETRY_LIMIT_MS
  const stallLimitMs = options.stallLimitMs ?? STALL.ms
  const output = { text: '', errors: [] as string[], isWaitingForCaller: false }
  const failingSince = new Map<string, number>()
  const deliver = (line: string): void => {
    try {
      options.onLine?.(line)
    } catch (error) {
      giveUp(error)
    }
  }
  let files = 0
  const collect = (line: string): void => {
    files = Math.max(files, countFiles(line))
    if (options.onLine) deliver(line)
    else if (output.text.length < MAX_OUTPUT_CHARS) output.text += `${line}\n`
    else giveUp()
  }
  if (options.output) child.stdout.pipe(options.output, { end: false })
  else createInterface(child.stdout).on('line', collect)
  createInterface(child.stderr).on('line', (line) => {
    deliver(line)
    output.errors = [...output.errors.slice(1 - MAX_ERROR_LINES), line.slice(0, 1_000)]
    const [request = '', retry] = line.split(' returned error, retrying')
    if (retry === undefined) return
    const sinceMs = failingSince.get(request) ?? performance.now()
    if (STALE_LISTING.test(line) || performance.now() - sinceMs > retryLimitMs) giveUp()
    if (failingSince.size > 100) failingSince.clear()
    failingSince.set(request, sinceMs)
  })
  let last = { bytes: 0, files, atMs: performance.now() }
  const timer = setInterval(() => {
    const [read = Number.NaN, written = 0] = (readTextOrEmpty(`/proc/${child.pid}/io`).match(/\d+/g) ?? []).map(Number)
    options.onProgress?.(written)
    const awaitsInput = output.isWaitingForCaller && !child.stdin.writableNeedDrain
    // For an unchanged file, restic reads and writes nothing.
    const hasAdvanced = files > last.files || !(read + written - last.bytes < STALL.bytes)
    if (awaitsInput || hasAdvanced) last = { bytes: read + written, files, atMs: performance.now() }
    if (performance.now() - last.atMs < stallLimitMs) return
    output.errors.push(`no progress for ${stallLimitMs / 1_000} s`)
    giveUp()
  }, 1_000)
  child.once('close', () => clearInterval(timer))
  return output
}

function explain(repository: Repository, lines: readonly string[]): ResticError {
  const text = redact(lines.join('\n'), repository)
  const { reason, advice } = classifyFailure(text)
  const relevant = text
    .replace(/ returned error, retrying after \S+/g, ':')
    .split('\n')
    .filter((line) => line && !/cleaning up|context canceled|^Is there|^nice: |^\w+:\S+$/.test(line))
  return new ResticError(reason, `${advice} (${[...new Set(relevant)].slice(-4).join('; ').slice(-600)})`)
}

function classifyFailure(text: string): { readonly reason: string; readonly advice: string } {
  // This advice reads the disk, which may be the cause of any other failure.
  if (text.includes('failed to execute restic'))
    return { reason: 'NotInstalled', advice: `restic is not installed; ${installAdvice('restic')}` }
  const [reason = 'Failed', , advice = 'restic failed'] = FAILURES.find(([, pattern]) => pattern.test(text)) ?? []
  return { reason, advice }
}
