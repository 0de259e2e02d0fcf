/**
 * Plans the status of the Upgrade: which hosts begin to install, and whether reboots are suspended. Pure and stateless.
 * A host is touched only after its phase is stored, so any controller can continue, also one that the upgrade restarted.
 */
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import {
  type HostStatus,
  hasFailed,
  hasPackage,
  isCanceled,
  isLeftOut,
  type Upgrade,
  type UpgradeStatus,
} from '../../../crds/upgrade/upgrade.ts'
import { findUpdatePolicy } from '../../../lib/domain/diagnosis/update.ts'
import { readTrialSettings } from '../../../lib/domain/update/health-gates.ts'
import { serversOf } from '../../../lib/domain/update/reboot-limiter.ts'
import { findReboot, REBOOT_WAIT_MS } from '../../../lib/domain/update/rebooting.ts'
import { explainUnavailable } from '../../../lib/domain/upgrade/eligibility.ts'
import { attemptLimitMs } from '../../../lib/domain/upgrade/hosts.ts'
import { summarizeProblem } from '../../../lib/domain/upgrade/progress.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { CONCURRENT_HOSTS, type Fleet, selectNextHosts } from './order.ts'

export interface Observed extends Fleet {
  readonly upgrade: Readonly<Upgrade>
  /** The addresses of the running API servers. */
  readonly servers: ReadonlySet<string>
  /** A member of the managed etcd that does not respond. Needed only while a server is staged. */
  readonly downMember: string | undefined
  /** Why the backup has just failed. Needed only after a plan that waits for `BACKUP`. */
  readonly backupFailure?: string
}

interface Step extends Pick<UpgradeStatus, 'phase' | 'message' | 'waitingFor'> {
  /** Suspends reboots although no host is installing. */
  readonly needsLock?: boolean
  readonly starting?: readonly HostStatus[]
}

/** For agents to reconnect after a server has restarted. */
const HOST_WAIT_MS = 20_000
const PREPARE_WAIT_MS = 30 * 60_000
const ETCD_WAIT_MS = 60_000
const BACKUP_WAIT_MS = 60_000

/** The value of `waitingFor` with which a plan requests a backup. */
export const BACKUP = 'a backup of the store'

export function planUpgrade(observed: Observed): UpgradeStatus {
  const { metadata, status } = observed.upgrade
  // The hosts of an earlier request finish before a changed spec takes effect.
  const observedGeneration = status?.hosts.some(isInstalling) ? status.observedGeneration : (metadata.generation ?? 0)
  const isNewRequest = observedGeneration !== status?.observedGeneration && !isCanceled(observed.upgrade)
  const known = isNewRequest ? listHosts(observed) : (status?.hosts ?? [])
  const current = known.flatMap((host) => followMachine(host, observed) ?? [])

  const { needsLock, starting, ...summary } = planStep(current, observedGeneration, observed)
  const hosts = current.map((host) => (starting?.includes(host) ? beginInstalling(host, observed) : host))
  // Each suspension has its own ID, so a delayed write that ends an earlier one conflicts.
  const lockID = status?.lockID ?? `${metadata.uid}-${metadata.resourceVersion}`
  const backup = isNewRequest ? undefined : status?.backup
  return {
    ...summary,
    upgraded: hosts.filter(hasPackage).length,
    total: hosts.filter((host) => host.phase !== 'Skipped').length,
    hosts,
    ...(backup && { backup }),
    ...((needsLock || hosts.some(isInstalling)) && { lockID }),
    observedGeneration,
  }
}

/** A machine that joins later is not added: it may run a newer build of the same version. */
function listHosts({ upgrade, policies, machines, servers, now }: Observed): HostStatus[] {
  // A server that is off announces no address, but the previous request may have inspected it.
  const knownServers = (upgrade.status?.hosts ?? []).filter(({ server }) => server).map(({ name }) => name)
  const serverNames = new Set([...serversOf(policies, machines, servers).machines, ...knownServers])
  const names = machines.map(({ metadata }) => metadata.name).toSorted()
  return names.map((name) => ({
    name,
    phase: 'Preparing',
    phaseTime: now.toISOString(),
    server: serverNames.has(name),
  }))
}

/** Returns undefined for a removed machine that has not tried the package. */
function followMachine(host: HostStatus, { machines, now }: Observed): HostStatus | undefined {
  const isPending = host.phase === 'Preparing' || host.phase === 'Staged'
  const machine = machines.find(({ metadata }) => metadata.name === host.name)
  if (machine === undefined) return isPending || isLeftOut(host) ? undefined : host
  const message = isPending ? explainUnavailable(machine) : undefined
  return message === undefined ? host : { ...host, phase: 'Waiting', phaseTime: now.toISOString(), message }
}

function planStep(hosts: readonly HostStatus[], generation: number, observed: Observed): Step {
  const { upgrade } = observed
  const { version } = upgrade.spec
  const failure = hosts.find(hasFailed)
  const mayStart = !failure && !isCanceled(upgrade) && generation === upgrade.metadata.generation
  const next = mayStart ? selectNextHosts(hosts, version, observed) : []
  const start = next.length > 0 ? planStart(next, hosts, observed) : undefined

  const starting = start?.starting ?? []
  const installing = hosts.filter((host) => isInstalling(host) || starting.includes(host))
  if (installing.length > 0) return { phase: 'RollingOut', message: `installing on ${listNames(installing)}`, starting }
  if (start) return start
  if (isCanceled(upgrade)) return { phase: 'Canceled', message: 'no further host is upgraded' }
  if (failure) return { phase: 'Halted', message: summarizeProblem(failure) }
  return planIdle(hosts, observed)
}

