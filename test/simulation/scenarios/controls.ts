/** Each control removes one protection, and passes only if its invariant reports that. */
import { PodDisruptionBudget } from '../../../crds/index.ts'
import { awaitConvergence } from '../invariants/convergence.ts'
import { NAMESPACE } from '../operator/manifests.ts'
import type { Operator } from '../operator/operator.ts'
import type { Stateful } from '../operator/stateful.ts'
import { WebDeployment } from '../operator/stateless.ts'
import { waitForUndoPeriod } from '../operator/volumes.ts'
import { expectStored, moveAndWrite } from './contents.ts'
import { forEachKind, type Scenario } from './scenario.ts'
import { failOverExclusiveUnit } from './sweeps.ts'

async function moveWithoutFinalPass(workload: Stateful): Promise<void> {
  workload.operator.fleet.defects.add('no final pass')
  await moveAndWrite(workload)
  await waitForUndoPeriod(workload)
  await workload.operator.fleet.skipDays(8)
  await expectStored(workload, 'm2: new')
}

function failOverWithoutFence(operator: Operator, beginSweep: () => void): Promise<void> {
  operator.fleet.defects.add('no fence')
  return failOverExclusiveUnit(operator, beginSweep)
}

async function evictWithoutBudget(operator: Operator): Promise<void> {
  const web = new WebDeployment(operator)
  await web.apply()
  await awaitConvergence(operator)
  await operator.admin.delete(PodDisruptionBudget, web.name, { namespace: NAMESPACE })
  await web.evictAll()
}

async function rollOutWithoutControllers(operator: Operator): Promise<void> {
  const web = new WebDeployment(operator)
  await web.apply()
  await awaitConvergence(operator)
  operator.fleet.controllers.stop()
  await web.rollOut()
  await awaitConvergence(operator, 30_000)
}

export const CONTROLS: readonly Scenario[] = [
  ...forEachKind({ name: 'control/data', expected: [/^stale:/, /^erased:/] }, moveWithoutFinalPass),
  { name: 'control/exclusive', expected: [/^exclusive:/], play: failOverWithoutFence },
  { name: 'control/budget', expected: [/^budget:/], play: evictWithoutBudget },
  {
    name: 'control/convergence',
    expected: [/^convergence: web needs 3 of version 2/],
    play: rollOutWithoutControllers,
  },
]
