/** Lets a drain start the replacement of a pod before the pod stops. */
import type { Pod } from '../../crds/kubernetes/index.ts'

/** On a pod, if `true`: its ReplicaSet creates another pod, and deletes this one when that is available. */
export const REPLACE_ANNOTATION = 'flotilla.dev/replace'

export function awaitsReplacement({ metadata }: Readonly<Pod>): boolean {
  return metadata.annotations?.[REPLACE_ANNOTATION] === 'true'
}
