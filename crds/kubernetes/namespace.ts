import * as z from 'zod'
import type { Metadata, ObjectOf } from '../kind/kind.ts'
import { isRecord } from '../kind/record.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { AGE } from './shared/columns.ts'
import { atomicList } from './shared/lists.ts'
import { dnsLabel } from './shared/names.ts'
import { CoreConditions } from './shared/references.ts'

export const Namespace = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'Namespace',
  plural: 'namespaces',
  shortNames: ['ns'],
  scope: 'Cluster',
  status: true,
  // As in Kubernetes, there is no deletecollection, which would delete everything in the cluster.
  verbs: ['create', 'delete', 'get', 'list', 'patch', 'update', 'watch'],
  subresources: [{ name: 'finalize', group: '', version: 'v1', kind: 'Namespace', verbs: ['update'] }],
  description: 'A scope for the names of namespaced objects.',
  selectableFields: ['status.phase'],
  checkName: dnsLabel,
  fields: () => ({
    spec: z.strictObject({ finalizers: atomicList(z.string()).optional() }).optional(),
    status: z
      .strictObject({ phase: z.enum(['Active', 'Terminating']).optional(), conditions: CoreConditions.optional() })
      .optional(),
  }),
  columns: [{ name: 'Status', type: 'string', jsonPath: '.status.phase', description: 'Active or Terminating.' }, AGE],
  applyDefaults: (object, previous) => {
    object.spec = withFinalizers(object.spec, previous?.spec)
    object.status ??= { phase: 'Active' }
    nameLabel(object.metadata)
  },
})
export type Namespace = ObjectOf<typeof Namespace>

/** A new namespace gets the finalizer that empties it before deletion. An update that omits finalizers keeps them. */
function withFinalizers(spec: unknown, previous: unknown): unknown {
  if (spec !== undefined && !isRecord(spec)) return spec
  const kept = isRecord(previous) ? previous.finalizers : ['kubernetes']
  return { ...spec, finalizers: spec?.finalizers ?? kept }
}

/** Sets the label that lets selectors match a namespace by name. */
function nameLabel(metadata: Metadata): void {
  const { name, labels = {} } = metadata
  if (name && isRecord(labels)) metadata.labels = { ...labels, 'kubernetes.io/metadata.name': name }
}
