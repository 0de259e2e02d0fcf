/** Users' changes to the objects that workloads depend on, which can cause an outage without a deployment. */
import { ConfigMap, Secret, Service } from '../../../crds/index.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import { Ingress, NetworkPolicy } from '../../../crds/kubernetes/network.ts'
import { editableContent } from '../../../lib/domain/history/content.ts'
import { diffFields, summarizeDifferences } from '../../../lib/domain/history/field-differences.ts'
import { summarize } from '../../../lib/domain/history/workload-changes.ts'
import type { Change } from '../../registry/changes.ts'
import { objectOf } from '../../registry/entry.ts'
import type { Registry } from '../../registry/registry.ts'
import { findUserStamp } from './deployments.ts'
import { type Finding, toRef } from './detector.ts'

const DATA_KINDS: readonly Kind[] = [ConfigMap, Secret]
export const CONFIGURATION_KINDS: readonly Kind[] = [...DATA_KINDS, Service, Ingress, NetworkPolicy]

/** Omits creations, which accompany every first deployment. */
export function detectConfigurationChange(registry: Registry, kind: Kind, change: Change): Finding[] {
  const { previous, entry } = change
  const stamp = findUserStamp(registry, kind, change)
  if (previous === undefined || stamp === undefined) return []
  const isData = DATA_KINDS.includes(kind)
  // Applications keep their state in these kinds, and may write it every few seconds.
  if (isData && stamp.user?.startsWith('system:serviceaccount:')) return []
  const before = editableContent(objectOf(previous))
  const common = { type: 'Deployment', object: toRef(before), start: stamp.time, user: stamp.user } as const
  // Compose deletes the configuration of its earlier deployments.
  if (!entry) return isData && isComposeObject(before) ? [] : [{ ...common, reason: 'Deleted', summary: 'was deleted' }]

  const differences = diffFields({ before, after: editableContent(objectOf(entry)) }).filter(
    ({ field }) => !field.startsWith('metadata.') || (kind.key === Ingress.key && field.includes('.annotations.')),
  )
  if (differences.length === 0) return []
  const cause = isData ? summarizeDifferences(differences, true) : summarize(differences)
  return [{ ...common, reason: 'Edited', summary: 'was edited', cause }]
}
