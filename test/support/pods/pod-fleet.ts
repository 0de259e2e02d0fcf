/** The pod machine fixture with the controllers, for workloads whose containers must be real. It has no volumes. */
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Lease } from '../../../crds/index.ts'
import { startControllers } from '../api/control-plane.ts'
import { type PodMachine, type PodMachineOptions, startPodMachine } from './pod-machine.ts'

/** Nothing renews the machine's lease, so it outlasts the test. */
const LEASE_SECONDS = 3_600

export async function startPodFleet(options: PodMachineOptions = {}): Promise<PodMachine> {
  const machine = await startPodMachine(options)
  const renewTime = new Date().toISOString().replace('Z', '000Z')
  const spec = { holderIdentity: 'm1', leaseDurationSeconds: LEASE_SECONDS, renewTime }
  await machine.admin.create(Lease, { metadata: { name: 'm1', namespace: MACHINE_LEASES }, spec })
  const stopControllers = startControllers(machine.admin)
  return {
    ...machine,
    [Symbol.asyncDispose]: async () => {
      await stopControllers()
      await machine[Symbol.asyncDispose]()
    },
  }
}
