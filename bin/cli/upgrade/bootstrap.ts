/** Upgrades the hosts that the controller cannot, one at a time. Only this part of the rollout needs the terminal. */
import { randomUUID } from 'node:crypto'
import { MACHINES, UPDATE_POLICIES } from '../../../lib/client/resources.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import type { CheckSettings } from '../../../lib/domain/update/health-gates.ts'
import { findReboot, REBOOT_WAIT_MS } from '../../../lib/domain/update/rebooting.ts'
import { findDownMember, readCheckSettings } from '../../../lib/domain/upgrade/checks.ts'
import type { Attempt } from '../../../lib/domain/upgrade/facts.ts'
import { attemptLimitMs } from '../../../lib/domain/upgrade/hosts.ts'
import { ATTEMPT_PHASES, type HostProgress } from '../../../lib/domain/upgrade/progress.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { type Host, runsServer, type Target } from './plan.ts'
import { retryFor, toHostName, type UpgradeSession } from './survey.ts'

export type Timing = Pick<CheckSettings, 'soakMs' | 'timeoutMs'>

/** How long the control plane may take to recover from a server's restart. */
export const RECOVERY_MS = 60_000

/** Stops at the first failure, and returns the number of upgraded hosts. */
export async function bootstrap(session: UpgradeSession, targets: readonly Target[], timing: Timing): Promise<number> {
  for (const [index, target] of targets.entries()) {
    const result = await upgradeHost(session, target, timing)
    await session.reporter.host(result, target.package.version)
    if (result.phase !== 'Upgraded') return index
  }
  return targets.length
}

/** Waits for an installation that another command has started. Resolves with false if that is known to have failed. */
export async function waitForBusyHost(
  session: UpgradeSession,
  host: Host,
  version: string,
  timing: Timing,
): Promise<boolean> {
  const { hosts, reporter, signal } = session
  await reporter.line(`${host.name}: waiting for the upgrade that is in progress`)
  const attempt = await retryFor(session, attemptLimitMs({ ...timing, gates: [] }), async () => {
    const { isBusy, lastAttempt } = await hosts.inspect(toHostName(host), version, signal)
    if (isBusy) throw new Error(`${host.name} is still installing; see "journalctl -u flotilla-upgrade" there`)
    return lastAttempt
  })
  // A 0.3.0 client records no attempt, so the last one may be an earlier one.
  if (attempt === undefined || host.facts?.lastAttempt?.state !== 'running') return true
  await reporter.host(toProgress(host, attempt), version)
  return attempt.state === 'upgraded'
}

async function upgradeHost(session: UpgradeSession, target: Target, timing: Timing): Promise<HostProgress> {
  const { hosts, reporter, signal } = session
  const { name, package: file } = target
  const host = toHostName(target)
  let mayHaveStarted = false
  try {
    await reporter.host({ name, phase: 'Preparing' }, file.version)
    const copy = await retryFor(session, RECOVERY_MS, () => hosts.store(host, file, file.content, signal))
    if (copy.state !== 'stored') return { name, phase: 'Unchanged', message: copy.message }
    await waitForReboots(session)
    const settings = await retryFor(session, RECOVERY_MS, () => prepare(session, target, timing))

    const request = { id: randomUUID(), package: file, settings, canRollBack: !target.migratesStore }
    mayHaveStarted = true
    return await retryFor(session, attemptLimitMs(settings), async () => {
      const attempt = (await hosts.readAttempt(host, request.id, signal)) ?? (await hosts.start(host, request, signal))
      if (attempt.state !== 'running') return toProgress(target, attempt)
      await reporter.host({ name, phase: 'Installing' }, file.version)
      throw new Error('it is still installing')
    })
  } catch (error) {
    signal.throwIfAborted()
    return { name, phase: mayHaveStarted ? 'Unknown' : 'Unchanged', message: errorMessage(error) }
  }
}

async function waitForReboots(session: UpgradeSession): Promise<void> {
  const { api, reporter, signal } = session
  await follow(session, {
    subject: 'reboots',
    read: async () => ({
      policies: await listObjects(api, UPDATE_POLICIES, { signal }),
      machines: await listObjects(api, MACHINES, { signal }),
    }),
    check: async ({ policies, machines }) => {
      const reboot = findReboot(policies.items, machines.items)
      if (reboot === undefined) return true
      await reporter.line(`waiting for ${reboot}`)
      return undefined
    },
    timeoutMs: REBOOT_WAIT_MS,
    onTimeout: () => {
      throw new Error(`waiting for reboots: timed out after ${REBOOT_WAIT_MS} ms`)
    },
  })
}

/** Rejects unless the quorum can spare the host. */
async function prepare({ api, signal }: UpgradeSession, target: Target, timing: Timing): Promise<CheckSettings> {
  const isServer = runsServer(target)
  const downMember = isServer ? await findDownMember(api, signal) : undefined
  if (downMember !== undefined) throw new Error(`etcd member ${downMember} is down; see "flotilla etcd status"`)
  return readCheckSettings(api, { ...timing, machine: target.machine, isServer }, signal)
}

function toProgress({ name }: Host, { state, message }: Attempt): HostProgress {
  return { name, phase: ATTEMPT_PHASES[state], message }
}
