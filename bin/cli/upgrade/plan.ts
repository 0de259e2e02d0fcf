/** Decides which hosts get a package, and in which order. Pure. */
import type { Machine } from '../../../crds/machine/machine.ts'
import { isOlder } from '../../../crds/update-policy/release.ts'
import type { DebianPackage } from '../../../lib/os/debian-package.ts'
import { stageSize, stagesOf } from '../../../lib/update/stages.ts'

export interface Host {
  readonly name: string
  /** Undefined for the host of this command, if it is a server without an agent. */
  readonly machine: Readonly<Machine> | undefined
  /** The output of `inspect` in upgrade-host.sh. It has no `version` unless the services run from the package. */
  readonly facts: Readonly<Record<string, string | undefined>>
  /** Why the host could not be inspected. */
  readonly error?: string
}

/** An API server as it reports itself. 0.2.0 reports no version. */
export type Server = { readonly address: string; readonly version: string | undefined }
export type Target = Host & { readonly file: DebianPackage; readonly migratesStore: boolean }

/** Those of 0.1.0 and 0.2.0, whose packages do not declare them. */
const UNDECLARED_FORMATS = 'embedded=4 etcd=2'

/** Moves the host of the controllers' leader to the end, so that the leader changes once, and to the new version. */
export function leaderLast(hosts: readonly Host[], leaderIdentity?: string | null): Host[] {
  const isLeader = (host: Host) => isServer(host) && host.facts.hostname === leaderIdentity?.replace(/-\d+$/, '')
  return hosts.toSorted((one, other) => Number(isLeader(one)) - Number(isLeader(other)))
}

export const isServer = ({ facts }: Host): boolean => facts.services?.includes('flotilla-server') ?? false

/** `errors` are about hosts that need version `wanted` but cannot get it, and `notes` about those that do not. */
export function planUpgrade(
  hosts: readonly Host[],
  servers: readonly Server[],
  packages: readonly DebianPackage[],
  wanted: string,
): { targets: Target[]; notes: string[]; errors: string[] } {
  const [targets, notes, errors]: [Target[], string[], string[]] = [[], [], []]
  for (const host of [...hosts.filter(isServer), ...hosts.filter((each) => !isServer(each))]) {
    const { version, order, status, architecture } = host.facts
    const file = packages.find((each) => each.architecture === architecture)
    const refuse = (message: string) => errors.push(`${host.name}: ${message}`)
    if (host.error !== undefined) refuse(host.error)
    else if (version === undefined) notes.push(`${host.name}: skipped, because it does not run the Debian package`)
    else if (order === 'newer') refuse(`runs ${version}, which is newer than the package; downgrades are not supported`)
    else if (!status?.endsWith(' ok installed')) refuse(`dpkg reports "${status}"; reinstall the package there`)
    else if (order === 'same') notes.push(`${host.name}: already has ${version}`)
    else if (status.startsWith('hold')) refuse('the package is on hold; run "apt-mark unhold flotilla" there')
    else if (file === undefined) refuse(`needs a package for ${architecture}; pass one for each architecture`)
    else targets.push({ ...host, file, migratesStore: isServer(host) && migratesStore(host, file) })
  }
  const missing = findMissingServers(hosts.filter(isServer), targets.filter(isServer), servers, wanted)
  if (missing.length === 0) return { targets, notes, errors }
  const remedy = 'fix any errors above; on a server without an agent, run this command as root or join it as a machine'
  errors.push(`the servers must be upgraded first, but ${missing.join(', ')} cannot be upgraded from here; ${remedy}`)
  return { targets: targets.filter(({ machine }) => machine === undefined), notes, errors }
}

function migratesStore({ facts: { store, formats } }: Host, { fields }: DebianPackage): boolean {
  const formatIn = (text?: string) => (text || UNDECLARED_FORMATS).split(' ').find((w) => w.startsWith(`${store}=`))
  return formatIn(formats) !== formatIn(fields.get('Flotilla-Store-Formats'))
}

/** Names the outdated servers that are not among `targets`. They are counted, because addresses need not match. */
function findMissingServers(found: Host[], targets: Host[], servers: readonly Server[], wanted: string): string[] {
  const isOutdated = (version: string | undefined) => version === undefined || isOlder(version, wanted)
  const outdated = servers.filter(({ version }) => isOutdated(version))
  const current = found.filter(({ facts }) => facts.order === 'same')
  // A rebuilt package can have a higher version than the program in it.
  const rebuilt = current.filter(({ machine, facts }) => isOutdated(machine?.status?.agentVersion ?? facts.version))
  const reached = [...targets, ...rebuilt]
  if (outdated.length <= reached.length || servers.length <= targets.length + current.length) return []
  const addresses = reached.flatMap(({ facts }) => facts.addresses?.split(' ') ?? [])
  return outdated.flatMap(({ address }) => (addresses.includes(address) ? [] : address))
}

/** How many of the machines have been upgraded at the end of each of the updater's default stages. */
export const machineStages = (count: number): number[] => stagesOf({}).map((stage) => stageSize(stage, count))
