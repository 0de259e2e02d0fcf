/** Rebalances the fleet when a rollout has ended. `status.rebalancePending` lets a new leader resume the work. */
import { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import type { Move } from '../rebalance/move.ts'
import { RebalanceError, rebalance } from '../rebalance/run.ts'
import type { UpdateOptions } from './options.ts'

const ENDED: readonly unknown[] = ['Complete', 'Incomplete', 'RolledBack']

export function createRebalancer(
  { client, events, log }: UpdateOptions,
  list: () => readonly Readonly<UpdatePolicy>[],
) {
  const isDue = ({ spec, status }: UpdatePolicy) =>
    spec.rebalance && status?.rebalancePending && ENDED.includes(status.phase)
  const findDue = () => (list().some(({ status }) => status?.grants?.length) ? undefined : list().find(isDue))
  const reconcile: Reconcile = async (_, { signal }) => {
    const policy = findDue()
    if (policy === undefined) return DONE
    const beforeMove = (): void => {
      if (!findDue()) throw new Error('a reboot or a change to the policy has interrupted the rebalance')
    }
    const afterMove = ({ group, from }: Move, machine: string): void => {
      const message = `moved ${group[0]?.name} from ${from} to ${machine}`
      events.record(policy, { type: 'Normal', reason: 'Rebalanced', message })
    }
    await rebalance({ client, signal, beforeMove, afterMove, timeoutMs: 300_000 }).catch((error: unknown) => {
      if (!(error instanceof RebalanceError)) throw error
      events.record(policy, { type: 'Warning', reason: 'RebalanceFailed', message: error.message })
    })
    const body = { status: { rebalancePending: null } }
    await client.patch(UpdatePolicy, policy.metadata.name, { type: 'merge', subresource: 'status', body, signal })
    return DONE
  }
  return createController({ name: 'rebalance', reconcile, log, timeoutMs: 3_600_000 })
}
