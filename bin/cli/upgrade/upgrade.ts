/** `flotilla upgrade`: checks the hosts, takes a backup, hands the packages to the fleet and follows the rollout. */

import { MASTERS_GROUP } from '../../../crds/access/identity.ts'
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import { isCanceled, isFinished, type Upgrade, upgradePhase } from '../../../crds/upgrade/upgrade.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { readOwnIdentity, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { isOlder } from '../../../lib/domain/update/release.ts'
import { STORE_MIGRATION } from '../../../lib/domain/upgrade/eligibility.ts'
import { createHosts } from '../../../lib/domain/upgrade/hosts.ts'
import { readPackage } from '../../../lib/os/debian-package.ts'
import type { KubeconfigChoice } from '../client/kubeconfig.ts'
import type { CommandContext, Session } from '../client/session.ts'
import { bootstrap, RECOVERY_MS, type Timing, waitForBusyHost } from './bootstrap.ts'
import { followUpgrade, hasSamePackages, INCOMPLETE, reportResult } from './follow.ts'
import {
  findReleaseRange,
  type Host,
  leaderLast,
  needsBootstrap,
  type PackageFile,
  type Plan,
  planUpgrade,
  runsServer,
  SERVER_REMEDY,
} from './plan.ts'
import { createReporter } from './reporter.ts'
import {
  cancelUpgrade,
  readUpgrade,
  toUpgradePackage,
  UPGRADE_PERMISSIONS,
  uploadPackages,
  writeUpgrade,
} from './request.ts'
import { inspectHosts, listServers, readLeaderIdentity, retryFor, type UpgradeSession } from './survey.ts'

export interface UpgradeOptions extends KubeconfigChoice {
  readonly dryRun?: boolean
  readonly cancel?: boolean
  readonly backup?: string
  readonly encryptWith?: string
  readonly soak: string
  readonly healthTimeout: string
  readonly allowStoreMigration?: boolean
  /** Runs `flotilla backup`, which needs the API server's code. */
  takeBackup(file: string, flags: UpgradeOptions, context: CommandContext): Promise<void>
}

interface Request {
  readonly version: string
  readonly packages: readonly PackageFile[]
  readonly timing: Timing
  readonly options: UpgradeOptions
}

/** Exits with 1 unless every host that runs the package has the new one. */
export async function upgrade(base: Session, files: readonly string[], options: UpgradeOptions): Promise<number> {
  const session = { ...base, hosts: createHosts(base.api), reporter: createReporter(base.out) }
  if (options.dryRun && options.cancel) throw new Error('--dry-run cannot be combined with --cancel')
  if (options.dryRun && files.length === 0) throw new Error('--dry-run requires a package')
  if (options.cancel) return cancel(session)
  if (files.length > 0) {
    const request = await readRequest(session, files, options)
    if (!options.dryRun) await requirePermissions(session, UPGRADE_PERMISSIONS)
    await warnOfRefusedBackup(session)
    return start(session, request)
  }
  const existing = await readUpgrade(session)
  if (existing === undefined)
    throw new Error('there is no upgrade to follow; to start one: flotilla upgrade PACKAGE.deb')
  return attach(session, existing)
}

async function warnOfRefusedBackup(session: Session): Promise<void> {
  if (await hasFeature(session, 'NamedAdministrators')) return
  const identity = await readOwnIdentity(session).catch(ignoreApiError(404))
  if (identity === undefined || identity.groups?.includes(MASTERS_GROUP)) return
  session.out.warn(
    `the installed release will refuse a backup by ${identity.username}; for this upgrade, use /var/lib/flotilla/kubeconfig from a server`,
  )
}

async function attach(session: UpgradeSession, existing: Upgrade): Promise<number> {
  const { version } = existing.spec
  session.out.note(`following the upgrade to ${version} that was requested earlier`)
  await reportResult(session, await followUpgrade(session, existing), version)
  return 0
}

async function cancel(session: UpgradeSession): Promise<number> {
  const { out } = session
  const existing = await readUpgrade(session)
  if (existing === undefined || isFinished(existing)) {
    await out.line('no upgrade is in progress')
    return 0
  }
  // Its own reporter, because a following upgrade prints the same lines again.
  const { upgraded, total } = await followUpgrade(
    { ...session, reporter: createReporter(out) },
    await cancelUpgrade(session),
  )
  await out.line(`canceled the upgrade to ${existing.spec.version}; ${upgraded} of ${total} hosts have it`)
  return 0
}

async function readRequest({ signal }: Session, files: readonly string[], options: UpgradeOptions): Promise<Request> {
  const timing = { soakMs: parseDurationMs(options.soak), timeoutMs: parseDurationMs(options.healthTimeout) }
  const packages: PackageFile[] = []
  for (const path of files) {
    const file = await readPackage(path, signal)
    const [first = file] = packages
    if (first.version !== file.version)
      throw new Error(`the packages must have the same version, not ${first.version} and ${file.version}`)
    const other = packages.find(({ architecture }) => architecture === file.architecture)
    if (other && other.build !== file.build)
      throw new Error(`${other.path} and ${file.path} are both for ${file.architecture}; pass one of them`)
    if (!other) packages.push({ ...file, storeFormats: file.fields.get('Flotilla-Store-Formats') })
  }
  return { version: packages[0]?.version ?? '', packages, timing, options }
}

