/** `flotilla upgrade`: rolls a package out. Each host decides alone whether to keep it, so this keeps no state. */
import { CONTROLLERS_LEASE } from '../../../crds/group.ts'
import { Lease, UpdatePolicy } from '../../../crds/index.ts'
import { durationOr, parseDurationMs } from '../../../crds/kind/duration.ts'
import { mapConcurrentlyInOrder } from '../../../lib/async/concurrently.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { readPackage } from '../../../lib/os/debian-package.ts'
import { CONTROL_PLANE_PATH, type MemberReport } from '../../../lib/server-api/control-plane.ts'
import { parseServerStatus, SERVER_STATUS_ANNOTATION } from '../../../lib/server-api/server-status.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { type CheckSettings, readTrialSettings } from '../../../lib/update/health-gates.ts'
import { assignMachines } from '../../../lib/update/reboot-membership.ts'
import { describeFailure } from '../client/api.ts'
import { readFleetReport } from '../client/diagnosis.ts'
import type { KubeconfigChoice } from '../client/kubeconfig.ts'
import { retryTransient } from '../client/retry.ts'
import type { CommandContext, Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { inspectHosts, query, runScript } from './hosts.ts'
import { type Host, isServer, leaderLast, machineStages, planUpgrade, type Server, type Target } from './plan.ts'
import { list, listWorkloads } from './workloads.ts'

export interface UpgradeOptions extends KubeconfigChoice {
  readonly dryRun?: boolean
  readonly backup?: string
  readonly encryptWith?: string
  readonly soak: string
  readonly healthTimeout: string
  readonly allowStoreMigration?: boolean
  /** Runs `flotilla backup`, which needs the API server's code. */
  takeBackup(file: string, flags: UpgradeOptions, context: CommandContext): Promise<void>
}

type Rollout = Session & Pick<CheckSettings, 'soakMs' | 'timeoutMs'>
type Outcome = 'upgraded' | keyof typeof FAILURES

const FAILURES = {
  unchanged: 'was left unchanged',
  'rolled-back': 'rolled back to its previous version, because the new one failed',
  failed: 'is unhealthy and could not roll back; see "journalctl -u flotilla-upgrade" there',
  unknown: 'reported no result; if it was installing, it finishes or rolls back by itself',
} as const
const MIGRATION = 'this version migrates the store, so a server that fails cannot roll back and needs the backup'
const REQUIRED_CONDITIONS = ['Ready', 'NetworkReady', 'IngressReady']
const CONCURRENT_HOSTS = 5
/** For the control plane to recover from a server's restart, and for a health check to start and end. */
const GRACE_MS = 30_000
const UPLOAD_TIMEOUT_MS = 1_800_000
const INSTALL_AND_ROLLBACK_MS = 360_000

/** Exits with 1 unless every host that runs the package has the new version. */
export async function upgrade(session: Session, files: readonly string[], options: UpgradeOptions): Promise<number> {
  const { io, out, signal } = session
  const rollout = {
    ...session,
    soakMs: parseDurationMs(options.soak),
    timeoutMs: parseDurationMs(options.healthTimeout),
  }
  const packages = await Promise.all(files.map((file) => readPackage(file, signal)))
  const [version = '', other] = new Set(packages.map((each) => each.version))
  if (other) throw new Error(`the packages must have the same version, not ${version} and ${other}`)
  const hosts = await inspectHosts(session, version)
  const busy = hosts.find(({ facts }) => facts.busy)
  if (busy) {
    await out.line(`${busy.name}: waiting for the upgrade that is in progress`)
    const outcome = await waitForResult(session, busy, rollout.timeoutMs + rollout.soakMs)
    return outcome === 'upgraded' ? upgrade(session, files, options) : 1
  }
  const servers = await listServers(session)
  const [lease] = await list(session, Lease, `metadata.namespace=default,metadata.name=${CONTROLLERS_LEASE}`)
  const ordered = leaderLast(hosts, lease?.spec?.holderIdentity)
  const { targets, notes, errors } = planUpgrade(ordered, servers, packages, version)
  for (const note of notes) await out.line(note)
  for (const error of errors) out.note(`error: ${printable(error)}`)
  for (const host of targets)
    await out.line(`${host.name}: ${isServer(host) ? 'server' : 'machine'}, ${host.facts.version} → ${version}`)
  if (targets.some(isServer) && servers.length < 3)
    out.note('warning: with fewer than three servers, the API is unavailable while one restarts')
  if (targets.some(({ migratesStore }) => migratesStore) && !options.allowStoreMigration)
    throw new Error(`${MIGRATION}; pass --allow-store-migration to accept that`)
  if (targets.length === 0 || options.dryRun) return Number(errors.length > 0)
  const file = options.backup ?? `flotilla-before-${version}-${new Date().toISOString().replace(/\W/g, '')}.backup`
  await options.takeBackup(file, options, { env: io.env, signal, print: out.line, note: out.note })
  signal.addEventListener('abort', () => out.note('interrupted: hosts that are installing finish by themselves'))
  const upgraded = await rollOut(rollout, targets)
  signal.throwIfAborted()
  await out.line(`upgraded ${upgraded} of ${targets.length} hosts to ${version}`)
  if (upgraded === targets.length && errors.length === 0) return 0
  throw new Error('the upgrade is incomplete; fix the errors above and run this again to continue')
}

/** A server on the embedded store has no Lease. */
async function listServers(session: Session): Promise<Server[]> {
  const announced = (await list(session, Lease, 'metadata.namespace=kube-system'))
    .filter(({ metadata }) => metadata.name.startsWith('flotilla-server-'))
    .map(({ metadata, spec }) => ({
      address: spec?.holderIdentity?.replace(/^\[|\]?:\d+$/g, '') ?? '',
      version: parseServerStatus(metadata.annotations?.[SERVER_STATUS_ANNOTATION])?.version,
    }))
  if (announced.length > 0) return announced
  return [{ address: 'the server', version: (await readFleetReport(session)).serverVersion }]
}

/** Returns the number of upgraded hosts. A machine that is left unchanged does not halt the rollout. */
async function rollOut(rollout: Rollout, targets: readonly Target[]): Promise<number> {
  const [servers, waiting] = [targets.filter(isServer), targets.filter((host) => !isServer(host))]
  for (const [done, server] of servers.entries()) if ((await upgradeHost(rollout, server)) !== 'upgraded') return done
  let [upgraded, isHalted] = [0, false]
  const upgradeMachine = async (machine: Target): Promise<void> => {
    const outcome = isHalted ? 'unchanged' : await upgradeHost(rollout, machine)
    if (outcome === 'upgraded') upgraded++
    else if (outcome !== 'unchanged') isHalted = true
  }
  for (const size of machineStages(waiting.length))
    while (upgraded < size && waiting.length > 0 && !isHalted)
      await mapConcurrentlyInOrder(waiting.splice(0, size - upgraded), CONCURRENT_HOSTS, upgradeMachine, async () => {})
  return servers.length + upgraded
}

/** Never rejects. */
async function upgradeHost(rollout: Rollout, host: Target): Promise<Outcome> {
  const { content, sha256, version, installedBytes } = host.file
  let outcome: Outcome = 'unchanged'
  try {
    const untilMs = performance.now() + GRACE_MS
    // A request that times out takes as long as the grace period, and must still be retried.
    const retry = { untilMs: untilMs + GRACE_MS }
    const settings = await retryTransient(rollout.signal, () => prepare(rollout, host, untilMs), retry)
    const timeoutsMs = settings.gates.map(({ timeout }) => durationOr(timeout, 0))
    const limitMs = Math.max(settings.timeoutMs, ...timeoutsMs) + settings.soakMs + GRACE_MS
    // The previous version exists twice while it is repacked.
    const mebibytes = Math.ceil((content.length + 2 * installedBytes) / 2 ** 20)
    const args = ['start', version, sha256, mebibytes, Math.ceil(limitMs / 1_000), !host.migratesStore].map(String)
    const input = [Buffer.from(`${JSON.stringify(settings)}\n`), content]
    await rollout.out.line(`${host.name}: copying the package`)
    outcome = 'unknown'
    const { code, stdout, stderr } = await runScript(rollout, host, { args, input, timeoutMs: UPLOAD_TIMEOUT_MS })
    if (code !== 0) return report(rollout, host, `unchanged\n${stdout}${stderr}`)
    await rollout.out.line(`${host.name}: installing ${version} and checking its health`)
    return await waitForResult(rollout, host, limitMs)
  } catch (error) {
    return rollout.signal.aborted ? 'unknown' : report(rollout, host, `${outcome}\n${describeFailure(error)}`)
  }
}

/** Waits until the quorum can spare the host, and reads its health gates and the state that they compare with. */
async function prepare(rollout: Rollout, host: Target, untilMs: number): Promise<CheckSettings> {
  const { api, signal, soakMs, timeoutMs } = rollout
  while (isServer(host)) {
    const answer = await api.request('GET', `${CONTROL_PLANE_PATH}/members`, { signal }).catch((error: unknown) => {
      if (!isApiError(error, 404)) throw error // 404: the servers do not manage etcd
    })
    const down = (answer?.value as { members: MemberReport[] } | undefined)?.members.find(({ answers }) => !answers)
    if (down === undefined) break
    if (performance.now() > untilMs) throw new Error(`etcd member ${down.name} is down; see "flotilla cluster status"`)
    await sleep(systemClock, 1_000, signal)
  }
  const policies = await list(rollout, UpdatePolicy)
  const members = assignMachines(policies, host.machine ? [host.machine] : [])
  const policy = policies.find(({ metadata }) => members.get(metadata.name)?.machines.length)
  const trialSettings = readTrialSettings(policy)
  const conditions = (host.machine?.status?.conditions ?? []).filter(({ status }) => status === 'True')
  const required = conditions.flatMap(({ type }) => (REQUIRED_CONDITIONS.includes(type) ? { condition: type } : []))
  const machine = host.machine?.metadata.name
  const running = (await listWorkloads(rollout, machine)).flatMap(({ name, isRunning }) => (isRunning ? name : []))
  const [gates, before] = [[...required, ...trialSettings.gates], { running, failedUnits: [] }]
  return { ...trialSettings, gates, before, timeoutMs, soakMs, machine, isServer: isServer(host) }
}

async function waitForResult(session: Session, host: Host, checkMs: number): Promise<Outcome> {
  const call = { args: ['result'], timeoutMs: checkMs + INSTALL_AND_ROLLBACK_MS }
  return report(session, host, await query(session, host, call))
}

/** `result` is an outcome, and on further lines the cause of a failure. */
async function report({ out }: Session, { name }: Host, result: string): Promise<Outcome> {
  const [outcome, ...cause] = result.trim().split('\n') as [Outcome, ...string[]]
  if (outcome === 'upgraded') await out.line(`${name}: upgraded and healthy`)
  else out.note([`error: ${name} ${FAILURES[outcome]}:`, ...cause.map(printable)].join('\n  '))
  return outcome
}
