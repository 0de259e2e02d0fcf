/** Reads a fleet's objects through `flotilla get`, which may run on a host if the API is not reachable from here. */

import { MACHINE_LEASES } from '../../../crds/group.ts'
import type { EndpointSlice, Lease, Service } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { publishedServiceRange } from '../../../crds/subnet/service-range.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import { SETTINGS_NAMESPACE, type SettingsNamespace } from '../../../lib/domain/access/fleet-settings.ts'
import { readSubnets, type SubnetAnalysis } from '../../../lib/domain/network/subnet-network.ts'
import type { MemberReport } from '../../../lib/domain/server-api/control-plane.ts'
import type { RunFlotilla } from './fleet.ts'

export function readSettings(flotilla: RunFlotilla): Promise<SettingsNamespace> {
  return get(flotilla, 'namespace', SETTINGS_NAMESPACE)
}

export function listMachines(flotilla: RunFlotilla): Promise<Machine[]> {
  return list(flotilla, 'machines.flotilla.dev')
}

export async function readPodNetwork(flotilla: RunFlotilla): Promise<SubnetAnalysis> {
  return readSubnets(await list<Subnet>(flotilla, 'subnets.flotilla.dev'))
}

export async function readServiceCidr(flotilla: RunFlotilla): Promise<string | undefined> {
  return publishedServiceRange(await get<Service>(flotilla, 'service', 'kubernetes', '-n', 'default'))?.cidr
}

/** Every server registers in these, whatever its store. */
export function listApiSlices(flotilla: RunFlotilla): Promise<EndpointSlice[]> {
  return list(flotilla, 'endpointslices', '-n', 'default', '-l', 'kubernetes.io/service-name=kubernetes')
}

/** Rejects without a managed etcd. */
export async function listEtcdMembers(flotilla: RunFlotilla): Promise<MemberReport[]> {
  return JSON.parse(await flotilla('cluster', 'members', '-o', 'json'))
}

/** The median of the machines' leases, or undefined if there is no machine. */
export async function readLeaseDurationMs(flotilla: RunFlotilla): Promise<number | undefined> {
  const leases = await list<Lease>(flotilla, 'leases', '-n', MACHINE_LEASES)
  const durations = leases.flatMap(({ spec }) => spec?.leaseDurationSeconds ?? []).map((seconds) => seconds * 1_000)
  return durations.toSorted((a, b) => a - b)[Math.floor(durations.length / 2)]
}

async function list<T>(flotilla: RunFlotilla, ...args: string[]): Promise<T[]> {
  const { items } = await get<{ items: T[] }>(flotilla, ...args)
  return items
}

async function get<T>(flotilla: RunFlotilla, ...args: string[]): Promise<T> {
  return JSON.parse(await flotilla('get', ...args, '-o', 'json'))
}
