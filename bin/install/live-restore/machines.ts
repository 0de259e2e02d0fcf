/** `flotilla machine live-restore`. */
import type { Session } from '../../cli/client/session.ts'
import { configureMachines, createRunner } from '../machine-scripts.ts'
import { enableLiveRestore, inspectDocker, type RunScript } from './enable.ts'

const SCRIPT_TIMEOUT_MS = 120_000

/** Without `names`, covers all machines. Rejects at the end if one has Docker, but no live-restore. */
export async function enableOnMachines(session: Session, names: readonly string[]): Promise<void> {
  const failed = await configureMachines(session, names, ({ metadata }) =>
    enableOnMachine(createRunner(session, metadata.name, SCRIPT_TIMEOUT_MS), session.signal),
  )
  if (failed.length > 0) throw new Error(`live-restore was not turned on for ${failed.join(', ')}`)
}

/** Resolves with the result for the user. */
async function enableOnMachine(run: RunScript, signal: AbortSignal): Promise<string> {
  if ((await inspectDocker(run)) === undefined) return 'skipped, because Docker is not installed'
  const obstacle = await enableLiveRestore(run, signal)
  if (obstacle !== undefined) throw new Error(`live-restore is off, because ${obstacle}`)
  return 'live-restore is on'
}
