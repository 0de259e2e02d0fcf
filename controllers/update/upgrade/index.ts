/**
 * Reconciles the Upgrade. One loop plans the rollout and suspends reboots; workers run the slow calls to the hosts. It
 * owns the Upgrade's status and `status.upgradeLockID` of UpdatePolicies, and all its writes are conditional.
 */

import { hostname } from 'node:os'
import { isDeepStrictEqual } from 'node:util'
import { UPGRADE_FINALIZER } from '../../../crds/keys/machines.ts'
import { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { isFinished, UPGRADE_NAME, Upgrade, type UpgradeStatus } from '../../../crds/upgrade/upgrade.ts'
import { retryOnConflict, withResourceVersion } from '../../../lib/client/conflicts.ts'
import { distinctChanges, type Informer } from '../../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { UPGRADE_BACKUP_TIMEOUT_MS } from '../../../lib/domain/server-api/backup.ts'
import { findDownMember, readCheckSettings } from '../../../lib/domain/upgrade/checks.ts'
import { explainUnavailable } from '../../../lib/domain/upgrade/eligibility.ts'
import { createHosts } from '../../../lib/domain/upgrade/hosts.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import type { UpdateOptions } from '../options.ts'
import { createBackupPlanner } from './backup.ts'
import { applyHostChange, type HostCalls, type HostChange, type HostTask, hasWork, runHostStep } from './host-step.ts'
import { CONCURRENT_HOSTS } from './order.ts'

export interface UpgraderOptions extends UpdateOptions {
  readonly upgrades: Pick<Informer<Upgrade>, 'get' | 'subscribe'>
  readonly policies: Pick<Informer<UpdatePolicy>, 'list' | 'subscribe'>
  readonly listServers: () => ReadonlySet<string>
}

const POLL_MS = 2_000
/** While the upgrade is stuck, which may last for weeks. */
const SLOW_POLL_MS = 60_000
/** Longer than the timeouts of the calls in a step. */
const HOST_STEP_TIMEOUT_MS = 2 * 3_600_000
const PLAN_TIMEOUT_MS = UPGRADE_BACKUP_TIMEOUT_MS + 60_000
const WRITE_ATTEMPTS = 10
const RETRY = { firstMs: 50, maxMs: 5_000 }

export function createUpgrader(options: UpgraderOptions): Runnable {
  const { client, upgrades, policies, machines, log, clock = systemClock } = options
  const calls = options.hostCalls ?? connectToHosts(client)
  const shared = { log, clock, backoff: RETRY }
  const planner = createController({
    ...shared,
    name: 'upgrade',
    reconcile: createPlanner(options, calls),
    timeoutMs: PLAN_TIMEOUT_MS,
    warnings: { events: options.events, objectOf: upgrades.get },
  })
  const workers = createController({
    ...shared,
    name: 'upgrade-host',
    reconcile: createWorker(options, calls),
    workers: CONCURRENT_HOSTS,
    timeoutMs: HOST_STEP_TIMEOUT_MS,
  })
  const availability = distinctChanges(machines, (machine) => explainUnavailable(machine) ?? 'available')
  // A changed message must not cause a retry, which could change the message again.
  const phases = distinctChanges(upgrades, ({ metadata, status }) => ({
    request: [metadata.uid, status?.observedGeneration],
    hosts: status?.hosts.map(({ phase }) => phase),
  }))
  const enqueueHosts = (): void => {
    for (const { name } of upgrades.get(UPGRADE_NAME)?.status?.hosts ?? []) workers.enqueue(name)
  }
  return group('upgrade', [
    planner,
    workers,
    createTrigger('upgrade trigger', [upgrades, policies, availability], () => planner.enqueue(UPGRADE_NAME)),
    createTrigger('upgrade host trigger', [phases, availability], enqueueHosts),
  ])
}

function connectToHosts(client: UpdateOptions['client']): HostCalls {
  return {
    ...createHosts(client),
    readCheckSettings: (request, signal) => readCheckSettings(client, request, signal),
    findDownMember: (signal) => findDownMember(client, signal),
  }
}

function createPlanner(options: UpgraderOptions, calls: HostCalls): Reconcile {
  const { client, machines, listServers, clock = systemClock } = options
  const planWithBackup = createBackupPlanner(client, clock)
  return async (_, { signal }) => {
    if (isIdle(options)) return DONE
    // Uncached and in this order, so that a lock is never released because of an Upgrade older than the policy.
    const { items: policies } = await client.list(UpdatePolicy, { signal })
    const [upgrade] = (await client.list(Upgrade, { signal })).items
    if (upgrade && (await syncFinalizer(options, upgrade, signal))) return DONE
    await syncPolicyLocks(options, policies, upgrade?.status?.lockID, signal)
    if (upgrade === undefined) return DONE

    const { hosts = [] } = upgrade.status ?? {}
    const isInstalling = hosts.some(({ phase }) => phase === 'Installing')
    const isServerNext = !isInstalling && hosts.some(({ server, phase }) => server && phase === 'Staged')
    const downMember = isServerNext ? await calls.findDownMember(signal) : undefined
    const fleet = { policies, machines: machines.list(), servers: listServers(), leaderHostname: hostname() }
    const status = await planWithBackup({ ...fleet, upgrade, downMember, now: clock.now() }, signal)
    if (!isDeepStrictEqual(status, upgrade.status)) await writeStatus(options, upgrade, status, signal)
    if (status.phase === 'RollingOut') return { requeueAfterMs: POLL_MS }
    return status.phase === 'Incomplete' ? { requeueAfterMs: SLOW_POLL_MS } : DONE
  }
}

function isIdle({ upgrades, policies }: UpgraderOptions): boolean {
  if (policies.list().some(({ status }) => status?.upgradeLockID !== undefined)) return false
  const upgrade = upgrades.get(UPGRADE_NAME)
  return upgrade === undefined || (isFinished(upgrade) && !upgrade.metadata.finalizers?.includes(UPGRADE_FINALIZER))
}

/** Resolves with true if it changed the object, which causes another reconcile. */
async function syncFinalizer({ client }: UpgraderOptions, upgrade: Upgrade, signal: AbortSignal): Promise<boolean> {
  const { finalizers: current = [], resourceVersion, deletionTimestamp } = upgrade.metadata
  const isNeeded = upgrade.status?.lockID !== undefined
  if (isNeeded === current.includes(UPGRADE_FINALIZER)) return false
  // A deleted object accepts no new finalizer, and starts no host.
  if (isNeeded && deletionTimestamp) return false
  const finalizers = isNeeded ? [...current, UPGRADE_FINALIZER] : current.filter((name) => name !== UPGRADE_FINALIZER)
  const body = { metadata: { finalizers, resourceVersion } }
  await client.patch(Upgrade, UPGRADE_NAME, { type: 'merge', body, signal })
  return true
}

async function syncPolicyLocks(
  { client }: UpgraderOptions,
  policies: readonly UpdatePolicy[],
  lockID: string | undefined,
  signal: AbortSignal,
): Promise<void> {
  for (const { metadata, status } of policies) {
    if (status?.upgradeLockID === lockID) continue
    const body = withResourceVersion({ status: { upgradeLockID: lockID ?? null } }, metadata.resourceVersion)
    await client.patch(UpdatePolicy, metadata.name, { type: 'merge', subresource: 'status', body, signal })
  }
}

async function writeStatus(
  { client, events }: UpgraderOptions,
  upgrade: Upgrade,
  status: UpgradeStatus,
  signal: AbortSignal,
): Promise<void> {
  await client.update(Upgrade, { ...upgrade, status }, { subresource: 'status', signal })
  const { phase, message } = status
  if (phase === upgrade.status?.phase) return
  const type = phase === 'Halted' || phase === 'Incomplete' ? 'Warning' : 'Normal'
  events.record(upgrade, { type, reason: `Upgrade${phase}`, message })
}

function createWorker(options: UpgraderOptions, calls: HostCalls): Reconcile {
  const { client, upgrades, machines, clock = systemClock } = options
  return async ({ name }, { signal }) => {
    const findTask = (upgrade: Readonly<Upgrade> | undefined): HostTask | undefined => {
      const host = upgrade?.status?.hosts.find((candidate) => candidate.name === name)
      if (upgrade === undefined || host === undefined) return undefined
      const task = { upgrade, host, machine: machines.get(name), now: clock.now(), signal }
      return hasWork(task) ? task : undefined
    }
    if (findTask(upgrades.get(UPGRADE_NAME)) === undefined) return DONE
    // The cache may not show a cancellation, or this worker's own last write.
    const task = findTask(await client.get(Upgrade, UPGRADE_NAME, { signal }))
    if (task === undefined) return DONE

    const change = await runHostStep(calls, task)
    if (change) await retryOnConflict(WRITE_ATTEMPTS, () => recordChange(options, task, change))
    return { requeueAfterMs: task.upgrade.status?.phase === 'RollingOut' ? POLL_MS : SLOW_POLL_MS }
  }
}

/** Discards the change if the request or the host's entry has changed during the step. */
async function recordChange(options: UpgraderOptions, task: HostTask, change: HostChange): Promise<void> {
  const { client, log, clock = systemClock } = options
  const { upgrade, host, signal } = task
  const changed = applyHostChange(host, change, clock.now())
  if (isDeepStrictEqual(changed, host)) return
  const latest = await client.get(Upgrade, UPGRADE_NAME, { signal })
  if (latest.status === undefined || latest.status.observedGeneration !== upgrade.status?.observedGeneration) return
  const index = latest.status.hosts.findIndex((candidate) => isDeepStrictEqual(candidate, host))
  if (index < 0) return
  const status = { ...latest.status, hosts: latest.status.hosts.with(index, changed) }
  await client.update(Upgrade, { ...latest, status }, { subresource: 'status', signal })
  log.info({ machine: host.name, phase: changed.phase }, 'upgrade phase of a host changed')
}
