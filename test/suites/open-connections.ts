/** Connections through a Service survive restarts of all agents, expired leases and an API server outage. */
import { Machine } from '../../crds/machine/machine.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { holdFault, type LabFaults } from '../support/lab/lab-faults.ts'
import type { LabFleet } from '../support/lab/lab-fleet.ts'
import { openServiceConnections } from '../support/services/open-connections.ts'
import { until } from '../support/until.ts'

interface Outages {
  /** The last restart happens while the API server is down. */
  readonly restarts: number
  /** First, one agent is stopped until its lease expires, so often that its machine is held back. */
  readonly holdsBack?: boolean
}

const isReady = ({ status }: Machine) => findCondition(status?.conditions, 'Ready')?.status === 'True'

/** Longer than the machine lease. */
const OUTAGE_MS = 9_000
/** The phase of a machine's isolation while its agent is stopped, and after it has started again. */
const PHASES_OF_TWO_LOSSES = [
  ['Lost', 'InService'],
  ['Isolated', 'HeldBack'],
] as const

export async function stayConnected(fleet: LabFleet, faults: LabFaults, outages: Outages): Promise<void> {
  const { restarts, holdsBack = false } = outages
  const machines = fleet.machines.slice(0, 2)
  await using connections = await openServiceConnections(fleet, machines)
  if (holdsBack) {
    await loseLeaseUntilHeldBack(fleet, faults, machines[1] ?? '')
    await connections.isServed()
    await connections.goOn()
  }
  const restartAll = (time: number) => Promise.all(machines.map((machine) => restart(faults, machine, time)))
  for (let time = 1; time < restarts; time++) {
    await restartAll(time)
    await connections.goOn()
  }
  await faults.cutControlPlane()
  await Promise.all([holdFault(OUTAGE_MS), restartAll(restarts)])
  await connections.goOn()
  await faults.healAll()
  const isBack = async () => (await fleet.product.admin.list(Machine)).items.every(isReady)
  await until(isBack, { what: 'all machines are heard of again', timeoutMs: 20_000 })
  await connections.isServed()
  await connections.goOn()
  console.log(`${restarts} restarts of ${machines.length} agents and an outage: ${connections.summary()}`)
}

async function loseLeaseUntilHeldBack(fleet: LabFleet, faults: LabFaults, name: string): Promise<void> {
  const waitFor = (phase: string) => {
    const isInPhase = async () => (await fleet.product.admin.get(Machine, name)).status?.isolation?.phase === phase
    return until(isInPhase, { what: `${name} to be ${phase}`, timeoutMs: 30_000 })
  }
  for (const [stopped, restarted] of PHASES_OF_TWO_LOSSES) {
    await faults.inside(name, 'systemctl stop flotilla-agent')
    await waitFor(stopped)
    await faults.inside(name, 'systemctl start flotilla-agent')
    await waitFor(restarted)
  }
}

/**
 * Alternates between a clean stop and a kill. Only the new agent refills the table, which proves that it has reconciled
 * all Services.
 */
async function restart(faults: LabFaults, machine: string, time: number): Promise<void> {
  const stop = time % 2 === 0 ? 'systemctl stop' : 'systemctl kill --signal=KILL flotilla-agent; systemctl stop'
  await faults.inside(machine, `${stop} flotilla-agent; nft flush map ip flotilla vip; systemctl start flotilla-agent`)
  const isFilled = () => faults.inside(machine, 'nft list map ip flotilla vip | grep elements')
  await until(isFilled, { what: `the next agent of ${machine} sees to Services`, timeoutMs: 20_000 })
}
