/** Connections through a Service survive restarts of all agents and an API server outage. */
import { Machine } from '../../crds/machine/machine.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { holdFault, type LabFaults } from '../support/lab/lab-faults.ts'
import type { LabFleet } from '../support/lab/lab-fleet.ts'
import { openServiceConnections } from '../support/services/open-connections.ts'
import { until } from '../support/until.ts'

interface Outages {
  /** The last restart happens while the API server is down. */
  readonly restarts: number
}

const isReady = ({ status }: Machine) => findCondition(status?.conditions, 'Ready')?.status === 'True'

/** Longer than the machine lease. */
const OUTAGE_MS = 9_000

export async function stayConnected(fleet: LabFleet, faults: LabFaults, { restarts }: Outages): Promise<void> {
  const machines = fleet.machines.slice(0, 2)
  await using connections = await openServiceConnections(fleet, machines)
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
