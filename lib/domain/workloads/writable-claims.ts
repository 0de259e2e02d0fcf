/** Finds the claims that a workload's pods can write to. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../crds/kind/record.ts'

export function listWritableClaims(workload: ApiObject): string[] {
  return listClaimsWrittenBy(recordAt(recordAt(workload.spec, 'template'), 'spec'))
}

/** Takes the spec of a pod. */
export function listClaimsWrittenBy(spec: unknown): string[] {
  const mounts = recordsAt(spec, 'containers').flatMap((container) => recordsAt(container, 'volumeMounts'))
  return recordsAt(spec, 'volumes')
    .filter((volume) => mounts.some(({ name, readOnly }) => name === volume.name && !readOnly))
    .flatMap((volume) => {
      const source = recordAt(volume, 'persistentVolumeClaim')
      return source && !source.readOnly ? String(source.claimName) : []
    })
}
