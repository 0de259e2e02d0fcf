/** The fields of a `RolloutQuery` that a review reads. Admission validates the specs of the pods and claims. */
import * as z from 'zod'
import { Deployment, Job, StatefulSet } from '../../crds/kubernetes/index.ts'

export const WORKLOAD_KINDS = { Deployment, StatefulSet, Job } as const

const MAX_ITEMS = 500

const Strings = z.record(z.string(), z.string())
const Count = z.int().min(0)
const CountOrPercent = z.union([Count, z.string().regex(/^\d{1,9}%$/)])
const Metadata = z.object({ labels: Strings.optional(), annotations: Strings.optional() })
const NamedMetadata = Metadata.extend({ name: z.string().min(1) })
const RollingUpdate = z.object({ maxSurge: CountOrPercent.optional(), maxUnavailable: CountOrPercent.optional() })

const Workload = z.object({
  kind: z.enum(['Deployment', 'StatefulSet', 'Job']),
  metadata: NamedMetadata,
  spec: z.object({
    replicas: Count.optional(),
    parallelism: Count.optional(),
    completions: Count.optional(),
    suspend: z.boolean().optional(),
    strategy: z.object({ type: z.string().optional(), rollingUpdate: RollingUpdate.optional() }).optional(),
    template: z.object({ metadata: Metadata.optional(), spec: z.looseObject({}) }),
  }),
})

const Rollout = z.object({
  workload: Workload,
  podLabels: Strings,
  mode: z.enum(['update', 'recreate', 'scale']),
  after: z.array(z.string()).max(MAX_ITEMS).default([]),
  completes: z.boolean().default(false),
})
export type Rollout = z.output<typeof Rollout>

const Claim = z.object({ metadata: NamedMetadata, spec: z.looseObject({}) })

export const Query = z.object({
  rollouts: z.array(Rollout).min(1).max(MAX_ITEMS),
  claims: z.array(Claim).max(MAX_ITEMS).default([]),
  removed: z.array(Strings).max(MAX_ITEMS).default([]),
})
export type Query = z.output<typeof Query>
