/**
 * `flotilla lock` and `flotilla elect`: run a command only while holding a key.
 *
 * Mutual exclusion is time-based. It holds however slow or unreachable the servers are, provided that this process is
 * scheduled. To guard against a frozen machine, check FLOTILLA_LOCK_INDEX at the resource.
 */
import { randomBytes } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import { hostname } from 'node:os'
import { parseDurationMs } from '../../../../crds/kind/duration.ts'
import { hideInProcessList } from '../../../../lib/os/process-list.ts'
import { systemClock } from '../../../../lib/time/clock.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'
import { parseEndpoints, passwordsIn, withRootSocket } from '../endpoints.ts'
import { createKeysClient, type KeyNode, type KeysClient, UnavailableError } from '../keys-client.ts'
import { acquire, attempt, type Candidate, releaseKey } from './campaign.ts'
import { CannotRunError, type GuardedCommand, listenForSignals, runGuarded, type Signals } from './guarded-command.ts'
import { type HeldKey, startRenewer } from './renewer.ts'

export interface Hold extends TermOptions {
  /** Absolute: `/locks/backup`. */
  readonly key: string
  readonly value: string
  /** See Candidate. */
  readonly isValueUnique: boolean
  readonly ttlSeconds: number
  /** How long to wait for the key. Absent means no limit; 0 means one attempt. */
  readonly waitMs?: number
  /** After a loss: wait for the key and run the command again. */
  readonly reacquires: boolean
}

/** Exit codes for lock failures. Otherwise the command's exit code is passed on. */
export const EXIT = { lost: 74, notObtained: 75 } as const

const WITHDRAW_TIMEOUT_MS = 2_000
const MAX_SHOWN = 80

/** Returns the exit code. Rejects on a permanent error, such as permission denied. */
export async function hold(options: Hold): Promise<number> {
  const signals = listenForSignals()
  try {
    for (;;) {
      const taken = await take(options, signals)
      if (typeof taken === 'number') return taken
      const { code, lost } = await runTerm(options, taken, signals)
      if (lost === undefined) return code
      if (!options.reacquires) return EXIT.lost
    }
  } catch (error) {
    if (!(error instanceof CannotRunError)) throw error
    options.print(error.message)
    return error.exitCode
  } finally {
    signals.close()
  }
}

class NotObtainedError extends Error {}

/** The key, or the code to exit with. */
async function take(options: Hold, signals: Signals): Promise<HeldKey | number> {
  const { key, waitMs, print } = options
  const stop = new AbortController()
  setMaxListeners(0, stop.signal)
  const obstacle = { text: 'no response' }
  const candidate = candidateOf(options, obstacle)
  const timer = waitMs ? setTimeout(() => stop.abort(new NotObtainedError()), waitMs) : undefined
  signals.onTerminate(() => stop.abort(new Error('interrupted')))
  try {
    return await (waitMs === 0 ? tryOnce(candidate, stop.signal) : acquire(candidate, stop.signal))
  } catch (error) {
    await withdraw(options)
    const code = signals.signalExitCode()
    if (code !== undefined) return code
    if (!(error instanceof NotObtainedError)) throw error
    print(`${key} was not obtained${waitMs ? ` within ${waitMs / 1000} s` : ''}: ${obstacle.text}`)
    return EXIT.notObtained
  } finally {
    clearTimeout(timer)
    signals.onTerminate(undefined)
  }
}

/** Logs each change of the reason for waiting, and records the last one in `obstacle`. */
function candidateOf(options: Hold, obstacle: { text: string }): Candidate {
  const meet = (text: string): void => {
    if (options.waitMs !== 0 && obstacle.text !== text) options.print(`waiting for ${options.key}: ${text}`)
    obstacle.text = text
  }
  return {
    ...options,
    onHeldByOther: (node) => meet(`held by ${describeHolder(node)}`),
    onUnavailable: ({ message }) => meet(message),
  }
}

function describeHolder({ value = '', expiration }: KeyNode): string {
  const shown = value.length > MAX_SHOWN ? `${value.slice(0, MAX_SHOWN)}…` : value
  return `"${shown}"${expiration === undefined ? ' without a TTL' : ''}`
}

async function tryOnce(candidate: Candidate, signal: AbortSignal): Promise<HeldKey> {
  try {
    const found = await attempt(candidate, systemClock, signal)
    if ('sentMs' in found) return found
    candidate.onHeldByOther(found.node)
  } catch (error) {
    if (!(error instanceof UnavailableError)) throw error
    candidate.onUnavailable(error)
  }
  throw new NotObtainedError()
}

/** An abandoned request may have created the key; delete it so that it does not block others for its TTL. */
async function withdraw({ keys, key, value, isValueUnique }: Hold): Promise<void> {
  if (!isValueUnique) return
  const isOwnNode = (node: KeyNode): boolean => node.value === value
  await releaseKey(keys, { key, isOwnNode, timeoutMs: WITHDRAW_TIMEOUT_MS }).catch(() => {
    // The TTL removes the key if the server is unreachable.
  })
}

interface TermOptions {
  readonly keys: KeysClient
  readonly command: readonly string[]
  /** Prints a message for the user. */
  readonly print: (line: string) => void
}

