/** Links a StatefulSet to the Service of its primary, whose role label is not in the pod template. Pure. */
import type { Service, StatefulSet } from '../../../crds/kubernetes/index.ts'
import { isPrimary } from '../../../crds/kubernetes/replicated-claims.ts'

export function selectsPrimary(service: Readonly<Service>, set: Readonly<StatefulSet>): boolean {
  if (service.metadata.namespace !== set.metadata.namespace) return false
  const { selector = {} } = service.spec
  const template = set.spec.template.metadata?.labels ?? {}
  const sharedKeys = Object.keys(selector).filter((key) => Object.hasOwn(template, key))
  if (sharedKeys.length === 0 || sharedKeys.some((key) => template[key] !== selector[key])) return false
  const marksPrimary = (labels: Record<string, string>): boolean => isPrimary(set, { metadata: { name: '', labels } })
  return !marksPrimary(template) && marksPrimary({ ...template, ...selector })
}
