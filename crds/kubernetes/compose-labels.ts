/** Marks the objects that were generated from a Compose project. */
import type { ApiObject } from '../kind/kind.ts'

export const PROJECT_LABEL = 'flotilla.dev/compose-project'
export const MANAGED_BY_LABEL = 'app.kubernetes.io/managed-by'
export const MANAGED_BY = 'flotilla-compose'
/** Exists in every fleet and is empty, so it stands in for a namespace that must not be created before the checks. */
export const STAND_IN_NAMESPACE = 'kube-public'

export function isComposeObject({ metadata }: Pick<ApiObject, 'metadata'>): boolean {
  return metadata.labels?.[MANAGED_BY_LABEL] === MANAGED_BY
}
