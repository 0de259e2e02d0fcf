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

export interface Heartbeats extends AsyncDisposable {
  /** Renews only the leases of these machines from now on. */
  hear(...machines: readonly string[]): void
}

/** Renews the leases of these machines five times per lease duration. */
export function renewLeases(admin: ApiClient, leaseMs: number, ...machines: readonly string[]): Heartbeats {
  let heard = machines
  let isOver = false
  const renew = (name: string) =>
    admin.patch(Lease, name, {
      namespace: MACHINE_LEASES,
      type: 'merge',
      body: { spec: { renewTime: new Date().toISOString().replace('Z', '000Z') } },
    })
  const renewing = (async () => {
    while (!isOver) {
      await Promise.all(heard.map((name) => renew(name).catch(() => undefined)))
      await new Promise((resolve) => setTimeout(resolve, leaseMs / 5))
    }
  })()
  return {
    hear: (...names) => {
      heard = names
    },
    [Symbol.asyncDispose]: async () => {
      isOver = true
      await renewing
    },
  }
}
