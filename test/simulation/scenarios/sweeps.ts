/** The long operations, each of which must survive a crash after any of its writes. */
import assert from 'node:assert/strict'
import { PersistentVolume, Unit } from '../../../crds/index.ts'
import type { Task } from '../fleet/model.ts'
import { awaitConvergence } from '../invariants/convergence.ts'
import type { Operator } from '../operator/operator.ts'
import { ClaimWorkload, type Stateful } from '../operator/stateful.ts'
import { ExclusiveUnit, GlobalUnit, requestRestart, UnitSet, WebDeployment } from '../operator/stateless.ts'
import { attemptTransfer, backUp, discard, waitForKeptCopy } from '../operator/volumes.ts'
import { eventually } from '../operator/waits.ts'
import type { Victim } from '../protocol.ts'
import { expectRunning, expectStored, moveAndWrite, startOnFirstMachine, writeLabel } from './contents.ts'
import { forEachKind, type Scenario } from './scenario.ts'

const DAEMONS: readonly Victim[] = ['controllers', 'server', 'agent-m1', 'agent-m2']
const EVERYTHING: readonly Victim[] = [...DAEMONS, 'machine-m1', 'machine-m2']
const WITHOUT_M2 = EVERYTHING.filter((victim) => !victim.endsWith('-m2'))

/** Returns whether the transfer has succeeded. Only the loss of a machine may fail it. */
async function transferDespiteCrash(...[workload, spec]: Parameters<typeof attemptTransfer>): Promise<boolean> {
  const { phase, message } = await attemptTransfer(workload, spec)
  const hasLostMachine = workload.operator.fleet.crashed.some((victim) => victim.startsWith('machine-'))
  assert.ok(phase === 'Succeeded' || hasLostMachine, message)
  await awaitConvergence(workload.operator)
  return phase === 'Succeeded'
}

/** The workload ends on the target if the move succeeds, and otherwise on the source. No other copy remains. */
async function move(workload: Stateful, beginSweep: () => void): Promise<void> {
  const { operator } = workload
  beginSweep()
  const hasMoved = await transferDespiteCrash(workload, { machineName: 'm2' })
  const expected = hasMoved ? 'm2: old' : 'm1: old'
  await expectRunning(workload, expected)
  if (hasMoved) {
    const source = await waitForKeptCopy(workload)
    if ((await discard(workload, source, 'IfSafe')) === 'refused') {
      // The crash has taken the target down during the discard.
      await awaitConvergence(operator)
      assert.equal(await discard(workload, source, 'IfSafe'), 'discarded')
    }
  }
  await expectStored(workload, expected)
  await eventually(
    'the deletion of the unused volume',
    async () => (await operator.admin.list(PersistentVolume)).items.length <= 1,
  )
}

async function restore(workload: Stateful, beginSweep: () => void): Promise<void> {
  const backupName = await backUp(workload)
  await writeLabel(workload, 'new')
  beginSweep()
  const isRestored = await transferDespiteCrash(workload, { backupName, machineName: 'm1' })
  await expectRunning(workload, isRestored ? 'm1: old' : 'm1: new')
  await expectStored(workload, 'm1: new', ...(isRestored ? ['m1: old'] : []))
}

async function revertMove(workload: Stateful, beginSweep: () => void): Promise<void> {
  await moveAndWrite(workload)
  const source = await waitForKeptCopy(workload)
  beginSweep()
  const isReverted = await transferDespiteCrash(workload, { copyName: source.metadata.name })
  await expectRunning(workload, isReverted ? 'm1: old' : 'm2: new')
  await expectStored(workload, 'm1: old', 'm2: new')
}

/** Each instance restarts once, and in place. */
async function restart(set: UnitSet | GlobalUnit, beginSweep: () => void): Promise<void> {
  const { operator } = set
  const locate = (tasks: readonly Task[]): string[] =>
    tasks.map(({ host, spec }) => `${spec.name} on ${host.name}`).sort()
  await set.apply()
  await awaitConvergence(operator)
  const instances = locate(set.tasks)
  beginSweep()
  await requestRestart(set)
  await eventually('the end of the restart', async () => {
    const { status } = await operator.admin.get(Unit, set.unitName)
    return status?.restart?.phase === 'Complete'
  })
  await awaitConvergence(operator)
  assert.deepEqual(locate(operator.fleet.startedTasks.slice(instances.length)), instances)
}

/** A removal moves the data and all replicas, within their budgets, before it deletes the Machine. */
async function removeMachine(operator: Operator, beginSweep: () => void): Promise<void> {
  const database = new ClaimWorkload(operator)
  await operator.cordon('m2')
  await new WebDeployment(operator).apply()
  await new UnitSet(operator).apply()
  await startOnFirstMachine(database)
  await awaitConvergence(operator)
  beginSweep()
  assert.equal(await operator.requestDrain('m1', { moveVolumes: true, remove: true }), 'Removed')
  assert.equal(operator.fleet.host('m1').tasks.size, 0, 'the machine is empty')
  await expectRunning(database, 'm2: old')
}

/** An exclusive Unit leaves a machine that is cut off. */
export async function failOverExclusiveUnit(operator: Operator, beginSweep: () => void): Promise<void> {
  const leader = new ExclusiveUnit(operator)
  await operator.cordon('m2')
  await leader.apply()
  await awaitConvergence(operator)
  beginSweep()
  await operator.uncordon('m2')
  operator.fleet.partition('m1')
  await eventually('the failover', () => leader.tasks.some(({ host }) => host.name === 'm2'))
  operator.fleet.reconnect('m1')
}

export const SWEEPS: readonly Scenario[] = [
  ...forEachKind({ name: 'sweep/move', victims: EVERYTHING }, move),
  ...forEachKind({ name: 'sweep/restore', victims: WITHOUT_M2 }, restore),
  ...forEachKind({ name: 'sweep/revert', victims: EVERYTHING }, revertMove),
  { name: 'sweep/restart/set', victims: DAEMONS, play: (operator, begin) => restart(new UnitSet(operator), begin) },
  {
    name: 'sweep/restart/global',
    victims: DAEMONS,
    play: (operator, begin) => restart(new GlobalUnit(operator), begin),
  },
  { name: 'sweep/remove-machine', victims: ['controllers', 'server'], play: removeMachine },
  { name: 'sweep/exclusive', victims: EVERYTHING, play: failOverExclusiveUnit },
]
