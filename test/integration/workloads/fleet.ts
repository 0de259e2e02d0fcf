/** The setup shared by the workload suites: an in-process control plane with simulated machines and pods. */
import type { Test } from 'uvu'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Lease } from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type Observed, trackWatches } from '../../support/api/watch-progress.ts'
import { registerSimulatedMachine, renewLease } from '../../support/fakes/simulated-machine.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'

export const NAMESPACE = { namespace: 'default' }

interface WorkloadFleetOptions {
  /** Machine labels by name. */
  readonly machines?: Readonly<Record<string, Readonly<Record<string, string>>>>
  /** Whether pods start running: once they are bound or, without machines, once they exist. Defaults to true. */
  readonly runsPods?: boolean
  /** Whether the timeline records changes. Defaults to false. */
  readonly recordsChanges?: boolean
}

/** The members are available once the suite has started. */
export interface WorkloadFleet {
  readonly admin: ApiClient
  readonly kubeconfig: string
  /** Requires `runsPods`. */
  readonly simulatedPods: SimulatedPods
  readonly observed: Observed
  /** Makes a machine's lease expire. Until then it is long, so that a stall cannot make it expire. Requires `runsPods`. */
  readonly lose: (machine: string) => Promise<void>
}

/** Starts the fleet before the suite's first test and stops it after the last. */
export function useWorkloadFleet(
  test: Test,
  { machines = {}, runsPods = true, recordsChanges = false }: WorkloadFleetOptions = {},
): WorkloadFleet {
  const fleet = {} as { -readonly [Member in keyof WorkloadFleet]: WorkloadFleet[Member] }
  const names = Object.keys(machines)
  let plane: ControlPlane | undefined
  test.before(async () => {
    plane = await startControlPlane({ controllers: false, recordsChanges })
    const { admin } = plane
    fleet.admin = admin
    fleet.kubeconfig = plane.kubeconfig
    fleet.observed = trackWatches(admin)
    for (const [name, labels] of Object.entries(machines)) await registerSimulatedMachine(admin, name, labels)
    plane.startControllers()
    if (runsPods) fleet.simulatedPods = simulatePods(admin, { onlyBound: names.length > 0 })
  })
  fleet.lose = async (machine) => {
    fleet.simulatedPods.silence(machine)
    // A machine counts as lost only while others renew.
    for (const name of names) await renewLease(fleet.admin, name)
    const body = { spec: { leaseDurationSeconds: 1 } }
    await fleet.admin.patch(Lease, machine, { namespace: MACHINE_LEASES, type: 'merge', body })
  }
  test.after(async () => {
    for (const part of [fleet.simulatedPods, plane]) await part?.[Symbol.asyncDispose]()
  })
  return fleet
}
