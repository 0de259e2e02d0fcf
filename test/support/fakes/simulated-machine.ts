/** A simulated machine without an agent. It reports Ready and stays alive until its lease expires. */

import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Lease } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import type { ApiClient } from '../../../lib/client/client.ts'

/** Longer than any test, so the lease needs no renewal. */
export const SIMULATED_LEASE_MS = 120_000

export async function registerSimulatedMachine(
  admin: ApiClient,
  name: string,
  labels: Readonly<Record<string, string>>,
  leaseMs = SIMULATED_LEASE_MS,
): Promise<void> {
  const spec = { holderIdentity: name, leaseDurationSeconds: leaseMs / 1000 }
  await admin.create(Lease, { metadata: { name, namespace: MACHINE_LEASES }, spec })
  await admin.create(Machine, { metadata: { name, labels } })
  const lastTransitionTime = new Date().toISOString()
  const ready = { type: 'Ready', status: 'True', reason: 'AgentReady', message: 'ready', lastTransitionTime }
  const body = { status: { conditions: [ready] } }
  await admin.patch(Machine, name, { type: 'merge', subresource: 'status', body })
}

export function renewLease(admin: ApiClient, name: string): Promise<Lease> {
  const body = { spec: { renewTime: new Date().toISOString().replace('Z', '000Z') } }
  return admin.patch(Lease, name, { namespace: MACHINE_LEASES, type: 'merge', body })
}

/** Renews the leases of these machines five times per lease duration. */
export function renewLeases(admin: ApiClient, leaseMs: number, ...machines: readonly string[]): AsyncDisposable {
  let isOver = false
  const renewing = (async () => {
    while (!isOver) {
      await Promise.all(machines.map((name) => renewLease(admin, name).catch(() => undefined)))
      await new Promise((resolve) => setTimeout(resolve, leaseMs / 5))
    }
  })()
  return {
    [Symbol.asyncDispose]: async () => {
      isOver = true
      await renewing
    },
  }
}
