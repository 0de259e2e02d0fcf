/** Runs upgrade-host.sh on the fleet's hosts: through their agents, or directly on a server that has none. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { Machine } from '../../../crds/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { DATA_DIR } from '../../../lib/os/installation.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { isReady } from '../../../lib/update/reboot-membership.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Session } from '../client/session.ts'
import { type Captured, capture } from '../machines/exec.ts'
import { type Host, isServer } from './plan.ts'
import { list } from './workloads.ts'

/** Read once, because this program's own files may be replaced during the upgrade. */
const SCRIPT = await readFile(join(import.meta.dirname, '../manifests/install/upgrade-host.sh'))
/** The script arrives on standard input, because a 0.2.0 agent lets systemd expand variables in arguments. */
const BASH = ['-c', `script=$(head -c ${SCRIPT.length}) && eval "$script"`, 'flotilla-upgrade']
const INSPECT_TIMEOUT_MS = 15_000
const RETRY_MS = 1_000

type Call = { readonly args: readonly string[]; readonly timeoutMs: number; readonly input?: readonly Buffer[] }

export function runScript(session: Session, host: Host, { args, timeoutMs, input = [] }: Call): Promise<Captured> {
  return withDeadline(session.signal, timeoutMs, async (signal) => {
    const stdin = Readable.from([SCRIPT, ...input])
    if (host.machine) return capture({ ...session, signal }, host.name, ['bash', ...BASH, ...args], stdin)
    const child = spawn('bash', [...BASH, ...args], { signal })
    stdin.pipe(child.stdin.on('error', () => {})) // EPIPE: the script's output says why it exited
    const [[code], stdout, stderr] = await Promise.all([once(child, 'exit'), text(child.stdout), text(child.stderr)])
    return { code: code ?? 1, stdout, stderr }
  })
}

/** Returns the output of an operation that is safe to repeat. Outlasts restarts of the agent and the server. */
export async function query(session: Session, host: Host, { args, timeoutMs }: Call): Promise<string> {
  for (const endMs = performance.now() + timeoutMs; ; ) {
    try {
      const result = await runScript(session, host, { args, timeoutMs: Math.ceil(endMs - performance.now()) })
      if (result.code === 0) return result.stdout
      throw new Error(result.stderr.trim() || `exit status ${result.code}`)
    } catch (error) {
      if (isApiError(error, 401, 403) || performance.now() + 2 * RETRY_MS > endMs) throw error
      if (!(await sleep(systemClock, RETRY_MS, session.signal))) throw error
    }
  }
}

/** Rejects if the caller may not run commands on machines. */
export async function inspectHosts(session: Session, version: string): Promise<Host[]> {
  const inspect = async (name: string, machine?: Machine): Promise<Host> => {
    const host = { name, machine, facts: {} }
    if (machine && !isReady(machine)) return { ...host, error: `is not Ready; see "flotilla why machine/${name}"` }
    if (machine && machine.status?.unitDriver !== 'system') return host
    try {
      const call = { args: ['inspect', version], timeoutMs: scaledTimeout(INSPECT_TIMEOUT_MS) }
      const lines = (await query(session, host, call)).split('\n')
      return { ...host, facts: Object.fromEntries(lines.map((line) => line.split(/=(.*)/))) }
    } catch (error) {
      if (session.signal.aborted || isApiError(error, 401, 403)) throw error
      return { ...host, error: `cannot be inspected: ${errorMessage(error)}` }
    }
  }
  const hosts = await Promise.all((await list(session, Machine)).map((each) => inspect(each.metadata.name, each)))
  // Only root can read it, and only a server of this fleet has the same one.
  const localCa = await readFile(join(DATA_DIR, 'pki/ca.crt'), 'utf8').catch(() => undefined)
  if (!localCa || !session.api.caCertificate?.includes(localCa.trim())) return hosts
  const local = await inspect(hostname())
  return isServer(local) && !local.facts.services?.includes('flotilla-agent') ? [local, ...hosts] : hosts
}
