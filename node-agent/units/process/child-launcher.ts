/**
 * Runs commands as child processes in their own sessions. Output goes directly to the unit's log file, because a pipe
 * would fill up or break when the agent dies.
 */
// biome-ignore lint/style/noRestrictedImports: supervises a unit's processes
import { spawn } from 'node:child_process'
import { accessSync, closeSync, constants, readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { LaunchError, type Launcher, type LaunchRequest, type RunningProcess } from './launcher.ts'
import type { Exit } from './service-state.ts'

const POLL_MS = 200
const SEARCH_PATH = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin']
const CHDIR = 200
const EXEC = 203
const LIMITS = 205

interface ChildLauncherOptions {
  /** Opens the unit's log for appending. The launcher closes the descriptor. */
  readonly openOutput: (unit: string) => number
  /** Stops watching the processes, so that the agent can exit before they do. */
  readonly signal: AbortSignal
}

export function childLauncher({ openOutput, signal }: ChildLauncherOptions): Launcher {
  const table = processTable()
  return {
    async launch(request) {
      const output = openOutput(request.unit)
      try {
        return await spawnChild(request, output, signal)
      } finally {
        closeSync(output)
      }
    },
    adopt({ pid, startTicks }, invocation) {
      const known = pid > 0 ? readProcess(pid) : undefined
      const found = known?.startTicks === startTicks ? known : findByInvocation(invocation)
      return (
        found && { pid: found.pid, startTicks: found.startTicks, exited: watch(found.pid, found.startTicks, signal) }
      )
    },
    membersOf: table.membersOf,
    signal(pid, name) {
      try {
        process.kill(pid, name)
      } catch {
        // ESRCH: the process has already exited.
      }
    },
  }
}

function spawnChild(request: LaunchRequest, output: number, signal: AbortSignal): Promise<RunningProcess> {
  const { uid, gid, workingDirectory: cwd, limits, discardsOutput } = request
  const path = executable(request.path)
  checkWorkingDirectory(cwd)
  const [program, args] =
    limits.length > 0 ? [prlimit(), [...limits, '--', path, ...request.args]] : [path, [...request.args]]
  return new Promise((resolve, reject) => {
    // The umask is process-wide, but spawn forks synchronously, so no other code runs with this value.
    const before = process.umask(request.umask)
    try {
      const child = spawn(program, args, {
        cwd,
        env: Object.fromEntries(request.environment),
        argv0: limits.length > 0 ? program : request.argv0,
        detached: true,
        stdio: ['ignore', discardsOutput.stdout ? 'ignore' : output, discardsOutput.stderr ? 'ignore' : output],
        ...(uid === undefined ? {} : { uid }),
        ...(gid === undefined ? {} : { gid }),
      })
      const leave = () => child.unref()
      signal.addEventListener('abort', leave, { once: true })
      const exited = new Promise<Exit>((ended) =>
        child.once('exit', (code, name) => {
          signal.removeEventListener('abort', leave)
          ended({ code, signal: name })
        }),
      )
      child.once('error', (error) => reject(new LaunchError(EXEC, describe(request.path, error))))
      child.once('spawn', () => {
        const pid = child.pid ?? 0
        resolve({ pid, startTicks: readProcess(pid)?.startTicks ?? 0, exited })
      })
    } finally {
      process.umask(before)
    }
  })
}

function executable(path: string): string {
  const candidates = path.startsWith('/') ? [path] : SEARCH_PATH.map((directory) => join(directory, path))
  let failure: unknown
  for (const candidate of candidates) {
    try {
      accessSync(candidate, constants.X_OK)
      if (statSync(candidate).isFile()) return candidate
      failure = new Error('is not a file')
    } catch (error) {
      failure ??= error
    }
  }
  throw new LaunchError(EXEC, describe(path, failure))
}

function checkWorkingDirectory(path: string): void {
  try {
    if (!statSync(path).isDirectory()) throw new Error('Not a directory')
  } catch (error) {
    throw new LaunchError(CHDIR, `Changing to the requested working directory failed: ${path}: ${reason(error)}`)
  }
}

function prlimit(): string {
  try {
    return executable('prlimit')
  } catch {
    throw new LaunchError(LIMITS, 'Limit*= needs prlimit(1), which is not installed')
  }
}

function describe(path: string, error: unknown): string {
  return `Failed to locate executable ${path}: ${reason(error)}`
}

/** The strerror text, as systemd prints it. */
function reason(error: unknown): string {
  const known: Readonly<Record<string, string>> = {
    ENOENT: 'No such file or directory',
    EACCES: 'Permission denied',
    ENOTDIR: 'Not a directory',
  }
  const { code, message } = error as NodeJS.ErrnoException
  return known[code ?? ''] ?? message
}

/** Polls, because there is no SIGCHLD for a process that is not our child. */
function watch(pid: number, startTicks: number, signal: AbortSignal): Promise<Exit> {
  return new Promise((resolve) => {
    const poll = () => {
      if (!signal.aborted && readProcess(pid)?.startTicks === startTicks) return
      clearInterval(timer)
      signal.removeEventListener('abort', stop)
      if (!signal.aborted) resolve({ code: null, signal: null, isUnknown: true })
    }
    const stop = () => clearInterval(timer)
    const timer = setInterval(poll, POLL_MS)
    signal.addEventListener('abort', stop)
  })
}

const SCAN_BATCH_MS = 2

interface ProcessStat {
  readonly pid: number
  readonly state: string
  readonly session: number
  /** Clock ticks since boot. Together with the PID, identifies a process uniquely. */
  readonly startTicks: number
}

/** Undefined if the process does not exist or is a zombie. */
export function readProcess(pid: number): ProcessStat | undefined {
  try {
    const text = readFileSync(`/proc/${pid}/stat`, 'latin1')
    // The command name may itself contain spaces and parentheses.
    const fields = text.slice(text.lastIndexOf(')') + 2).split(' ')
    const state = fields[0] ?? ''
    return state === 'Z' || state === 'X'
      ? undefined
      : { pid, state, session: Number(fields[3]), startTicks: Number(fields[19]) }
  } catch {
    // The process has exited.
    return undefined
  }
}

interface ScannedProcess extends ProcessStat {
  readonly invocation: string
}

interface ProcessTable {
  /**
   * The live processes in the leader's session or with this invocation ID. The scan starts after the call, so an empty
   * result is reliable.
   */
  membersOf(invocation: string, leaderPid: number): Promise<readonly number[]>
}

/**
 * Finds the processes of a service in /proc, since there is no cgroup to query. Concurrent callers share one scan,
 * because many services may stop at once.
 */
function processTable(): ProcessTable {
  let next: Promise<readonly ScannedProcess[]> | undefined
  const poll = async (): Promise<readonly ScannedProcess[]> => {
    await delay(SCAN_BATCH_MS)
    next = undefined
    return scan()
  }
  return {
    async membersOf(invocation, leaderPid) {
      next ??= poll()
      const belongs = (found: ScannedProcess) =>
        found.invocation === invocation || (leaderPid > 0 && found.session === leaderPid)
      return (await next).filter(belongs).map(({ pid }) => pid)
    },
  }
}

/** Finds a process with this invocation ID, preferring the session leader. */
function findByInvocation(invocation: string): ProcessStat | undefined {
  const carriers = scan().filter((found) => found.invocation === invocation)
  return carriers.find(({ pid, session }) => pid === session) ?? carriers[0]
}

function scan(): ScannedProcess[] {
  const found: ScannedProcess[] = []
  for (const entry of readdirSync('/proc')) {
    const stat = /^\d+$/.test(entry) ? readProcess(Number(entry)) : undefined
    if (stat) found.push({ ...stat, invocation: invocationOf(stat.pid) })
  }
  return found
}

function invocationOf(pid: number): string {
  try {
    return /(?:^|\0)INVOCATION_ID=([0-9a-f]{32})/.exec(readFileSync(`/proc/${pid}/environ`, 'latin1'))?.[1] ?? ''
  } catch {
    // The process belongs to another user or has exited.
    return ''
  }
}