/** No host is installing or can start. */
function planIdle(hosts: readonly HostStatus[], observed: Observed): Step {
  const preparing = hosts.filter(({ phase }) => phase === 'Preparing')
  if (preparing.length > 0) {
    const isStuck = idleMs(hosts, observed.now) >= PREPARE_WAIT_MS
    if (isStuck) return waitStep('Incomplete', `the copy or an earlier installation on ${listNames(preparing)}`)
    return { phase: 'RollingOut', message: `preparing ${listNames(preparing)}` }
  }
  const remaining = hosts.filter((host) => !hasPackage(host) && host.phase !== 'Skipped')
  if (remaining.length === 0) return { phase: 'Complete', message: `${observed.upgrade.spec.version} is rolled out` }
  const waiting = remaining.filter(({ phase }) => phase === 'Waiting')
  // A host that is rebooting is expected back.
  const reboot = findReboot(observed.policies, observed.machines)
  const limitMs = reboot === undefined ? HOST_WAIT_MS : REBOOT_WAIT_MS
  if (waiting.length > 0 && idleMs(waiting, observed.now) < limitMs)
    return waitStep('RollingOut', reboot ?? listNames(waiting))
  return { phase: 'Incomplete', message: describeLeftOut(remaining.filter(isLeftOut)) }
}

/**
 * Reboot locks are granted by a conditional write to a policy. A policy that has the upgrade's lock and no holder
 * therefore cannot get one until the upgrade releases it.
 */
function planStart(next: readonly HostStatus[], hosts: readonly HostStatus[], observed: Observed): Step {
  const { upgrade, policies, machines, downMember, now } = observed
  const waitFor = (what: string, limitMs: number): Step => {
    const isStuck = idleMs(hosts, now) >= limitMs
    return isStuck ? waitStep('Incomplete', what) : { ...waitStep('RollingOut', what), needsLock: true }
  }
  const reboot = findReboot(policies, machines)
  if (reboot !== undefined) return waitFor(reboot, REBOOT_WAIT_MS)
  if (downMember !== undefined && next.some(({ server }) => server))
    return waitFor(`etcd member ${downMember}, which is down; see "flotilla etcd status"`, ETCD_WAIT_MS)
  if (needsBackup(hosts, observed)) return waitFor(describeBackupWait(observed), BACKUP_WAIT_MS)

  const lockID = upgrade.status?.lockID
  const isLocked = lockID !== undefined && policies.every(({ status }) => status?.upgradeLockID === lockID)
  return { phase: 'RollingOut', message: 'suspending reboots', needsLock: true, starting: isLocked ? next : [] }
}

function needsBackup(hosts: readonly HostStatus[], { upgrade: { spec, status } }: Observed): boolean {
  if (status?.backup || spec.skipBackupFor === spec.version) return false
  // A controller of release 0.4.0 begins without one.
  return !hosts.some((host) => isInstalling(host) || host.phase === 'Upgraded')
}

function describeBackupWait({ upgrade, backupFailure }: Observed): string {
  if (backupFailure === undefined) return BACKUP
  const override = `to upgrade without it, set spec.skipBackupFor to "${upgrade.spec.version}"`
  return `${BACKUP}, which has failed (${backupFailure}); ${override}`
}

function waitStep(phase: Step['phase'], waitingFor: string): Step {
  return { phase, message: `waiting for ${waitingFor}`, waitingFor }
}

function beginInstalling(host: HostStatus, { upgrade, machines, policies, now }: Observed): HostStatus {
  const machine = machines.find(({ metadata }) => metadata.name === host.name)
  const { gates } = readTrialSettings(machine && findUpdatePolicy(machine, policies))
  const soakMs = parseDurationMs(upgrade.spec.soak)
  const timeoutMs = parseDurationMs(upgrade.spec.healthTimeout)
  const deadline = new Date(now.getTime() + attemptLimitMs({ gates, soakMs, timeoutMs }))
  return { ...host, phase: 'Installing', phaseTime: now.toISOString(), deadline: deadline.toISOString() }
}

function describeLeftOut(hosts: readonly HostStatus[]): string {
  const server = hosts.find((host) => host.server)
  if (server) return `the servers must be upgraded first; ${summarizeProblem(server)}`
  return abbreviateList(hosts.map(summarizeProblem), 1)
}

/** The time since any of the hosts changed its phase. */
function idleMs(hosts: readonly HostStatus[], now: Date): number {
  return now.getTime() - Math.max(...hosts.map(({ phaseTime }) => Date.parse(phaseTime)))
}

function isInstalling({ phase }: HostStatus): boolean {
  return phase === 'Installing'
}

function listNames(hosts: readonly HostStatus[]): string {
  const names = hosts.map(({ name }) => name)
  return abbreviateList(names, CONCURRENT_HOSTS)
}
