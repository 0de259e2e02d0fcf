/** Determines each machine's update state. Pure. */
import type { Machine, UPDATE_PHASES } from '../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { wantsReboot } from './reboot-locks.ts'
import { isOlder, isSameRelease, type Release, releaseOf, sourceOf } from './release.ts'

export type Phase = (typeof UPDATE_PHASES)[number]
type Named = Pick<Release, 'version' | 'sha256'>

export type UpdateState =
  /** Runs the target release and is healthy. */
  | 'there'
  /** The target release failed on it and is not retried. */
  | 'failed'
  /** A reboot activates the target release. */
  | 'staged'
  | 'behind'
  /** Like `staged`, but the machine reboots only on request. */
  | 'manual'
  /** Its agent reports no update status, or cannot install this release. */
  | 'unable'

const AT_REST: ReadonlySet<Phase> = new Set(['Idle', 'Confirmed', 'Held'])
/** Phases in which a machine waits for a reboot lock. */
export const AWAITING_LOCK_PHASES: ReadonlySet<Phase> = new Set(['Staged', 'Queued', 'Granted'])

/** Whether a user has requested a reboot that the machine's agent is able to perform. */
export function hasPendingRebootRequest(machine: Readonly<Machine>): boolean {
  const phase = machine.status?.update?.phase
  return wantsReboot(machine) && phase !== undefined && phase !== 'Unable'
}

export function needsReboot(machine: Readonly<Machine>): boolean {
  return hasPendingRebootRequest(machine) || AWAITING_LOCK_PHASES.has(machine.status?.update?.phase ?? 'Idle')
}

/** Whether a rejection or a block covers the release. One with a source ends when the URL or a setting changes. */
export function coversRelease(entry: Named & { readonly source?: string | undefined }, release: Release): boolean {
  if (entry.source === undefined) return isSameRelease(entry, release)
  return entry.version === release.version && entry.source === sourceOf(release)
}

/** A channel never downgrades a machine, such as one that was installed from a newer image. */
export function isAhead(
  { status }: Readonly<Machine>,
  policy: Pick<Readonly<UpdatePolicy>, 'spec' | 'status'>,
): boolean {
  const { engine, version } = status?.update ?? {}
  const release = policy.status?.channel?.release
  if (engine !== 'rauc' || version === undefined || release === undefined) return false
  return releaseOf(policy) === release && isOlder(release.version, version)
}

/** The value of `status.release`. */
export function releaseName(release: Release | undefined): string {
  if (release === undefined) return 'packages'
  return release.sha256 === undefined ? release.version : `${release.version}@${release.sha256}`
}

const STANDS_STILL: ReadonlySet<Phase> = new Set<Phase>(['Blocked', 'Unable'])

/** `release` is undefined for package updates. */
export function getUpdateState({ status }: Readonly<Machine>, release: Release | undefined): UpdateState {
  const update = status?.update
  if (update === undefined) return 'unable'
  const isWaiting = AWAITING_LOCK_PHASES.has(update.phase) && update.staged !== undefined
  if (release === undefined) return isWaiting && update.engine !== 'rauc' ? 'staged' : 'there'
  if (update.rejected?.some((each) => coversRelease(each, release))) return 'failed'
  if (isWaiting && update.staged && isSameRelease(update.staged, release)) return 'staged'
  // A machine that waits with nothing staged has a manually requested reboot.
  const isIdle = AT_REST.has(update.phase) || (AWAITING_LOCK_PHASES.has(update.phase) && update.staged === undefined)
  if (update.version === release.version && isIdle) return 'there'
  return STANDS_STILL.has(update.phase) || update.engine === 'packages' ? 'unable' : 'behind'
}

/** The state during a rollback. `there` means that the machine does not run the release. */
export function getRollbackState({ spec, status }: Readonly<Machine>, release: Release): UpdateState {
  const update = status?.update
  if (update?.version !== release.version) return 'there'
  if (!spec?.desiredUpdate?.rollback) return 'behind'
  if (STANDS_STILL.has(update.phase)) return 'unable'
  return AWAITING_LOCK_PHASES.has(update.phase) ? 'staged' : 'behind'
}
