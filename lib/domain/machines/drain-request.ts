/** The state of a request to move a machine's volumes or to remove it. Pure; runs in browsers too. */
import type { DrainRequest, DrainStatus } from '../../../crds/machine/drain-fields.ts'
import type { Machine } from '../../../crds/machine/machine.ts'

type Subject = Readonly<Pick<Machine, 'spec' | 'status'>>

/** Differs for a later machine with the same name. */
export function requestKey({ metadata, spec }: Readonly<Machine>): string {
  return `${metadata.uid}/${spec?.drain?.id}`
}

/** Undefined without a request, and until a controller has seen it. */
export function requestStatus({ spec, status }: Subject): DrainStatus | undefined {
  return status?.drain?.id === spec?.drain?.id ? status?.drain : undefined
}

/** The request, unless it has finished or was canceled. */
export function activeRequest(machine: Subject): DrainRequest | undefined {
  const phase = requestStatus(machine)?.phase
  const isActive = machine.spec?.unschedulable && phase !== 'Succeeded' && phase !== 'Failed'
  return isActive ? machine.spec?.drain : undefined
}

export function hasActiveRequest(machine: Subject): boolean {
  return activeRequest(machine) !== undefined
}

export function hasFailedRequest(machine: Subject): boolean {
  return requestStatus(machine)?.phase === 'Failed'
}

/** Nothing may drain such a machine, because its Units would start elsewhere without their state. */
export function isMovingVolumes(machine: Subject): boolean {
  const phase = requestStatus(machine)?.phase
  return activeRequest(machine)?.moveVolumes === true && phase !== 'Draining' && phase !== 'Removing'
}
