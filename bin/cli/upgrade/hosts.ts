/** Runs upgrade-host.sh on the fleet's hosts: through their agents, or directly on a server that has none. */
// biome-ignore lint/style/noRestrictedImports: the script must clean up after SIGTERM, and run() sends SIGKILL
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { Machine } from '../../../crds/index.ts'
import { retry } from '../../../lib/async/retry.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { DATA_DIR } from '../../../lib/os/installation.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { isMachineReady } from '../../../lib/workloads/machine-state.ts'
import type { Session } from '../client/session.ts'
import { type Captured, capture } from '../machines/exec.ts'
import { type Facts, type Host, isServer } from './plan.ts'
import { list } from './workloads.ts'

/** Read once, because this program's own files may be replaced during the upgrade. */
const SCRIPT = await readFile(join(import.meta.dirname, '../manifests/install/upgrade-host.sh'))
/** The script arrives on standard input, because a 0.2.0 agent lets systemd expand variables in arguments. */
const BASH_ARGS = ['-c', `script=$(head -c ${SCRIPT.length}) && eval "$script"`, 'flotilla-upgrade']
const INSPECT_TIMEOUT_MS = 15_000
const RETRY_MS = 1_000

export interface ScriptCall {
  /** An operation of upgrade-host.sh and its arguments. */
  readonly args: readonly string[]
  readonly timeoutMs: number
  readonly input?: readonly Buffer[]
}

/** Resolves with any exit status. */
export function runScript(session: Session, host: Host, call: ScriptCall): Promise<Captured> {
  const args = [...BASH_ARGS, ...call.args]
  const stdin = Readable.from([SCRIPT, ...(call.input ?? [])])
  return withDeadline(session.signal, call.timeoutMs, (signal) => {
    if (host.machine === undefined) return runBashLocally(args, stdin, signal)
    return capture({ ...session, signal }, host.name, ['bash', ...args], stdin)
  })
}

/** An abort sends SIGTERM, so that the script can remove a partial copy of the package. */
async function runBashLocally(args: readonly string[], stdin: Readable, signal: AbortSignal): Promise<Captured> {
  const child = spawn('bash', args, { signal })
  child.stdin.on('error', () => {}) // EPIPE: the script's output says why it exited
  stdin.pipe(child.stdin)
  const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'exit')])
  return { code: child.exitCode ?? 1, stdout, stderr }
}

/** Returns the output of an operation that is safe to repeat. Outlasts restarts of the agent and the server. */
export function query(session: Session, host: Host, { args, timeoutMs }: ScriptCall): Promise<string> {
  const deadlineMs = performance.now() + timeoutMs
  const remainingMs = (): number => Math.ceil(deadlineMs - performance.now())
  const attempt = async (): Promise<string> => {
    const { code, stdout, stderr } = await runScript(session, host, { args, timeoutMs: remainingMs() })
    if (code !== 0) throw new Error(stderr.trim() || `exit status ${code}`)
    return stdout
  }
  return retry(attempt, {
    isRetryable: (error) => !isAccessDenied(error) && remainingMs() >= 2 * RETRY_MS,
    delayMs: RETRY_MS,
    signal: session.signal,
  })
}

/** Rejects if the caller may not run commands on machines. */
export async function inspectHosts(session: Session, version: string): Promise<Host[]> {
  const machines = await list(session, Machine)
  const hosts = await Promise.all(machines.map((machine) => inspectMachine(session, machine, version)))
  if (!(await isRootOnServer(session))) return hosts
  const local = await inspect(session, { name: hostname(), machine: undefined, facts: {} }, version)
  const hasAgent = local.facts.services?.includes('flotilla-agent')
  return isServer(local) && !hasAgent ? [local, ...hosts] : hosts
}

async function inspectMachine(session: Session, machine: Machine, version: string): Promise<Host> {
  const { name } = machine.metadata
  const host = { name, machine, facts: {} }
  if (!isMachineReady(machine)) return { ...host, error: `is not Ready; see "flotilla why machine/${name}"` }
  if (machine.status?.unitDriver !== 'system') return host
  return inspect(session, host, version)
}

async function inspect(session: Session, host: Host, version: string): Promise<Host> {
  const call = { args: ['inspect', version], timeoutMs: scaledTimeout(INSPECT_TIMEOUT_MS) }
  try {
    return { ...host, facts: parseFacts(await query(session, host, call)) }
  } catch (error) {
    if (session.signal.aborted || isAccessDenied(error)) throw error
    return { ...host, error: `cannot be inspected: ${errorMessage(error)}` }
  }
}

function parseFacts(output: string): Facts {
  const matches = [...output.matchAll(/^(\w+)=(.*)$/gm)]
  return Object.fromEntries(matches.map(([, name, value]) => [name, value]))
}

/** Only root can read the CA in the data directory, and only a server of this fleet has the same one. */
async function isRootOnServer({ api }: Session): Promise<boolean> {
  const localCa = await readFile(join(DATA_DIR, 'pki/ca.crt'), 'utf8').catch(() => undefined)
  if (!localCa) return false
  return api.caCertificate?.includes(localCa.trim()) ?? false
}

function isAccessDenied(error: unknown): boolean {
  return isApiError(error, 401, 403)
}
