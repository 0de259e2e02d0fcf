/** Explains why a server is down, from the conditions that the agent on its host reports. */
import type { Machine } from '../../../crds/machine/machine.ts'
import { findCondition } from '../../controller/conditions.ts'
import { SERVER_DOWN } from '../machines/server-down.ts'
import { isMachineReady } from '../machines/state.ts'

/** Undefined if the agent reports no cause, or if its report may be outdated. */
export function describeServerOutage(machine: Readonly<Machine>): string | undefined {
  if (!isMachineReady(machine)) return undefined
  const { metadata, status } = machine
  // A failed disk comes first, because the server may mistake it for damaged data.
  const disk = findCondition(status?.conditions, 'DiskFailure')
  const server = findCondition(status?.conditions, SERVER_DOWN)
  const causes = [
    ...(disk ? [`the disk of ${metadata.name} has failed: ${disk.message}`] : []),
    ...(server ? [`the server on ${metadata.name} is down: ${server.message}`] : []),
  ]
  return causes.length > 0 ? causes.join('; ') : undefined
}
