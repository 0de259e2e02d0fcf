/** Turns on live-restore with shell scripts, so that it works over SSH, locally, and through agents of any release. */
import { hash } from 'node:crypto'
import { waitFor } from '../../../lib/async/wait-for.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { loadScript, parseFields } from '../remote/scripts.ts'
import { type DockerState, planLiveRestore } from './plan.ts'

/** Runs a script as root, with `input` as its standard input. Resolves with stdout, and rejects if it fails. */
export type RunScript = (script: string, input?: string) => Promise<string>

const RELOAD_TIMEOUT_MS = 20_000
const POLL_MS = 500

/** Resolves with undefined if Docker is not installed. */
export async function inspectDocker(run: RunScript): Promise<DockerState | undefined> {
  const fields = parseFields(await run(loadScript('inspect-docker')))
  if (fields.file === undefined) return undefined
  return {
    isResponding: fields.version !== undefined,
    hasLiveRestore: fields.liveRestore === 'true',
    isInSwarm: fields.swarm !== undefined && fields.swarm !== 'inactive',
    commandLine: fields.commandLine,
    file: fields.file,
    content: Buffer.from(fields.content ?? '', 'base64').toString(),
  }
}

/**
 * Restarts nothing. Resolves with undefined once the daemon reports the setting, or with the reason that the host
 * cannot have it. If the daemon rejects the file, restores its content and rejects.
 */
export async function enableLiveRestore(run: RunScript, signal: AbortSignal): Promise<string | undefined> {
  const plan = planLiveRestore(await inspectDocker(run))
  if (plan.do === 'nothing') return undefined
  if (plan.do === 'skip') return plan.reason

  const configure = (content: string): Promise<string> =>
    run(loadScript('configure-docker', [plan.file, hash('sha256', content)]), content)
  const isEnabled = async (): Promise<true | undefined> => (await inspectDocker(run))?.hasLiveRestore || undefined
  try {
    await configure(plan.content)
    await waitFor(isEnabled, { what: 'the reload', timeoutMs: RELOAD_TIMEOUT_MS, everyMs: POLL_MS, signal })
    return undefined
  } catch (cause) {
    signal.throwIfAborted()
    await configure(plan.previous || '{}\n').catch(() => undefined) // the first failure is the one to report
    const next = `check ${plan.file} and "journalctl -u docker" on the host`
    throw new Error(`cannot turn on Docker's live-restore: ${errorMessage(cause)}; ${next}`, { cause })
  }
}
