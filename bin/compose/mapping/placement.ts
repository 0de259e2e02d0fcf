/** Keeps services that share volumes on one machine, and a service that uses a machine's files on that machine. Pure. */

import { architecture } from '../../../crds/kubernetes/node-labels.ts'
import { isWithin } from '../../../lib/domain/compose/names.ts'
import type { ServiceContext, ServicePart } from './context.ts'
import { EXTENSION } from './extension.ts'
import { isMachineSpecific } from './mounts.ts'
import { listClaims, type ResolvedMount } from './storage.ts'

export interface MountedService {
  readonly context: ServiceContext
  readonly mounts: readonly ResolvedMount[]
}

export interface Placement {
  /** The claim that every pod of the group declares. The scheduler keeps the pods of one claim together. */
  readonly anchorClaim: string | undefined
  readonly machine: string | undefined
}

export const MACHINE_LABEL = 'kubernetes.io/hostname'
const MACHINE_KEY = `${EXTENSION}.machine`
const DOCKER_SOCKETS = ['/var/run/docker.sock', '/run/docker.sock']

export function planPlacements(
  services: readonly MountedService[],
): { readonly service: MountedService; readonly placement: Placement }[] {
  return findGroups(services).flatMap((group) => {
    const placement = { anchorClaim: chooseAnchor(group), machine: chooseMachine(group) }
    return group.map((service) => ({ service, placement }))
  })
}

export function listClaimNames({ mounts }: MountedService): string[] {
  return [...new Set(listClaims(mounts).map(({ claimName }) => claimName))]
}

/** The connected components of services that share claims. */
export function findGroups(services: readonly MountedService[]): MountedService[][] {
  let groups: MountedService[][] = []
  for (const service of services) {
    const claimNames = listClaimNames(service)
    const connected = groups.filter((group) => group.flatMap(listClaimNames).some((name) => claimNames.includes(name)))
    groups = [...groups.filter((group) => !connected.includes(group)), [...connected.flat(), service]]
  }
  return groups
}

/** The claim with the most users changes the fewest pods: none, if all services of the group mount it. */
function chooseAnchor(group: readonly MountedService[]): string | undefined {
  const uses = group.flatMap(listClaimNames)
  const countUses = (name: string): number => uses.filter((other) => other === name).length
  return [...new Set(uses)].toSorted().toSorted((first, second) => countUses(second) - countUses(first))[0]
}

function listMachinePaths({ mounts }: MountedService): string[] {
  return mounts.flatMap(({ storage }) =>
    storage.type === 'host' && isMachineSpecific(storage.path) ? storage.path : [],
  )
}

/** A new or renamed service must find the files that the project already has at its paths. */
function locateMachinePaths(service: MountedService): string[] {
  const paths = listMachinePaths(service)
  return [...(service.context.fleet.machines?.byPath ?? [])]
    .filter(([used]) => paths.some((path) => isWithin(path, used) || isWithin(used, path)))
    .map(([, machine]) => machine)
}

function chooseMachine(group: readonly MountedService[]): string | undefined {
  const tied = group.filter((service) => service.context.extension.machine ?? listMachinePaths(service).length > 0)
  const [first] = tied
  if (first === undefined) return undefined
  const { fleet, report } = first.context
  const requested = [...new Set(group.flatMap(({ context }) => context.extension.machine ?? []))]
  if (requested.length > 1)
    report.refuse(
      MACHINE_KEY,
      `services that share volumes cannot run on ${requested.join(' and ')}; choose one machine`,
    )

  const dataMachines = group.flatMap(listClaimNames).flatMap((name) => fleet.machines?.byClaim.get(name) ?? [])
  const currentMachines = tied.flatMap(({ context }) => fleet.machines?.byWorkload.get(context.objectName) ?? [])
  const pathMachines = tied.flatMap(locateMachinePaths)
  const machine = requested[0] ?? currentMachines[0] ?? dataMachines[0] ?? pathMachines[0] ?? fleet.machines?.preferred
  if (machine !== undefined && fleet.machines?.names.includes(machine) === false)
    report.refuse(
      MACHINE_KEY,
      `the service belongs on ${machine}, which is not in the fleet; set this key to a machine that is`,
    )
  for (const service of tied) warnOfMachinePaths(service, machine)
  return machine
}

function warnOfMachinePaths(service: MountedService, machine: string | undefined): void {
  const { report, extension } = service.context
  const choice = extension.machine === undefined ? `; to choose the machine, set "${MACHINE_KEY}"` : ''
  const location = machine ?? 'whichever machine runs the service'
  for (const path of listMachinePaths(service)) {
    const consequence = DOCKER_SOCKETS.includes(path)
      ? `gives the service control of all pods on ${location}`
      : `is a path on ${location}: it is not copied from this host, moved or backed up`
    report.warn('volumes', `${path} ${consequence}${choice}`)
  }
}

export function mapNodeSelector({ service }: ServiceContext, { machine }: Placement): ServicePart {
  const [, platformArchitecture] = (service.platform ?? '').split('/')
  const nodeSelector = {
    ...(platformArchitecture && { 'kubernetes.io/arch': architecture(platformArchitecture) }),
    ...(machine !== undefined && { [MACHINE_LABEL]: machine }),
  }
  return Object.keys(nodeSelector).length > 0 ? { pod: { nodeSelector } } : {}
}
