/** Reboots, OS updates and upgrades of Flotilla. */
import { summarizeReboot } from '../../../crds/machine/last-reboot.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import { type Detector, type Finding, toRef } from './detector.ts'

export const machineChanges: Detector<Machine> = {
  kind: Machine,
  isRelevant: () => true,
  detect: (before, after) => [...findReboot(before, after), ...findNewVersions(before, after)],
}

function findReboot({ status: before }: Readonly<Machine>, machine: Readonly<Machine>): Finding[] {
  const { bootID, lastReboot } = machine.status ?? {}
  if (!before?.bootID || !bootID || bootID === before.bootID) return []
  const common = { type: 'Reboot', object: toRef(machine), machine: machine.metadata.name } as const
  // Agents up to 0.4.0 report only the boot ID.
  if (lastReboot === undefined || sameJson(lastReboot, before.lastReboot))
    return [{ ...common, reason: 'Rebooted', summary: 'rebooted' }]
  const { bootTime, downTime = bootTime } = lastReboot
  const reason = lastReboot.reason === 'Crash' ? 'HostCrashed' : 'Rebooted'
  return [{ ...common, reason, summary: summarizeReboot(lastReboot), start: downTime, end: bootTime }]
}

function findNewVersions({ status: before }: Readonly<Machine>, machine: Readonly<Machine>): Finding[] {
  const { status: after } = machine
  const versions = [
    { reason: 'Upgraded', name: 'Flotilla', from: before?.agentVersion, to: after?.agentVersion },
    { reason: 'OSUpdated', name: 'OS release', from: before?.osVersion, to: after?.osVersion },
    { reason: 'KernelUpdated', name: 'kernel', from: before?.kernelVersion, to: after?.kernelVersion },
  ]
  return versions
    .filter(({ from, to }) => from && to && from !== to)
    .map(({ reason, name, from, to }) => {
      const summary = `changed from ${name} ${from} to ${to}`
      return { type: 'Deployment', object: toRef(machine), reason, summary }
    })
}
