/** The warning of the CLI and the server that a restore also rewinds claims that were not named. Pure. */
import type { PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'

/** Those of the names whose claims have a volume, and so may have data to lose. Sorted. */
export function listBoundNames(names: readonly string[], claims: readonly Readonly<PersistentVolumeClaim>[]): string[] {
  const bound = claims.filter(({ metadata, spec }) => spec.volumeName && names.includes(metadata.name))
  return bound.map(({ metadata }) => metadata.name).toSorted()
}

export function describeRestoredToo(claimNames: readonly string[], backupTime: string): string {
  const claims = claimNames.map((name) => `pvc/${name}`).join(', ')
  return `this also rewinds ${claims} to ${backupTime}, because the claims of an application are restored together`
}
