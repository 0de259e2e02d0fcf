/** The conditions of a machine that is Ready, but cannot write to its disk or manage containers. */
import type { Condition } from '../kind/metadata.ts'
import { isOutOfService } from './isolation.ts'
import type { Isolation } from './isolation-fields.ts'

/** A disk that the machine needs has failed. Exists only while True. */
export const DISK_FAILURE = 'DiskFailure'
/** A disk that stores only some volumes has failed, which affects no other workload. Exists only while True. */
export const VOLUME_DISK_FAILURE = 'VolumeDiskFailure'
export const DISK_CONDITIONS: readonly string[] = [DISK_FAILURE, VOLUME_DISK_FAILURE]

export type DiskFailureReason = 'ReadOnly' | 'IOError' | 'Hung'
/** Replaces IOError and Hung if only Docker's own disk has failed, so that the volumes are still readable. */
export const DOCKER_DISK = 'DockerDisk'

export interface MachineConditions {
  readonly status?: { readonly conditions?: readonly Condition[] | undefined } | undefined
}

export function findDiskFailure(machine: MachineConditions | undefined): Condition | undefined {
  return machine?.status?.conditions?.find(({ type, status }) => type === DISK_FAILURE && status === 'True')
}

/** A machine that runs only units needs no Docker, so its absence is not a failure. */
export function findDockerFailure(machine: MachineConditions | undefined): Condition | undefined {
  const docker = machine?.status?.conditions?.find(({ type }) => type === 'DockerReady')
  return docker?.status === 'False' && docker.reason !== 'NoDocker' ? docker : undefined
}

/** The condition that prevents the machine from starting pods. A failed disk comes first, because it also breaks Docker. */
export function findPodFault(machine: MachineConditions | undefined): Condition | undefined {
  return findDiskFailure(machine) ?? findDockerFailure(machine)
}

/** A predicate for the machine's name. It has no paths, because tenants read it. */
export function describeFault({ type, reason }: Condition): string {
  return type === DISK_FAILURE ? `has a failed disk (${reason})` : 'cannot manage containers (Docker is not working)'
}

export type MachineFaults = MachineConditions & { readonly status?: { readonly isolation?: Isolation | undefined } }

/** The reason of the machine's most serious disk or Docker fault, or else the phase of its isolation. */
export function summarizeFault(machine: MachineFaults): string | undefined {
  if (findDiskFailure(machine)) return DISK_FAILURE
  if (findDockerFailure(machine)) return 'DockerNotReady'
  const { conditions = [], isolation } = machine.status ?? {}
  if (conditions.some(({ type }) => type === VOLUME_DISK_FAILURE)) return VOLUME_DISK_FAILURE
  return isOutOfService(isolation) ? isolation.phase : undefined
}
