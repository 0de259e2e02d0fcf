/** Gathers the facts about a listed host, without changing it. */
import { contains, parseEnclosingRange } from '../../../../crds/subnet/ipv4-range.ts'
import { parseRouteTable, type UsedRange } from '../../../../lib/os/host-networks.ts'
import type { Candidate } from '../candidate.ts'
import { loadScript, networkCommand, parseFields, parseList } from '../scripts.ts'
import type { FleetState } from './fleet-state.ts'

export type PackageName = 'etcd-server' | 'docker.io' | 'haproxy' | 'wireguard-tools' | 'wireguard-go'

export interface PackageVersion {
  readonly version: string
  /** False if it is apt's candidate. */
  readonly isInstalled: boolean
}

export interface ListeningSocket {
  readonly protocol: string
  readonly address: string
  readonly port: number
  readonly service: string | undefined
  /** Undefined for the sockets of the kernel's tunnel devices. */
  readonly program: string | undefined
}

export interface HostFacts {
  readonly machineId: string | undefined
  readonly bootId: string | undefined
  /** A join has at least begun. */
  readonly hasMachineKey: boolean
  /** Those of its interfaces. */
  readonly addresses: readonly string[]
  readonly networks: readonly UsedRange[]
  readonly sockets: readonly ListeningSocket[]
  /** By directory. */
  readonly freeMiB: ReadonlyMap<string, number>
  /** Has no entry for a package that is neither installed nor available. */
  readonly packages: Partial<Record<PackageName, PackageVersion>>
  /** The package lists could not be downloaded, so `packages` may be incomplete. */
  readonly hasAptFailed: boolean
  readonly hasDockerSnap: boolean
  readonly hasKernelWireguard: boolean
  readonly hasTun: boolean
}

export interface ExaminedHost extends Candidate {
  /** False if the fleet has its Machine already. */
  readonly becomesMachine: boolean
  readonly facts: HostFacts
}

export async function examineHost(candidate: Candidate, fleet: FleetState): Promise<ExaminedHost> {
  const { host, becomesServer } = candidate
  const becomesMachine = !fleet.machines.some(({ metadata }) => metadata.name === host.machineName)
  const packages: PackageName[] = []
  if (becomesServer) packages.push('etcd-server')
  if (becomesMachine) packages.push('docker.io', 'haproxy')
  if (becomesMachine && fleet.backend === 'wireguard') packages.push('wireguard-tools', 'wireguard-go')
  const output = await host.run(loadScript('facts', packages) + networkCommand('sockets'))
  return { ...candidate, becomesMachine, facts: parseFacts(output) }
}

export function parseFacts(output: string): HostFacts {
  const fields = parseFields(output)
  const rows = (name: string): string[][] => parseList(output, name).map((line) => line.split(' '))
  const addresses = fields.addresses?.trim().split(' ') ?? []
  const packages = rows('package').map(([name, state, version]) => [
    name,
    { version, isInstalled: state === 'installed' },
  ])
  return {
    machineId: fields.machineId,
    bootId: fields.bootId,
    hasMachineKey: fields.hasMachineKey === 'yes',
    addresses,
    networks: parseNetworks(parseList(output, 'route'), addresses),
    sockets: rows('socket').map(parseSocket),
    freeMiB: new Map(rows('freeMiB').map(([path = '', free = '']) => [path, Number.parseInt(free, 10)])),
    packages: Object.fromEntries(packages),
    hasAptFailed: fields.hasAptFailed === 'yes',
    hasDockerSnap: fields.hasDockerSnap === 'yes',
    hasKernelWireguard: fields.hasKernelWireguard === 'yes',
    hasTun: fields.hasTun === 'yes',
  }
}

/** A route without a gateway that contains one of the host's addresses is the network of an interface. */
function parseNetworks([header, ...routes]: readonly string[], addresses: readonly string[]): UsedRange[] {
  const own = addresses.flatMap((address) => parseEnclosingRange(`${address}/32`) ?? [])
  return routes.flatMap((route) => {
    const { used, gateways } = parseRouteTable(`${header}\n${route}`)
    return used.map((network) => {
      const isAttached = gateways.length === 0 && own.some((address) => contains(network.range, address))
      return { ...network, isRemote: !isAttached }
    })
  })
}

function parseSocket([protocol = '', address = '', port, service, program]: readonly string[]): ListeningSocket {
  return {
    protocol,
    address,
    port: Number(port),
    service: service === '-' ? undefined : service,
    program: program === '-' ? undefined : program,
  }
}