interface Term {
  /** The command's exit code. */
  readonly code: number
  /** Why the key was lost, if that stopped the command. */
  readonly lost: string | undefined
}

const RELEASE_TIMEOUT_MS = 3_000
/** After a loss, the key is usually gone or the server unreachable. */
const RELEASE_AFTER_LOSS_MS = 500

/**
 * One term: the key is renewed while the command runs, and the command stops before the key expires. Resolves once the
 * command has exited and the key is released. Rejects if the command cannot start.
 */
async function runTerm({ keys, command, print }: TermOptions, held: HeldKey, signals: Signals): Promise<Term> {
  let running: GuardedCommand | undefined
  const renewer = startRenewer({
    keys,
    held,
    onTerminate: (reason) => {
      print(`${held.key} ${reason}: terminating the command`)
      running?.signal('SIGTERM')
    },
    onKill: (reason) => {
      print(`${held.key} ${reason}: killing the command`)
      running?.signal('SIGKILL')
    },
  })
  try {
    // This process may have been frozen since the key was taken.
    if (renewer.lost() !== undefined) return { code: 0, lost: renewer.lost() }
    running = await runGuarded(command, environmentOf(held))
    // The key was lost while the command was starting.
    if (renewer.lost() !== undefined) running.signal('SIGKILL')
    signals.onSignal(running.signal)
    const code = await running.exited
    const lost = renewer.lost()
    // Child processes may outlive the command, but not the loss of the key.
    if (lost !== undefined) running.signal('SIGKILL')
    return { code, lost }
  } finally {
    signals.onSignal(undefined)
    running?.release()
    await renewer.stop()
    await releaseAfterTerm(keys, held, renewer.lost() === undefined ? print : undefined)
  }
}

function environmentOf({ key, createdIndex }: HeldKey): NodeJS.ProcessEnv {
  return { ...process.env, FLOTILLA_LOCK_KEY: key, FLOTILLA_LOCK_INDEX: String(createdIndex) }
}

/** `print` is absent after a loss, when a failure is expected. */
async function releaseAfterTerm(
  keys: KeysClient,
  { key, createdIndex }: HeldKey,
  print?: TermOptions['print'],
): Promise<void> {
  const isOwnNode = (node: KeyNode): boolean => node.createdIndex === createdIndex
  try {
    await releaseKey(keys, { key, isOwnNode, timeoutMs: print ? RELEASE_TIMEOUT_MS : RELEASE_AFTER_LOSS_MS })
  } catch (error) {
    const why = errorMessage(error)
    print?.(`${key} could not be released: ${why}; it expires with its TTL`)
  }
}

export interface LockFlags {
  readonly ttl: string
  readonly wait?: string
  /** An alias for `wait`. */
  readonly timeout?: string
  readonly endpoints: string
}

/** With a shorter TTL, a slow disk on the server would look like a loss. */
const MIN_TTL_SECONDS = 2
const MAX_TTL_SECONDS = 24 * 3_600
/** The maximum delay of `setTimeout`. */
const MAX_WAIT_MS = 2 ** 31 - 1

export interface LockRequest {
  readonly key: string
  readonly command: readonly string[]
  /** The key's value. Defaults to a unique string. */
  readonly value?: string
  readonly reacquires: boolean
}

/** Sets the exit code. Throws on invalid flags. */
export async function runLock({ value, ...request }: LockRequest, flags: LockFlags): Promise<void> {
  const wait = flags.wait ?? flags.timeout
  const waitMs = wait === undefined ? undefined : Math.min(MAX_WAIT_MS, parseDurationMs(wait))
  const options = {
    ...request,
    key: absoluteKey(request.key),
    value: value ?? `${hostname()}:${process.pid}:${randomBytes(6).toString('hex')}`,
    isValueUnique: value === undefined,
    ttlSeconds: ttlSecondsOf(flags.ttl),
    ...(waitMs !== undefined && { waitMs }),
    print: (line: string) => void process.stderr.write(`flotilla: ${line}\n`),
  } satisfies Omit<Hold, 'keys'>
  if (value === '') throw new Error('--value must not be empty: it identifies the leader')
  hideInProcessList(passwordsIn(flags.endpoints))
  const keys = createKeysClient(parseEndpoints(flags.endpoints).map(withRootSocket))
  try {
    process.exitCode = await hold({ ...options, keys })
  } finally {
    await keys.close()
  }
}

function absoluteKey(text: string): string {
  const segments = text.split('/').filter((segment) => segment !== '')
  if (segments.length === 0) throw new Error(`"${text}" is not a valid key, such as locks/backup`)
  if (segments.some((segment) => segment === '.' || segment === '..'))
    throw new Error(`"${text}" is not a valid key: "." and ".." are not allowed`)
  return `/${segments.join('/')}`
}

/** etcd TTLs are whole seconds. */
function ttlSecondsOf(text: string): number {
  const seconds = Math.ceil(parseDurationMs(text) / 1_000)
  if (seconds >= MIN_TTL_SECONDS && seconds <= MAX_TTL_SECONDS) return seconds
  throw new Error(`--ttl ${text}: must be between ${MIN_TTL_SECONDS}s and 24h`)
}
