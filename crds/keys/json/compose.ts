/** The JSON values of Compose projects. */
import * as z from 'zod'
import { LabelSelector } from '../../kind/metadata.ts'
import { DISPLACEMENT, SHARED_NETWORKS } from '../compose.ts'
import { withSchema } from './with-schema.ts'

export const SharedNetworksJson = withSchema(SHARED_NETWORKS, () => z.record(z.string(), z.array(LabelSelector)))

export const DisplacementJson = withSchema(DISPLACEMENT, () =>
  z.object({
    sinceMs: z.number(),
    /** Since when all displaced services have been running, ready or not. */
    runningSinceMs: z.number().optional(),
    /** When all displaced services were back. */
    untilMs: z.number().optional(),
    /** The names of workloads. */
    displaced: z.array(z.string()),
    restarted: z.array(z.string()),
  }),
)
