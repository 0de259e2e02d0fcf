/** The schemas of a Machine's `status.isolation` and `status.peerLinks`. */
import * as z from 'zod'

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

export const PeerLink = z.strictObject({
  machineName: z.string().describe('Name of the probed machine.'),
  state: z
    .enum(['Working', 'Silent', 'Flapping', 'LargePacketsDropped'])
    .describe('Result of the probes of its pod network.'),
})
export type PeerLink = z.output<typeof PeerLink>
