/**
 * The verdict on a machine that runs, but cannot be relied on. The network-isolation controller writes it, and
 * endpoints, DNS names, the scheduler and the replacement of workloads act on it.
 */
import type { Isolation, PeerLink } from './isolation-fields.ts'

/** Each machine probes this many others, so that the cost of probing does not grow with the fleet. */
export const PROBED_PEERS = 3

/** Each completes a sentence that starts with the two machines, such as "probes from m1 to m2". */
export const LINK_SYMPTOMS: Readonly<Record<PeerLink['state'], string>> = {
  Working: 'are answered',
  Silent: 'get no reply',
  Flapping: 'are lost repeatedly, for seconds at a time',
  LargePacketsDropped: 'are dropped if they are large, so the path has a smaller MTU than the pod network',
}

export function isOutOfService(isolation: Isolation | undefined): isolation is Isolation {
  return isolation?.phase === 'Isolated' || isolation?.phase === 'HeldBack'
}

/** An operator has declared the machine repaired, and it has not failed since. */
export function isDeclaredRepaired(isolation: Isolation | undefined): boolean {
  return isolation?.phase === 'InService' && isolation.failures === 0
}

/** Completes a sentence that starts with the name of a HeldBack machine. */
export function describeHoldBack({ until, failures }: Isolation): string {
  const count = failures === 1 ? 'a failure' : `${failures} recent failures`
  return `is held back until ${until}, after ${count}`
}
