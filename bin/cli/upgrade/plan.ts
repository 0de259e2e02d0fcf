/** The command's checks: which hosts need a package, and which of those the controller cannot upgrade. Pure. */
import type { Machine } from '../../../crds/machine/machine.ts'
import type { UpgradePackage } from '../../../crds/upgrade/upgrade.ts'
import { isOlder } from '../../../lib/domain/update/release.ts'
import { checkEligibility, type Eligible, NOT_PACKAGED } from '../../../lib/domain/upgrade/eligibility.ts'
import type { Facts } from '../../../lib/domain/upgrade/facts.ts'
import { isServer } from '../../../lib/domain/upgrade/hosts.ts'
import type { DebianPackage } from '../../../lib/os/debian-package.ts'

export type PackageFile = DebianPackage & UpgradePackage

export interface Host {
  readonly name: string
  /** Undefined for the host of this command, if it is a server without an agent. */
  readonly machine: Readonly<Machine> | undefined
  readonly facts?: Facts
  /** Why the host could not be inspected. */
  readonly error?: string
}

/** An API server as it reports itself. 0.2.0 reports no version. */
export interface Server {
  readonly address: string
  readonly version: string | undefined
}

export type Target = Host & Eligible<PackageFile>

export interface Plan {
  /** Servers first. */
  readonly targets: readonly Target[]
  /** The machines that can store the package for the others, servers first. */
  readonly holders: readonly Host[]
  /** About the hosts that do not need the package. */
  readonly notes: readonly string[]
  /** About the hosts that need the package but cannot get it. */
  readonly errors: readonly string[]
  /** Whether any error is about a host that responded. The others may return during the rollout. */
  readonly hasRefusals: boolean
  /** False if a server must be upgraded from elsewhere first, or if the package suits no host. */
  readonly canRollOut: boolean
}

const FIRST_RELEASE = '0.1.0'

export const SERVER_REMEDY = 'on a server without an agent, run this command as root or join it as a machine'

export function runsServer({ facts }: Host): boolean {
  return facts !== undefined && isServer(facts)
}

/** The controller reaches a host only through its agent, and needs its own release on the servers. */
export function needsBootstrap(target: Target): boolean {
  if (target.machine === undefined || !target.package.hasController) return true
  return runsServer(target) && !target.installed.hasController
}

/** Moves the host of the controllers' leader to the end, so that the leader changes once, and to the new version. */
export function leaderLast(hosts: readonly Host[], leaderIdentity: string | undefined): Host[] {
  const leaderHostname = leaderIdentity?.replace(/-\d+$/, '')
  const isLeader = (host: Host): boolean => runsServer(host) && host.facts?.hostname === leaderHostname
  return [...hosts.filter((host) => !isLeader(host)), ...hosts.filter(isLeader)]
}

export interface ReleaseRange {
  readonly oldest: string
  readonly newest: string
}

/** Assumes 0.1.0 if no host or server reports a version. Servers before 0.3.0 report none. */
export function findReleaseRange(hosts: readonly Host[], servers: readonly Server[]): ReleaseRange {
  const ofHosts = hosts.flatMap(
    ({ machine, facts }) => facts?.installed?.version ?? machine?.status?.agentVersion ?? [],
  )
  const ofServers = servers.flatMap(({ version }) => version ?? [])
  const versions = [...ofHosts, ...ofServers].toSorted((one, other) => (isOlder(one, other) ? -1 : 1))
  return { oldest: versions[0] ?? FIRST_RELEASE, newest: versions.at(-1) ?? FIRST_RELEASE }
}

/** If an outdated server is out of reach, only a local server without an agent is upgraded. */
export function planUpgrade(
  hosts: readonly Host[],
  servers: readonly Server[],
  packages: readonly PackageFile[],
  wanted: string,
): Plan {
  const ordered = [...hosts.filter(runsServer), ...hosts.filter((host) => !runsServer(host))]
  const holders = ordered.filter(({ machine, facts }) => machine && facts?.installed)
  const targets: Target[] = []
  const upToDate: Host[] = []
  const notes: string[] = []
  const errors: string[] = []
  for (const host of ordered) {
    const verdict = host.facts ? checkEligibility(host.facts, packages) : NOT_PACKAGED
    if (verdict.is === 'up to date') upToDate.push(host)
    if (host.error !== undefined) errors.push(`${host.name}: ${host.error}`)
    else if (verdict.is === 'eligible') targets.push({ ...host, ...verdict })
    else if (verdict.is === 'newer' || verdict.is === 'refused') errors.push(`${host.name}: ${verdict.reason}`)
    else notes.push(`${host.name}: ${verdict.reason}`)
  }

  const hasRefusals = errors.length > hosts.filter(({ error }) => error !== undefined).length
  const missing = findMissingServers(upToDate.filter(runsServer), targets.filter(runsServer), servers, wanted)
  if (missing.length === 0) {
    const suitsAnyHost = targets.length + upToDate.length > 0
    const canRollOut = suitsAnyHost && packages.every(({ hasController }) => hasController)
    return { targets, holders, notes, errors, hasRefusals, canRollOut }
  }
  const remedy = `fix any errors above; ${SERVER_REMEDY}`
  errors.push(`the servers must be upgraded first, but ${missing.join(', ')} cannot be upgraded from here; ${remedy}`)
  const local = targets.filter(({ machine }) => machine === undefined)
  return { targets: local, holders, notes, errors, hasRefusals, canRollOut: false }
}

/** Names the outdated servers that are not among `targets`. They are counted, because addresses need not match. */
function findMissingServers(
  upToDate: readonly Host[],
  targets: readonly Host[],
  servers: readonly Server[],
  wanted: string,
): string[] {
  if (servers.length <= targets.length + upToDate.length) return []

  const isOutdated = (version: string | undefined): boolean => version === undefined || isOlder(version, wanted)
  const outdated = servers.filter(({ version }) => isOutdated(version))
  // A rebuilt package can have a higher version than the program in it.
  const rebuilt = upToDate.filter(({ machine, facts }) =>
    isOutdated(machine?.status?.agentVersion ?? facts?.installed?.version),
  )
  const accountedFor = [...targets, ...rebuilt]
  if (outdated.length <= accountedFor.length) return []

  const knownAddresses = accountedFor.flatMap(({ facts }) => facts?.addresses ?? [])
  return outdated.map(({ address }) => address).filter((address) => !knownAddresses.includes(address))
}
