/** `flotilla upgrade`: rolls a package out. Each host decides alone whether to keep it, so this keeps no state. */
import { CONTROLLERS_LEASE } from '../../../crds/group.ts'
import { Lease } from '../../../crds/index.ts'
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import { mapConcurrentlyInOrder } from '../../../lib/async/concurrently.ts'
import { type DebianPackage, readPackage } from '../../../lib/os/debian-package.ts'
import { parseServerStatus, SERVER_STATUS_ANNOTATION } from '../../../lib/server-api/server-status.ts'
import { readFleetReport } from '../client/diagnosis.ts'
import type { KubeconfigChoice } from '../client/kubeconfig.ts'
import type { CommandContext, Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { inspectHosts } from './hosts.ts'
import { isServer, leaderLast, machineStages, type Plan, planUpgrade, type Server, type Target } from './plan.ts'
import { type Rollout, upgradeHost, waitForResult } from './upgrade-host.ts'
import { list } from './workloads.ts'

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

const MIGRATION = 'this version migrates the store, so a server that fails cannot roll back and needs the backup'
const CONCURRENT_HOSTS = 5

/** Exits with 1 unless every host that runs the package has the new version. */
export async function upgrade(session: Session, files: readonly string[], options: UpgradeOptions): Promise<number> {
  const { out, signal } = session
  const soakMs = parseDurationMs(options.soak)
  const timeoutMs = parseDurationMs(options.healthTimeout)
  const packages = await Promise.all(files.map((file) => readPackage(file, signal)))
  const version = commonVersion(packages)

  const hosts = await inspectHosts(session, version)
  const busyHost = hosts.find(({ facts }) => facts.busy)
  if (busyHost) {
    await out.line(`${busyHost.name}: waiting for the upgrade that is in progress`)
    const outcome = await waitForResult(session, busyHost, timeoutMs + soakMs)
    return outcome === 'upgraded' ? upgrade(session, files, options) : 1
  }

  const servers = await listServers(session)
  const leader = await readLeaderIdentity(session)
  const plan = planUpgrade(leaderLast(hosts, leader), servers, packages, version)
  await printPlan(session, plan, servers)
  const { targets, errors } = plan
  if (targets.some(({ migratesStore }) => migratesStore) && !options.allowStoreMigration)
    throw new Error(`${MIGRATION}; pass --allow-store-migration to accept that`)
  if (targets.length === 0 || options.dryRun) return errors.length === 0 ? 0 : 1

  await backUp(session, version, options)
  signal.addEventListener('abort', () => out.note('interrupted: hosts that are installing finish by themselves'))
  const upgraded = await rollOut({ ...session, soakMs, timeoutMs }, targets)
  signal.throwIfAborted()
  await out.line(`upgraded ${upgraded} of ${targets.length} hosts to ${version}`)
  if (upgraded === targets.length && errors.length === 0) return 0
  throw new Error('the upgrade is incomplete; fix the errors above and run this again to continue')
}

function commonVersion(packages: readonly DebianPackage[]): string {
  const [version = '', other] = new Set(packages.map((file) => file.version))
  if (other) throw new Error(`the packages must have the same version, not ${version} and ${other}`)
  return version
}

async function listServers(session: Session): Promise<Server[]> {
  const leases = await list(session, Lease, 'metadata.namespace=kube-system')
  const serverLeases = leases.filter(({ metadata }) => metadata.name.startsWith('flotilla-server-'))
  if (serverLeases.length > 0) return serverLeases.map(toServer)
  // A server on the embedded store has no Lease.
  const { serverVersion } = await readFleetReport(session)
  return [{ address: 'the server', version: serverVersion }]
}

/** The holder of a server's Lease is `HOST:PORT` or `[IPV6]:PORT`. */
function toServer({ metadata, spec }: Lease): Server {
  return {
    address: spec?.holderIdentity?.replace(/^\[|\]?:\d+$/g, '') ?? '',
    version: parseServerStatus(metadata.annotations?.[SERVER_STATUS_ANNOTATION])?.version,
  }
}

async function readLeaderIdentity(session: Session): Promise<string | undefined> {
  const [lease] = await list(session, Lease, `metadata.namespace=default,metadata.name=${CONTROLLERS_LEASE}`)
  return lease?.spec?.holderIdentity ?? undefined
}

async function printPlan({ out }: Session, plan: Plan, servers: readonly Server[]): Promise<void> {
  for (const note of plan.notes) await out.line(note)
  for (const error of plan.errors) out.note(`error: ${printable(error)}`)
  for (const host of plan.targets) {
    const role = isServer(host) ? 'server' : 'machine'
    await out.line(`${host.name}: ${role}, ${host.facts.version} → ${host.file.version}`)
  }
  if (plan.targets.some(isServer) && servers.length < 3)
    out.note('warning: with fewer than three servers, the API is unavailable while one restarts')
}

async function backUp({ io, out, signal }: Session, version: string, options: UpgradeOptions): Promise<void> {
  const timestamp = new Date().toISOString().replace(/\W/g, '')
  const file = options.backup ?? `flotilla-before-${version}-${timestamp}.backup`
  await options.takeBackup(file, options, { env: io.env, signal, print: out.line, note: out.note })
}

/** Upgrades the servers one at a time and, if all succeed, the machines. Returns the number of upgraded hosts. */
async function rollOut(rollout: Rollout, targets: readonly Target[]): Promise<number> {
  let upgradedServers = 0
  for (const server of targets.filter(isServer)) {
    const outcome = await upgradeHost(rollout, server)
    if (outcome !== 'upgraded') return upgradedServers
    upgradedServers++
  }
  const machines = targets.filter((host) => !isServer(host))
  return upgradedServers + (await upgradeInStages(rollout, machines))
}

/** A machine that is left unchanged gives its place in the stage to the next. Any other failure halts the rollout. */
async function upgradeInStages(rollout: Rollout, machines: readonly Target[]): Promise<number> {
  const waiting = [...machines]
  let upgraded = 0
  let isHalted = false
  const upgradeMachine = async (machine: Target): Promise<void> => {
    if (isHalted) return
    const outcome = await upgradeHost(rollout, machine)
    if (outcome === 'upgraded') upgraded++
    else if (outcome !== 'unchanged') isHalted = true
  }
  for (const stageEnd of machineStages(machines.length)) {
    while (upgraded < stageEnd && waiting.length > 0 && !isHalted) {
      const batch = waiting.splice(0, stageEnd - upgraded)
      await mapConcurrentlyInOrder(batch, CONCURRENT_HOSTS, upgradeMachine, async () => {})
    }
  }
  return upgraded
}