async function start(session: UpgradeSession, request: Request): Promise<number> {
  const { version, packages, timing, options } = request
  const existing = options.dryRun ? undefined : await readUpgrade(session)
  const isRunning = existing !== undefined && upgradePhase(existing) === 'RollingOut'
  const isRepeated = isRunning && hasSamePackages(existing, packages) && !isCanceled(existing)
  // Without a status, the leader may be a server that this command has yet to upgrade.
  if (isRunning && existing.status) {
    if (isRepeated) return attach(session, existing)
    await supersede(session, existing, version)
  }

  const hosts = await inspectHosts(session, version)
  const busyHost = hosts.find(({ facts }) => facts?.isBusy)
  if (busyHost) return (await waitForBusyHost(session, busyHost, version, timing)) ? start(session, request) : 1

  const plan = await check(session, hosts, request)
  const hasControllerTargets = !plan.targets.every(needsBootstrap) || hosts.some(({ error }) => error !== undefined)
  const replacesUnfinished = existing !== undefined && !isFinished(existing)
  const needsController = plan.canRollOut && (hasControllerTargets || replacesUnfinished)
  if (options.dryRun || (plan.targets.length === 0 && !needsController)) return plan.errors.length === 0 ? 0 : 1

  if (plan.targets.length > 0) await backUp(session, request)
  await rollOut(session, plan, request, needsController)
  return 0
}

/** Stops the running upgrade, because hosts cannot be checked while they install. An older package is likely a mistake. */
async function supersede(session: UpgradeSession, { spec }: Upgrade, version: string): Promise<void> {
  if (isOlder(version, spec.version))
    throw new Error(`the upgrade to ${spec.version} is in progress; to cancel it: flotilla upgrade --cancel`)
  await cancel(session)
}

/** Prints the plan, and the objects that the upgrade affects. Throws if it needs the user's consent. */
async function check(session: UpgradeSession, hosts: readonly Host[], request: Request): Promise<Plan> {
  const { out, reporter } = session
  const { version, packages, options } = request
  const servers = await listServers(session)
  const plan = planUpgrade(leaderLast(hosts, await readLeaderIdentity(session)), servers, packages, version)
  const { notes, errors, targets } = plan
  for (const note of notes) await reporter.line(note)
  for (const error of errors) reporter.error(error)
  const rebuilt = targets.filter(({ installed }) => installed.order === 'same')
  for (const host of targets) {
    const role = runsServer(host) ? 'server' : 'machine'
    const suffix = rebuilt.includes(host) ? ' (another build)' : ''
    await reporter.line(`${host.name}: ${role}, ${host.installed.version} → ${version}${suffix}`)
  }
  if (targets.some(runsServer) && servers.length < 3)
    out.warn('with fewer than three servers, the API is unavailable while one restarts')
  if (rebuilt.length > 0 && hosts.filter(runsServer).length < servers.length)
    out.warn(`a server cannot be inspected from here, and may run another build; ${SERVER_REMEDY}`)
  const { warnOfAffectedObjects } = await import('./preflight/index.ts')
  await warnOfAffectedObjects(session, findReleaseRange(hosts, servers), version)
  if (targets.some(({ migratesStore }) => migratesStore) && !options.allowStoreMigration)
    throw new Error(STORE_MIGRATION)
  return plan
}

async function backUp({ io, out, signal }: Session, { version, options }: Request): Promise<void> {
  const timestamp = new Date().toISOString().replace(/\W/g, '')
  const file = options.backup ?? `flotilla-before-${version}-${timestamp}.backup`
  await options.takeBackup(file, options, { env: io.env, signal, print: out.line, note: out.note })
}

/** Throws unless the upgrade is complete. */
async function rollOut(session: UpgradeSession, plan: Plan, request: Request, needsController: boolean): Promise<void> {
  const { out, signal } = session
  const noteInterruption = (): void =>
    out.note('interrupted: hosts that are installing finish by themselves; run this again to continue')
  signal.addEventListener('abort', noteInterruption)
  const ownTargets = plan.targets.filter(needsBootstrap)
  const ownNames = ownTargets.map(({ name }) => name).join(', ')
  if (ownNames) out.note(`keep this command running: the controllers cannot upgrade ${ownNames}`)
  const bootstrapped = await bootstrap(session, ownTargets, request.timing)

  if (bootstrapped < ownTargets.length || !needsController) {
    await out.line(`upgraded ${bootstrapped} of ${plan.targets.length} hosts to ${request.version}`)
    if (bootstrapped < plan.targets.length || plan.errors.length > 0) throw new Error(INCOMPLETE)
    return
  }
  const requested = await handOver(session, plan, request)
  signal.removeEventListener('abort', noteInterruption)
  const targetNames = plan.targets.map(({ name }) => name)
  const status = await followUpgrade(session, requested, targetNames)
  await reportResult(session, status, request.version, bootstrapped)
  if (plan.hasRefusals) throw new Error(INCOMPLETE)
}

async function handOver(
  session: UpgradeSession,
  plan: Plan,
  { version, packages, options }: Request,
): Promise<Upgrade> {
  const holders = await uploadPackages(session, plan.holders, packages)
  if (holders.length === 0) throw new Error(`no machine can store the package, so ${INCOMPLETE}`)
  const hasOwnBackup = plan.targets.length > 0
  const serverTakesBackup = await retryFor(session, RECOVERY_MS, () => hasFeature(session, 'UpgradeBackup'))
  const requested = await writeUpgrade(session, {
    version,
    packages: packages.map(toUpgradePackage),
    holders,
    soak: options.soak,
    healthTimeout: options.healthTimeout,
    allowStoreMigration: options.allowStoreMigration,
    ...(hasOwnBackup && serverTakesBackup && { skipBackupFor: version }),
    requestedAt: new Date().toISOString(),
  })
  session.out.note('the fleet has the package, and continues even if this command ends')
  return requested
}
