/** Watches the server that is installed on this host, because a server that is down cannot report why. */
import { access, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { runLoop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { SERVER_DOWN, type ServerOutage } from '../../lib/domain/machines/server-down.ts'
import { run } from '../../lib/os/command.ts'
import {
  EXIT_REMOVED,
  enablementLink,
  LAST_ERROR_FILE,
  SERVER_RUN_DIR,
  SERVING_FILE,
} from '../../lib/os/server-service.ts'
import type { ConditionRegistry } from './conditions.ts'

/** A server that does not serve. */
export interface ServerObservation {
  /** Empty if it has reported none. */
  readonly lastError: string
  /** The service's properties. Empty if systemctl cannot run, as on a failed disk. */
  readonly service: Readonly<Partial<Record<string, string>>>
}

const POLL_MS = 5_000
/** Limits the status updates of a crash loop that alternates between errors. */
const MIN_REPORT_AGE_MS = 60_000
const SHOW_SERVICE = ['show', '--property=ActiveState,Job,Result,ExecMainStatus', 'flotilla-server.service']

/** Only a machine with the system's service manager can have a server to watch. */
export function localServerRunnables(conditions: ConditionRegistry, hasSystemUnits: boolean): Runnable[] {
  const owner = conditions.own([SERVER_DOWN])
  if (!hasSystemUnits) return []
  const track = createOutageTracker()
  const start = (signal: AbortSignal): Promise<void> => {
    const sync = async (): Promise<Result> => {
      const outage = track(await observeServer(signal), performance.now())
      owner.set([outage && { type: SERVER_DOWN, ...outage }])
      return DONE
    }
    return runLoop({ sync, resyncMs: POLL_MS }, signal)
  }
  return [{ name: 'local server', start }]
}

/** Undefined if the host has no server, or it serves. Never rejects. */
async function observeServer(signal: AbortSignal): Promise<ServerObservation | undefined> {
  const isInstalled = (await exists(SERVER_RUN_DIR)) || (await exists(enablementLink('flotilla-server')))
  if (!isInstalled) return undefined
  const pid = await readRunFile(SERVING_FILE)
  if (pid !== '' && (await exists(`/proc/${pid}`))) return undefined
  const shown = await run('systemctl', SHOW_SERVICE, { signal }).catch(() => undefined)
  const service = Object.fromEntries(shown?.stdout.split('\n').map((line) => line.split('=')) ?? [])
  // A unit file from an earlier release has no runtime directory, so its server cannot publish that it serves.
  if (service.ActiveState === 'active' && !(await exists(SERVER_RUN_DIR))) return undefined
  return { lastError: await readRunFile(LAST_ERROR_FILE), service }
}

async function readRunFile(name: string): Promise<string> {
  return (await readFile(join(SERVER_RUN_DIR, name), 'utf8').catch(() => '')).trim()
}

function exists(path: string): Promise<boolean> {
  return access(path).then(
    () => true,
    () => false,
  )
}

type OutageTracker = (observed: ServerObservation | undefined, nowMs: number) => ServerOutage | undefined

/** Reports an outage that two polls have seen, and keeps the report unchanged while the service restarts. */
export function createOutageTracker(): OutageTracker {
  let sightings = 0
  let reported: ServerOutage | undefined
  let reportedMs = 0
  return (observed, nowMs) => {
    const outage = observed && explainOutage(observed)
    const wasStarted = outage === undefined && reported?.reason === 'Stopped'
    if (observed === undefined || wasStarted) {
      sightings = 0
      reported = undefined
    }
    if (outage === undefined) return reported
    sightings += 1
    if (sightings >= 2 && supersedes(outage, reported, nowMs - reportedMs)) {
      reported = outage
      reportedMs = nowMs
    }
    return reported
  }
}

/** Raft indexes, PIDs and memory addresses differ between two occurrences of the same error. */
function supersedes(outage: ServerOutage, reported: ServerOutage | undefined, ageMs: number): boolean {
  if (outage.reason !== reported?.reason) return true
  const withoutNumbers = ({ message }: ServerOutage): string => message.replace(/\d[\da-fx]*/g, '')
  return ageMs >= MIN_REPORT_AGE_MS && withoutNumbers(outage) !== withoutNumbers(reported)
}

/** Undefined while the server is starting, unless its previous run has left an error. */
function explainOutage({ lastError, service }: ServerObservation): ServerOutage | undefined {
  const { ActiveState: state, Job: job, Result: result = 'success', ExecMainStatus: status } = service
  if (status === String(EXIT_REMOVED))
    return { reason: 'Removed', message: lastError || 'it was removed from the etcd cluster' }
  // A stop request that times out leaves the service failed. After any other failure, systemd restarts it.
  if ((state === 'inactive' || state === 'failed') && !job) {
    const detail = lastError ? `; its last error: ${lastError}` : ': run "systemctl start flotilla-server" on that host'
    return { reason: 'Stopped', message: `its service is stopped${detail}` }
  }
  if (lastError) return { reason: 'Failed', message: lastError }
  if (result === 'success') return undefined
  const next = 'run "journalctl -u flotilla-server" on that host'
  return { reason: 'Crashed', message: `its service keeps exiting (${result}, status ${status}): ${next}` }
}
