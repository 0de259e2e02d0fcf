/** Decides which hosts get a package, and in which order. Pure. */
import type { Machine } from '../../../crds/machine/machine.ts'
import { isOlder } from '../../../crds/update-policy/release.ts'
import type { DebianPackage } from '../../../lib/os/debian-package.ts'
import { stageSize, stagesOf } from '../../../lib/update/stages.ts'

/** The output of `inspect` in upgrade-host.sh. Lists are separated by spaces. */
export interface Facts {
  /** Flotilla's active systemd services. */
  readonly services?: string
  /** Set while an upgrade is in progress. */
  readonly busy?: string
  /** The installed version. This and the following fields are set only if the services run from the package. */
  readonly version?: string
  /** Whether the installed version is `older` or `newer` than the wanted one, or the `same`. */
  readonly order?: string
  /** dpkg's Status field, such as `install ok installed`. */
  readonly status?: string
  readonly architecture?: string
  readonly hostname?: string
  readonly addresses?: string
  /** `embedded` or `etcd`. */
  readonly store?: string
  /** The store formats of the installed package, such as `embedded=4 etcd=2`. */
  readonly formats?: string
}

export interface Host {
  readonly name: string
  /** Undefined for the host of this command, if it is a server without an agent. */
  readonly machine: Readonly<Machine> | undefined
  readonly facts: Facts
  /** Why the host could not be inspected. */
  readonly error?: string
}

/** An API server as it reports itself. 0.2.0 reports no version. */
export interface Server {
  readonly address: string
  readonly version: string | undefined
}

export interface Target extends Host {
  readonly file: DebianPackage
  readonly migratesStore: boolean
}

export interface Plan {
  /** In the order of the rollout. */
  readonly targets: readonly Target[]
  /** About the hosts that do not need the package. */
  readonly notes: readonly string[]
  /** About the hosts that need the package but cannot get it. */
  readonly errors: readonly string[]
}

type Decision =
  | { readonly do: 'upgrade'; readonly file: DebianPackage }
  | { readonly do: 'skip' | 'refuse'; readonly reason: string }

/** Those of 0.1.0 and 0.2.0, whose packages do not declare them. */
const UNDECLARED_FORMATS = 'embedded=4 etcd=2'

export function isServer({ facts }: Host): boolean {
  return facts.services?.includes('flotilla-server') ?? false
}

/** Moves the host of the controllers' leader to the end, so that the leader changes once, and to the new version. */
export function leaderLast(hosts: readonly Host[], leaderIdentity: string | undefined): Host[] {
  const leaderHostname = leaderIdentity?.replace(/-\d+$/, '')
  const isLeader = (host: Host): boolean => isServer(host) && host.facts.hostname === leaderHostname
  return [...hosts.filter((host) => !isLeader(host)), ...hosts.filter(isLeader)]
}

/** Servers come first. If an outdated server is out of reach, only a local server without an agent is upgraded. */
export function planUpgrade(
  hosts: readonly Host[],
  servers: readonly Server[],
  packages: readonly DebianPackage[],
  wanted: string,
): Plan {
  const serverHosts = hosts.filter(isServer)
  const machineHosts = hosts.filter((host) => !isServer(host))
  const targets: Target[] = []
  const notes: string[] = []
  const errors: string[] = []
  for (const host of [...serverHosts, ...machineHosts]) {
    const decision = decide(host, packages)
    if (decision.do === 'upgrade') targets.push(toTarget(host, decision.file))
    else if (decision.do === 'skip') notes.push(`${host.name}: ${decision.reason}`)
    else errors.push(`${host.name}: ${decision.reason}`)
  }

  const missing = findMissingServers(serverHosts, targets.filter(isServer), servers, wanted)
  if (missing.length === 0) return { targets, notes, errors }
  const remedy = 'fix any errors above; on a server without an agent, run this command as root or join it as a machine'
  errors.push(`the servers must be upgraded first, but ${missing.join(', ')} cannot be upgraded from here; ${remedy}`)
  return { targets: targets.filter(({ machine }) => machine === undefined), notes, errors }
}

/** How many of the machines have been upgraded at the end of each of the updater's default stages. */
export function machineStages(count: number): number[] {
  return stagesOf({}).map((stage) => stageSize(stage, count))
}

function decide({ facts, error }: Host, packages: readonly DebianPackage[]): Decision {
  const skip = (reason: string): Decision => ({ do: 'skip', reason })
  const refuse = (reason: string): Decision => ({ do: 'refuse', reason })
  const { version, order, status, architecture } = facts
  if (error !== undefined) return refuse(error)
  if (version === undefined) return skip('skipped, because it does not run the Debian package')
  if (order === 'newer') return refuse(`runs ${version}, which is newer than the package; downgrades are not supported`)
  if (!status?.endsWith(' ok installed')) return refuse(`dpkg reports "${status}"; reinstall the package there`)
  if (order === 'same') return skip(`already has ${version}`)
  if (status.startsWith('hold')) return refuse('the package is on hold; run "apt-mark unhold flotilla" there')
  const file = packages.find((candidate) => candidate.architecture === architecture)
  if (file === undefined) return refuse(`needs a package for ${architecture}; pass one for each architecture`)
  return { do: 'upgrade', file }
}

function toTarget(host: Host, file: DebianPackage): Target {
  const { store, formats } = host.facts
  const installedFormat = findStoreFormat(formats, store)
  const newFormat = findStoreFormat(file.fields.get('Flotilla-Store-Formats'), store)
  return { ...host, file, migratesStore: isServer(host) && installedFormat !== newFormat }
}

function findStoreFormat(formats: string | undefined, store: string | undefined): string | undefined {
  const entries = (formats || UNDECLARED_FORMATS).split(' ')
  return entries.find((entry) => entry.startsWith(`${store}=`))
}

/** Names the outdated servers that are not among `targets`. They are counted, because addresses need not match. */
function findMissingServers(
  serverHosts: readonly Host[],
  targets: readonly Host[],
  servers: readonly Server[],
  wanted: string,
): string[] {
  const upToDate = serverHosts.filter(({ facts }) => facts.order === 'same')
  if (servers.length <= targets.length + upToDate.length) return []

  const isOutdated = (version: string | undefined): boolean => version === undefined || isOlder(version, wanted)
  const outdated = servers.filter(({ version }) => isOutdated(version))
  // A rebuilt package can have a higher version than the program in it.
  const rebuilt = upToDate.filter(({ machine, facts }) => isOutdated(machine?.status?.agentVersion ?? facts.version))
  const accountedFor = [...targets, ...rebuilt]
  if (outdated.length <= accountedFor.length) return []

  const knownAddresses = accountedFor.flatMap(({ facts }) => facts.addresses?.split(' ') ?? [])
  return outdated.map(({ address }) => address).filter((address) => !knownAddresses.includes(address))
}
