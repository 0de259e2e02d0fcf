/** The setup shared by the workload suites: an in-process control plane with simulated machines and pods. */
import type { Test } from 'uvu'
import type { ApiClient } from '../../../lib/client/client.ts'
import { startControlPlane } from '../../support/control-plane.ts'
import { type Heartbeats, registerSimulatedMachine, renewLeases } from '../../support/fakes/simulated-machine.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'

export const NAMESPACE = { namespace: 'default' }

interface FleetOptions {
  /** Machine labels by name. */
  readonly machines?: Readonly<Record<string, Readonly<Record<string, string>>>>
  /** If set, the machines renew leases of this duration. Otherwise one lease outlasts the suite. */
  readonly leaseMs?: number
  /** Whether pods start running as soon as they exist. Defaults to true. */
  readonly runsPods?: boolean
}

/** The members are available once the suite has started. */
export interface Fleet {
  readonly admin: ApiClient
  readonly kubeconfig: string
  /** Requires `runsPods`. */
  readonly played: SimulatedPods
  /** Requires `leaseMs`. */
  readonly heartbeats: Heartbeats
}

/** Starts the fleet before the suite's first test and stops it after the last. */
export function useFleet(test: Test, { machines = {}, leaseMs, runsPods = true }: FleetOptions = {}): Fleet {
  const fleet = {} as { -readonly [Member in keyof Fleet]: Fleet[Member] }
  let plane: AsyncDisposable | undefined
  test.before(async () => {
    const started = await startControlPlane(async (client) => {
      for (const [name, labels] of Object.entries(machines))
        await registerSimulatedMachine(client, name, labels, leaseMs)
      if (leaseMs !== undefined) fleet.heartbeats = renewLeases(client, leaseMs, ...Object.keys(machines))
    })
    plane = started
    fleet.admin = started.admin
    fleet.kubeconfig = started.server.kubeconfigPath
    if (runsPods) fleet.played = simulatePods(started.admin)
  })
  test.after(async () => {
    for (const part of [fleet.heartbeats, fleet.played, plane]) await part?.[Symbol.asyncDispose]()
  })
  return fleet
}
