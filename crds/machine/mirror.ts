/**
 * Mirror objects represent the static pods and units that a machine runs from local files, and carry the kubelet's
 * annotations. They are never scheduled, moved, evicted or adopted, and editing one does not affect the machine.
 */
import type { Metadata } from '../kind/kind.ts'

/** Annotation: the UID by which the machine knows the static pod or unit. */
export const MIRROR = 'kubernetes.io/config.mirror'
/** Annotation: a hash that changes whenever the definition does. */
export const CONFIG_HASH = 'kubernetes.io/config.hash'
export const CONFIG_SOURCE = 'kubernetes.io/config.source'

export function isMirror({ metadata }: { readonly metadata: Readonly<Pick<Metadata, 'annotations'>> }): boolean {
  return metadata.annotations?.[MIRROR] !== undefined
}
