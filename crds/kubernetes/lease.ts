import * as z from 'zod'
import { MACHINE_LEASES } from '../group.ts'
import type { ObjectOf } from '../kind/kind.ts'
import { recordAt } from '../kind/record.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { AGE } from './shared/columns.ts'
import { violationIf } from './shared/violations.ts'

/** The namespace in which kubelets renew their Leases. */
export const NODE_LEASES = 'kube-node-lease'

export const Lease = defineBuiltIn({
  group: 'coordination.k8s.io',
  version: 'v1',
  kind: 'Lease',
  plural: 'leases',
  scope: 'Namespaced',
  unconditionalUpdate: false,
  description: 'A lock that its holder renews periodically. Used for heartbeats and leader election.',
  fields: () => ({
    spec: z
      .strictObject({
        holderIdentity: z.string().nullish(),
        leaseDurationSeconds: z.int().nullish(),
        acquireTime: z.string().nullish(),
        renewTime: z.string().nullish(),
        leaseTransitions: z.int().nullish(),
        preferredHolder: z.string().nullish(),
        strategy: z.string().nullish(),
      })
      .optional(),
  }),
  check: (lease) => {
    const { leaseDurationSeconds: seconds, leaseTransitions: count } = recordAt(lease, 'spec') ?? {}
    return [
      ...(seconds !== undefined && Number(seconds) <= 0
        ? violationIf(['spec', 'leaseDurationSeconds'], 'must be greater than 0')
        : []),
      ...(Number(count ?? 0) < 0
        ? violationIf(['spec', 'leaseTransitions'], 'must be greater than or equal to 0')
        : []),
    ]
  },
  // `kubectl describe node` reads the node's Lease from this namespace. Mirroring avoids renewing a second Lease.
  mirror: {
    namespace: NODE_LEASES,
    source: MACHINE_LEASES,
    project: (lease) => ({ ...lease, metadata: { ...lease.metadata, namespace: NODE_LEASES } }),
  },
  columns: [{ name: 'Holder', type: 'string', jsonPath: '.spec.holderIdentity', description: 'Current holder.' }, AGE],
})
export type Lease = ObjectOf<typeof Lease>

/**
 * Metadata with which a renewal turns off field tracking. A heartbeat's managedFields are 40% of its size, and every
 * server would store and replicate them every few seconds.
 */
export const UNTRACKED = { managedFields: [{}] }
