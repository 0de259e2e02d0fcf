/** The resource type of HorizontalPodAutoscalers, in the version that has all their fields. */
import type { HorizontalPodAutoscaler } from '../../../crds/kubernetes/autoscaling.ts'
import type { ResourceType } from '../../../lib/client/resources.ts'

export const AUTOSCALERS: ResourceType<HorizontalPodAutoscaler> = {
  group: 'autoscaling',
  version: 'v2',
  versions: ['v2'],
  kind: 'HorizontalPodAutoscaler',
  plural: 'horizontalpodautoscalers',
  singular: 'horizontalpodautoscaler',
  shortNames: [],
  categories: [],
  namespaced: true,
}
