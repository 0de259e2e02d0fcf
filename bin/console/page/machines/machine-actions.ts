/** Machine actions, equivalent to `flotilla cordon`, `uncordon`, `drain` and `reboot`. */
import { h } from 'preact'
import { REBOOT_REQUEST } from '../../../../crds/keys/machines.ts'
import { isDraining, withDrain, withoutDrain } from '../../../../crds/machine/drain.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { hasActiveRequest } from '../../../../lib/domain/machines/drain-request.ts'
import { wantsReboot } from '../../../../lib/domain/update/reboot-locks.ts'
import type { Action } from '../components/actions.tsx'
import { DryRunResult } from '../components/dry-run-result.tsx'
import { patchWithRetry } from '../data/patch-with-retry.ts'

export const MACHINES = '/apis/flotilla.dev/v1/machines'

/** A reboot can be requested only if the machine has a `policy` to grant it a reboot lock. */
export function machineActions(machine: Machine, units: number, policy: UpdatePolicy | undefined): Action[] {
  const { name } = machine.metadata
  const isToReboot = wantsReboot(machine)
  return [
    machine.spec?.unschedulable ? uncordon(name) : cordon(name),
    ...(isDraining(machine) || hasActiveRequest(machine) ? [] : [drain(name, units)]),
    ...(isToReboot ? [cancelReboot(name)] : policy ? [requestReboot(name, policy.metadata.name)] : []),
  ]
}

type PatchBuilder = (machine: Machine) => { readonly metadata?: object; readonly spec?: object }

function action(name: string, title: string, effect: string, buildPatch: PatchBuilder, isDangerous = false): Action {
  const path = `${MACHINES}/${encodeURIComponent(name)}`
  return {
    title,
    targetName: name,
    isDangerous,
    effect: [effect, h(DryRunResult, { tries: () => patchWithRetry(path, buildPatch, { dryRun: true }) })],
    permission: { verb: 'patch', group: 'flotilla.dev', resource: 'machines', name },
    run: () => patchWithRetry(path, buildPatch),
  }
}

function cordon(name: string): Action {
  const effect = 'No new units or pods are scheduled on the machine. Existing ones keep running.'
  return action(name, 'Cordon', effect, () => ({ spec: { unschedulable: true } }))
}

export function uncordon(name: string): Action {
  return action(
    name,
    'Uncordon',
    'The machine becomes schedulable, and any drain or removal stops. Workloads do not move back.',
    (machine) => ({
      spec: { unschedulable: false, taints: withoutDrain(machine) },
    }),
  )
}

function drain(name: string, units: number): Action {
  const what = units === 1 ? '1 unit' : `${units} units`
  const effect = `The machine's ${what} and its pods move to other machines, a few at a time. Volumes and unit state do not move. The machine stays unschedulable until it is uncordoned.`
  const buildPatch: PatchBuilder = (machine) => ({
    spec: { unschedulable: true, taints: withDrain(machine), ...(!hasActiveRequest(machine) && { drain: null }) },
  })
  return action(name, 'Drain', effect, buildPatch, true)
}

function requestReboot(name: string, policy: string): Action {
  const effect = `When UpdatePolicy ${policy} grants it a reboot lock, the machine is drained and rebooted, and then becomes schedulable again.`
  const buildPatch: PatchBuilder = ({ status }) => {
    if (status?.bootID === undefined) throw new Error(`the agent on ${name} has not reported its boot ID yet`)
    return { metadata: { annotations: { [REBOOT_REQUEST]: status.bootID } } }
  }
  return action(name, 'Request reboot', effect, buildPatch, true)
}

function cancelReboot(name: string): Action {
  const effect = 'The machine does not reboot, unless it is already rebooting or an update requires it.'
  return action(name, 'Cancel reboot', effect, () => ({ metadata: { annotations: { [REBOOT_REQUEST]: null } } }))
}

export function label(name: string, labels: Readonly<Record<string, string>>): Action {
  const text = Object.entries(labels).map(([key, value]) => `${key}=${value}`)
  return {
    ...action(
      name,
      `Label ${name} ${text.join(' ')}`,
      `Units that require ${text.join(' and ')} can be scheduled on the machine.`,
      () => ({
        metadata: { labels },
      }),
    ),
    targetName: '',
  }
}
