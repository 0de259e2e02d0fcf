/** The migration that keeps a newly enforced kind of policy from taking effect on upgrade. */
import { INACTIVE } from '../../crds/keys/server.ts'
import { isInactive } from '../../crds/kind/inactive.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import type { Migration } from '../migrations/migration.ts'

/** Annotates the stored objects of `kind` that `hasPolicy` selects as inactive, once. */
export function markInactive(
  name: string,
  kind: Migration['kind'],
  hasPolicy: (object: ApiObject) => boolean,
): Migration {
  return {
    name,
    kind,
    migrate: (object) => {
      const { metadata } = object
      if (isInactive(metadata) || !hasPolicy(object)) return undefined
      return { ...object, metadata: { ...metadata, annotations: { ...metadata.annotations, [INACTIVE]: 'true' } } }
    },
  }
}
