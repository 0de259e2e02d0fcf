/** Finds the reboots that are in progress. Pure. */
import type { Machine } from '../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { isMachineReady } from '../machines/state.ts'
import type { Phase } from './members.ts'
import { holderOf, rebootLocksOf } from './reboot-locks.ts'

/** Phases in which the machine is about to reboot or has not finished its trial. */
export const REBOOTING_PHASES: ReadonlySet<Phase | undefined> = new Set<Phase>([
  'Activating',
  'Rebooting',
  'Trial',
  'Soaking',
  'RollingBack',
])

/** How long an upgrade waits for a reboot before it reports that it is stuck. */
export const REBOOT_WAIT_MS = 30 * 60_000

/** Names one reboot in progress, whichever client requested it. */
export function findReboot(
  policies: readonly Readonly<UpdatePolicy>[],
  machines: readonly Readonly<Machine>[],
): string | undefined {
  for (const policy of policies) {
    const [holder] = rebootLocksOf(policy).holders
    if (holder === undefined) continue
    const name = machines.find((machine) => holderOf(machine) === holder)?.metadata.name ?? holder
    return `the reboot of ${name}, which holds a lock of UpdatePolicy ${policy.metadata.name}`
  }
  const updating = machines.filter(isMachineReady).find(({ status }) => REBOOTING_PHASES.has(status?.update?.phase))
  return updating && `the reboot of ${updating.metadata.name}`
}
