/** A restored server names an earlier holder of an exclusive Unit, and the present holder cannot learn of that. */
import { awaitConvergence } from '../invariants/convergence.ts'
import type { Operator } from '../operator/operator.ts'
import { ExclusiveUnit } from '../operator/stateless.ts'
import { eventually } from '../operator/waits.ts'
import type { Scenario } from './scenario.ts'

async function play(operator: Operator): Promise<void> {
  const { fleet } = operator
  const leader = new ExclusiveUnit(operator)
  await operator.cordon('m2')
  await leader.apply()
  await awaitConvergence(operator)
  const backup = await fleet.server.storage.read()
  await operator.uncordon('m2')
  await operator.drain('m1')
  await eventually('the move', () => leader.tasks.some(({ host }) => host.name === 'm2'))
  // Otherwise the outcome would depend on which agent reconnects first.
  fleet.partition('m2')
  fleet.restoreServer(backup)
  await eventually('the return', () => leader.tasks.some(({ host }) => host.name === 'm1'))
}

export const RESTORED_HOLDER: Scenario = { name: 'exclusive/restored-server', play }
