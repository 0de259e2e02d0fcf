/**
 * The verdict on a machine that runs, but cannot be relied on. The network-isolation controller writes it, and
 * endpoints, DNS names, the scheduler and the replacement of workloads act on it.
 */
import * as z from 'zod'

/** Machine annotation. If it equals `failedAt`, that failure causes no hold-back, and the count is cleared. */
export const REPAIRED_ANNOTATION = 'flotilla.dev/repaired'

export const Isolation = z.strictObject({
  phase: z
    .enum(['Lost', 'Isolated', 'HeldBack', 'InService'])
    .describe(
      'Isolated while the fault lasts, HeldBack after it, and then InService. Lost is a first loss, which has no hold-back.',
    ),
  reason: z.enum(['DiskFailure', 'PodNetwork', 'MachineLost']).describe('Kind of the last failure.'),
  message: z.string().describe('Cause of the last failure.'),
  failures: z.int().min(0).describe('Number of recent failures. Each doubles the hold-back.'),
  failedAt: z.iso.datetime().describe('Time at which the last failure was confirmed.'),
  bootID: z.string().optional().describe('Boot during which the machine failed.'),
  until: z.iso
    .datetime()
    .optional()
    .describe('Time at which a HeldBack machine returns, or at which the failures of one InService are forgotten.'),
})
export type Isolation = z.output<typeof Isolation>

/** Each machine probes this many others, so that the cost of probing does not grow with the fleet. */
export const PROBED_PEERS = 3

export const PeerLink = z.strictObject({
  machineName: z.string().describe('Name of the probed machine.'),
  state: z
    .enum(['Working', 'Silent', 'Flapping', 'LargePacketsDropped'])
    .describe('Result of the probes of its pod network.'),
})
export type PeerLink = z.output<typeof PeerLink>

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
