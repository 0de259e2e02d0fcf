/** A machine's readiness. */

import type { Machine } from '../../../crds/machine/machine.ts'
import { DOCKER_DISK, findDiskFailure, type MachineConditions } from '../../../crds/machine/machine-faults.ts'
import { findCondition } from '../../controller/conditions.ts'

/** Whether the machine exists, renews its lease and can run workloads. */
export function isMachineReady(machine: MachineConditions | undefined): boolean {
  return findCondition(machine?.status?.conditions, 'Ready')?.status === 'True'
}

/** Whether the agent has reported that its machine is about to reboot, and has not reported the next boot yet. */
export function hasAnnouncedReboot({ status }: Readonly<Machine>): boolean {
  return status?.update?.phase === 'Rebooting'
}

/** Whether the machine is ready, and can read the data that it stores. */
export function isMachineReadable(machine: MachineConditions | undefined): boolean {
  const failure = findDiskFailure(machine)
  return (
    isMachineReady(machine) &&
    (failure === undefined || failure.reason === 'ReadOnly' || failure.reason === DOCKER_DISK)
  )
}

/** Whether the machine is known to be unable to send its data. False until it has a Ready condition. */
export function isKnownUnreadable(machine: MachineConditions | undefined): boolean {
  return findCondition(machine?.status?.conditions, 'Ready') !== undefined && !isMachineReadable(machine)
}

/** Whether the machine is ready, and can store data. */
export function isMachineWritable(machine: MachineConditions | undefined): boolean {
  return isMachineReady(machine) && findDiskFailure(machine) === undefined
}
