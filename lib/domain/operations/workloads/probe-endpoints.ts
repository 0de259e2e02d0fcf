/**
 * Probes Service endpoints from the machines through exec, so it needs that permission and is audited. Connections are
 * closed immediately, without sending data.
 */
import { isApiError } from '../../../client/api-error.ts'
import { captureOutput, runOnMachine } from '../../../client/exec.ts'
import { withDeadline } from '../../../time/deadline.ts'
import type { ProbeResult, ReadyEndpoint } from '../../diagnosis/report.ts'
import type { ApiSession } from '../client/session.ts'

const MAX_ENDPOINTS = 16
/** Per machine. */
const TIMEOUT_MS = 5_000

/** Prints the exit code and error text for each `ADDRESS PORT`. */
const SCRIPT = `
while [ $# -gt 0 ]; do
  (said=$(LC_ALL=C timeout 2 bash -c 'exec 3<>"/dev/tcp/$0/$1"' "$1" "$2" 2>&1); echo "$1 $2 $?" $said) &
  shift 2
done
wait`
const LINE = /^(\S+) (\d+) (\d+)(.*)/
const TIMED_OUT = 124

/** Undefined if the caller may not exec on machines. Unreachable machines contribute no attempts. */
export async function probeEndpoints(
  session: ApiSession,
  machines: readonly string[],
  endpoints: readonly ReadyEndpoint[],
): Promise<ProbeResult[] | undefined> {
  const answers = await Promise.all(machines.map((name) => probeFromMachine(session, name, endpoints)))
  if (!answers.includes(undefined)) return answers.flatMap((answer) => answer ?? [])
  session.out.warn(
    'connections to the endpoints were not tested, which requires the permission to create machines/exec',
  )
  return undefined
}

async function probeFromMachine(
  session: ApiSession,
  machine: string,
  endpoints: readonly ReadyEndpoint[],
): Promise<ProbeResult[] | undefined> {
  // A unit that listens only on loopback is reachable from other machines, but not from its own.
  const tried = endpoints.filter((each) => !each.target.startsWith('unit/') || each.machine !== machine)
  if (tried.length === 0) return []
  const targets = tried.slice(0, MAX_ENDPOINTS).flatMap(({ address, port }) => [address, String(port)])
  const command = ['bash', '--norc', '-c', SCRIPT, 'reach', ...targets]
  try {
    const { stdout } = await withDeadline(session.signal, TIMEOUT_MS, (signal) =>
      captureOutput((output) => runOnMachine(session.api, { machine, command, ...output }, signal)),
    )
    return stdout.split('\n').flatMap((line) => parseProbeResult(machine, line))
  } catch (error) {
    session.signal.throwIfAborted()
    return isApiError(error, 403) ? undefined : []
  }
}

function parseProbeResult(machine: string, line: string): ProbeResult[] {
  const [, address, port, code, words = ''] = LINE.exec(line) ?? []
  if (address === undefined) return []
  const of = { machine, address, port: Number(port) }
  if (Number(code) === 0) return [{ ...of, answer: 'open' }]
  if (/refused/i.test(words)) return [{ ...of, answer: 'refused' }]
  return Number(code) === TIMED_OUT || /no route|unreachable/i.test(words) ? [{ ...of, answer: 'silent' }] : []
}
