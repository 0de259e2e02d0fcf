/** The state of a service, as reported by `observe` and persisted for the next agent. */
import { constants } from 'node:os'

export interface ServiceState {
  readonly activeState: 'active' | 'inactive' | 'failed' | 'activating' | 'deactivating'
  readonly subState: string
  readonly result: Result
  readonly exitStatus: number
  readonly mainPID: number
  /** Together with mainPID, identifies the process uniquely; 0 if there is none. */
  readonly mainStartTicks: number
  readonly restarts: number
  readonly activeEnterTimestampUs: number
  /** ID of the latest start, persisted before its first process is spawned. */
  readonly invocation: string
  /** The failure message, or ''. */
  readonly detail: string
}

export const NEVER_STARTED: ServiceState = {
  activeState: 'inactive',
  subState: 'dead',
  result: 'success',
  exitStatus: 0,
  mainPID: 0,
  mainStartTicks: 0,
  restarts: 0,
  activeEnterTimestampUs: 0,
  invocation: '',
  detail: '',
}

export interface RunOutcome {
  readonly result: Result
  readonly exitStatus: number
  readonly detail: string
  /** Set by RestartPreventExitStatus= or RestartForceExitStatus=. */
  readonly forcedRestart?: boolean
}

export const SUCCESS_OUTCOME: RunOutcome = { result: 'success', exitStatus: 0, detail: '' }

export interface Exit {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  /** The process was a child of a previous agent, so its exit status is unavailable. */
  readonly isUnknown?: boolean
}

/** The exit codes and signals of SuccessExitStatus= and related options. */
export interface ExitSet {
  readonly codes: ReadonlySet<number>
  readonly signals: ReadonlySet<string>
}

type Result = 'success' | 'exit-code' | 'signal' | 'timeout' | 'start-limit-hit' | 'resources'

const CLEAN_SIGNALS: ReadonlySet<string> = new Set(['SIGHUP', 'SIGINT', 'SIGTERM', 'SIGPIPE'])

/** Names of sysexits.h that unit files use in place of numbers. */
const NAMED_CODES: Readonly<Record<string, number>> = {
  SUCCESS: 0,
  FAILURE: 1,
  USAGE: 64,
  DATAERR: 65,
  NOINPUT: 66,
  NOUSER: 67,
  NOHOST: 68,
  UNAVAILABLE: 69,
  SOFTWARE: 70,
  OSERR: 71,
  OSFILE: 72,
  CANTCREAT: 73,
  IOERR: 74,
  TEMPFAIL: 75,
  PROTOCOL: 76,
  NOPERM: 77,
  CONFIG: 78,
}

/** Throws when a word is neither an exit status nor a signal. */
export function parseExitSet(words: readonly string[]): ExitSet {
  const codes = new Set<number>()
  const signals = new Set<string>()
  for (const word of words) {
    const code = /^\d{1,3}$/.test(word) ? Number(word) : NAMED_CODES[word]
    const signal = word.startsWith('SIG') ? word : `SIG${word}`
    if (code !== undefined && code <= 255) codes.add(code)
    else if (signal in constants.signals) signals.add(signal)
    else throw new Error(`'${word}' is neither an exit status nor a signal`)
  }
  return { codes, signals }
}

export function contains({ codes, signals }: ExitSet, { code, signal }: Exit): boolean {
  return signal === null ? code !== null && codes.has(code) : signals.has(signal)
}

/** `isDaemon`: the usual termination signals are a clean exit for a daemon, whereas a command must return 0. */
export function classifyExit(exit: Exit, success: ExitSet, isDaemon: boolean): Result {
  if (exit.isUnknown) return 'exit-code'
  if (exit.code === 0 || contains(success, exit)) return 'success'
  if (exit.signal === null) return 'exit-code'
  return isDaemon && CLEAN_SIGNALS.has(exit.signal) ? 'success' : 'signal'
}

/** ExecMainStatus: the code, or the number of the signal. */
export function statusOf({ code, signal }: Exit): number {
  return signal === null ? (code ?? 0) : constants.signals[signal]
}

export function describeExit(exit: Exit): string {
  if (exit.isUnknown) return 'status unknown because a previous agent started it'
  return exit.signal === null ? `status=${exit.code}` : `killed by ${exit.signal}`
}
