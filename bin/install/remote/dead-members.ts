/** The check for unreachable etcd members, through the fleet's `flotilla` command. */
import { explainDeadMembers } from '../dead-members.ts'
import type { RunFlotilla } from './fleet.ts'
import { listEtcdMembers, listMachines } from './objects.ts'

/** Resolves with why the hosts at `ownAddresses` cannot become servers now. Rejects without a managed etcd. */
export function findJoinBlocker(
  flotilla: RunFlotilla,
  ownAddresses: readonly string[],
  signal: AbortSignal,
): Promise<string | undefined> {
  return explainDeadMembers(
    {
      readMembers: () => listEtcdMembers(flotilla),
      readMachines: () => listMachines(flotilla),
      ownAddresses,
    },
    signal,
  )
}
