/** Plays random steps on three machines. A step has one operation or two at once, and usually a crash. */
import { MACHINE_NAMES } from '../fleet/fleet.ts'
import type { StoreContent } from '../fleet/storage.ts'
import { awaitConvergence } from '../invariants/convergence.ts'
import type { Operator } from '../operator/operator.ts'
import { ClaimWorkload, UnitWorkload } from '../operator/stateful.ts'
import { ExclusiveUnit, UnitSet, WebDeployment } from '../operator/stateless.ts'
import { type Crash, RANDOM_SCENARIO, type Victim } from '../protocol.ts'
import { elapse, kernel } from '../runtime/kernel.ts'
import {
  MACHINE_OPERATIONS,
  type Operations,
  pause,
  REJOIN_MS,
  recover,
  resolveUnknownData,
  type Step,
  WORKLOAD_OPERATIONS,
} from './operations.ts'
import type { Scenario } from './scenario.ts'

const STEPS = 6
/** Just below the undo period, which the steps have begun minutes earlier. */
const DAYS_WITHOUT_ERASURE = 6.9
const SHARES = { crash: 0.7, machineOperation: 0.5, serverRestore: 0.15, interruption: 0.5 }
/** About the duration of one operation. */
const OPERATION_MS = 10_000
/** About the number of writes of one operation. */
const CRASH_WITHIN_WRITES = 40

function drawCrash(): Crash {
  const { random } = kernel
  const machine = random.pick(MACHINE_NAMES)
  const victim = random.pick<Victim>(['controllers', 'server', `agent-${machine}`, `machine-${machine}`])
  return { victim, afterWrite: 1 + random.below(CRASH_WITHIN_WRITES) }
}

async function playOneOf(operations: Operations, step: Step): Promise<void> {
  const [name, operation] = kernel.random.pick(Object.entries(operations))
  await pause(2_000)
  kernel.record(`operation: ${name}`)
  await operation(step)
}

async function play(operator: Operator): Promise<void> {
  const { fleet, workloads } = operator
  const { random } = kernel
  const named = { database: new ClaimWorkload(operator), web: new WebDeployment(operator), set: new UnitSet(operator) }
  const withData = [named.database, new UnitWorkload(operator)]
  new ExclusiveUnit(operator)
  for (const workload of workloads) await workload.apply()
  await awaitConvergence(operator)

  const backups: StoreContent[] = []
  const drawStep = (): Step => ({
    ...named,
    operator,
    machine: random.pick(MACHINE_NAMES),
    workload: random.pick(workloads),
    stateful: random.pick(withData),
  })
  const operate = async (): Promise<void> => {
    const step = drawStep()
    const groups = random.chance(SHARES.machineOperation)
      ? [WORKLOAD_OPERATIONS, MACHINE_OPERATIONS]
      : [WORKLOAD_OPERATIONS]
    await Promise.all(groups.map((operations) => playOneOf(operations, step)))
    if (operator.removedMachines.size === 0) return
    operator.removedMachines.clear()
    await elapse(REJOIN_MS)
    await resolveUnknownData(named.database)
  }
  const backUpServer = async (): Promise<void> => {
    await pause(OPERATION_MS)
    backups.push(await fleet.server.storage.read())
  }
  const restoreServer = async (): Promise<void> => {
    // An operation fails if the restore takes its objects away.
    const interrupted = random.chance(SHARES.interruption)
      ? playOneOf(WORKLOAD_OPERATIONS, drawStep()).catch(() => {})
      : undefined
    await pause(OPERATION_MS)
    fleet.restoreServer(random.pick(backups))
    await interrupted
    for (const workload of withData) workload.replicas = 1
    await recover(operator, named.database)
  }
  for (let number = 1; number <= STEPS && fleet.violations.length === 0; number++) {
    kernel.record(`step ${number}`)
    fleet.planCrash(random.chance(SHARES.crash) ? drawCrash() : undefined)
    if (backups.length > 0 && random.chance(SHARES.serverRestore)) await restoreServer()
    else await Promise.all([operate(), backUpServer()])
    await awaitConvergence(operator)
    for (const { name } of withData) fleet.data.historyOf(name).allowedRewinds = 0
  }
  if (fleet.violations.length > 0) return
  fleet.planCrash(undefined)
  await fleet.skipDays(DAYS_WITHOUT_ERASURE)
  await awaitConvergence(operator)
}

export const RANDOM: Scenario = { name: RANDOM_SCENARIO, machineCount: MACHINE_NAMES.length, play }
