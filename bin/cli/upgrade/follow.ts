/** Follows the status of the Upgrade, through restarts of the servers. */

import {
  currentStatus,
  type HostStatus,
  isCanceled,
  type Upgrade,
  type UpgradeStatus,
} from '../../../crds/upgrade/upgrade.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { UPGRADES } from '../../../lib/client/resources.ts'
import { follow, MAX_OUTAGE_MS } from '../../../lib/domain/operations/client/follow.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { isTransientError } from '../../../lib/domain/operations/client/watch.ts'
import { REBOOT_WAIT_MS } from '../../../lib/domain/update/rebooting.ts'
import { UPGRADE_OPERATION } from '../../../lib/domain/upgrade/progress.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { printable } from '../../../lib/util/printable.ts'
import { SERVER_REMEDY } from './plan.ts'
import type { UpgradeSession } from './survey.ts'

export const INCOMPLETE = 'the upgrade is incomplete; fix the errors above and run this again to continue'

/** How long the controllers may take to accept a request, or to report that a host is overdue. */
const CONTROLLER_WAIT_MS = 120_000

/**
 * Prints the progress until the upgrade ends or is stuck. `targets` are the hosts that are known to need the package
 * before the controller has inspected them.
 */
export async function followUpgrade(
  session: UpgradeSession,
  requested: Upgrade,
  targets: readonly string[] = [],
): Promise<UpgradeStatus> {
  let previous = requested
  let changedAtMs = 0
  let missingSinceMs: number | undefined
  // A server that predates the kind responds for a while if it is upgraded later, and for good after a rollback.
  const tolerateOlderServer = (error: unknown): Upgrade => {
    if (!isApiError(error, 404)) throw error
    missingSinceMs ??= performance.now()
    if (performance.now() - missingSinceMs > MAX_OUTAGE_MS) throw error
    return previous
  }
  try {
    return await follow(session, {
      subject: 'the upgrade',
      initial: requested,
      read: () => readLatest(session, previous).catch(tolerateOlderServer),
      check: async (upgrade, { elapsedMs }) => {
        if (upgrade.metadata.resourceVersion !== previous.metadata.resourceVersion) changedAtMs = elapsedMs
        if (upgrade !== previous) missingSinceMs = undefined
        previous = upgrade
        await printProgress(session, upgrade, targets)
        const status = currentStatus(upgrade)
        if (status && status.phase !== 'RollingOut') return status
        if (missingSinceMs === undefined) requireController(upgrade, elapsedMs - changedAtMs)
        return undefined
      },
      continuation: UPGRADE_OPERATION,
    })
  } catch (error) {
    const hasLostContact = !session.signal.aborted && (isTransientError(error) || isApiError(error))
    for (const { name } of hasLostContact ? listInstalling(previous) : [])
      await session.reporter.host({ name, phase: 'Unknown', message: errorMessage(error) }, previous.spec.version)
    throw error
  }
}

/** Prints the summary, and throws unless the upgrade is complete. */
export async function reportResult(
  { out, reporter }: UpgradeSession,
  { phase, message, hosts }: UpgradeStatus,
  version: string,
  bootstrapped = 0,
): Promise<void> {
  const waiting = hosts.filter((host) => host.phase === 'Waiting')
  for (const host of waiting) await reporter.host(host, version)
  const upgraded = bootstrapped + hosts.filter((host) => host.phase === 'Upgraded').length
  const total = bootstrapped + hosts.filter(isTarget).length
  await out.line(`upgraded ${upgraded} of ${total} hosts to ${version}`)
  if (phase === 'Complete') return
  if (phase === 'Canceled') throw new Error('the upgrade was canceled; run "flotilla upgrade PACKAGE.deb" to continue')
  if (phase === 'Halted') throw new Error(INCOMPLETE)

  if (hosts.some((host) => host.phase === 'Staged' || host.phase === 'Preparing')) reporter.error(message)
  for (const { name } of waiting) out.note(`${printable(name)} will be upgraded automatically when it is available`)
  const needsRetry = hosts.some((host) => host.phase === 'Refused' || host.phase === 'Unchanged')
  if (needsRetry) throw new Error(INCOMPLETE)
  throw new Error('the upgrade is incomplete; it continues by itself when the errors above are fixed')
}

async function printProgress(
  { reporter }: UpgradeSession,
  upgrade: Upgrade,
  targets: readonly string[],
): Promise<void> {
  const status = isCanceled(upgrade) ? upgrade.status : currentStatus(upgrade)
  if (status === undefined) return
  const inOrder = status.hosts.toSorted((one, other) => one.phaseTime.localeCompare(other.phaseTime))
  for (const host of inOrder) {
    const isBeingInspected = host.phase === 'Preparing' && !host.message && !targets.includes(host.name)
    // A waiting host is an error only if it still waits at the end.
    if (host.phase !== 'Waiting' && !isBeingInspected) await reporter.host(host, upgrade.spec.version)
  }
  if (status.phase === 'RollingOut' && status.waitingFor) await reporter.line(`waiting for ${status.waitingFor}`)
}

async function readLatest({ api, signal }: UpgradeSession, previous: Upgrade): Promise<Upgrade> {
  // A list distinguishes a deleted object from a server that predates the kind.
  const [latest] = (await listObjects(api, UPGRADES, { signal })).items
  if (latest === undefined) throw new Error(`upgrade/${previous.metadata.name} was deleted`)
  if (!hasSamePackages(latest, previous.spec.packages))
    throw new Error(`another package of ${latest.spec.version} has replaced this one; to follow it: flotilla upgrade`)
  return latest
}

export function hasSamePackages({ spec }: Upgrade, packages: readonly { readonly sha256: string }[]): boolean {
  const digests = new Set(packages.map(({ sha256 }) => sha256))
  return digests.size === spec.packages.length && spec.packages.every(({ sha256 }) => digests.has(sha256))
}

/** Throws if a running controller would have changed the status by now. */
function requireController(upgrade: Upgrade, unchangedMs: number): void {
  const installing = listInstalling(upgrade)
  const isWaiting = installing.length === 0 && currentStatus(upgrade) !== undefined
  const longestWaitMs = isWaiting ? REBOOT_WAIT_MS : 0
  const limitsMs = installing.map(({ phaseTime, deadline = phaseTime }) => Date.parse(deadline) - Date.parse(phaseTime))
  if (unchangedMs < Math.max(longestWaitMs, ...limitsMs) + scaledTimeout(CONTROLLER_WAIT_MS)) return
  throw new Error(
    `no controller is running the upgrade; see "flotilla status". All servers need this release: ${SERVER_REMEDY}`,
  )
}

function listInstalling({ status }: Upgrade): HostStatus[] {
  return status?.hosts.filter(({ phase }) => phase === 'Installing') ?? []
}

function isTarget({ phase, previousVersion }: HostStatus): boolean {
  return previousVersion !== undefined && phase !== 'UpToDate'
}
