/** Checks that a machine has joined the pod network, if the fleet has one. */
import { setTimeout as delay } from 'node:timers/promises'
import * as z from 'zod'
import { Conditions } from '../../../crds/kind/metadata.ts'
import { NETWORK_READY, PEERS_REACHABLE, PEERS_UNREACHABLE } from '../../../crds/machine/network-isolation.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import type { RunFlotilla } from './fleet.ts'

const MachineList = z.object({
  items: z.array(
    z.object({
      metadata: z.object({ name: z.string() }),
      status: z.object({ conditions: Conditions.optional() }).optional(),
    }),
  ),
})

/** Together, longer than the network probe takes to fail with a lease of a minute. */
const ATTEMPTS = 50
const INTERVAL_MS = 2_000
const WIREGUARD_PATCH = JSON.stringify({ spec: { backend: { type: 'wireguard' } } })
const NAT_HINT = `a machine behind NAT needs WireGuard: kubectl patch subnet flannel --type=merge -p '${WIREGUARD_PATCH}'`

/** Waits for the result of the machine's network probe. Resolves with the fault and its remedy, if there is one. */
export async function findNetworkFault(
  flotilla: RunFlotilla,
  name: string,
  signal: AbortSignal,
  intervalMs = INTERVAL_MS,
): Promise<string | undefined> {
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    if (attempt > 0) await delay(intervalMs, undefined, { signal })
    // The API is briefly unavailable while another host joins as a server.
    const output = await flotilla('get', 'machines.flotilla.dev', '-o', 'json').catch(() => undefined)
    if (output === undefined) continue
    const { items } = MachineList.parse(JSON.parse(output))
    const hasPodNetwork = items.some(({ status }) => findCondition(status?.conditions, NETWORK_READY))
    if (!hasPodNetwork) return undefined

    const conditions = items.find(({ metadata }) => metadata.name === name)?.status?.conditions
    const network = findCondition(conditions, NETWORK_READY)
    if (network === undefined || findCondition(conditions, PEERS_REACHABLE)) continue
    if (network.status === 'True') return undefined
    return network.reason === PEERS_UNREACHABLE ? `${network.message}; ${NAT_HINT}` : network.message
  }
  return `its probe has no result yet; run "flotilla why machine/${name}"`
}
