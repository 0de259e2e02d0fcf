/**
 * The fleet-wide security settings. They are annotations of the namespace kube-system, which cannot be deleted, is part
 * of every backup, and can be read by every component.
 */

import { LEGACY_CLIENTS_ANNOTATION, SECURE_DEFAULTS_ANNOTATION } from '../../../crds/keys/access.ts'
import type { Metadata } from '../../../crds/kind/kind.ts'

export interface SettingsNamespace {
  readonly metadata: Pick<Metadata, 'annotations'>
}

export const SETTINGS_NAMESPACE = 'kube-system'

/** The initial settings of a fleet from `flotilla machine init`. */
export const SECURE_SETTINGS = { [SECURE_DEFAULTS_ANNOTATION]: 'true', [LEGACY_CLIENTS_ANNOTATION]: 'denied' } as const

/** Whether a new pod network uses WireGuard, and new machines get Docker's live-restore. */
export function hasSecureDefaults({ metadata }: SettingsNamespace): boolean {
  return metadata.annotations?.[SECURE_DEFAULTS_ANNOTATION] === 'true'
}

/** An unknown value denies them, and so does a missing one in a fleet with secure defaults. */
export function areLegacyClientsDenied(namespace: SettingsNamespace): boolean {
  const value = namespace.metadata.annotations?.[LEGACY_CLIENTS_ANNOTATION]
  return value === undefined ? hasSecureDefaults(namespace) : value !== 'allowed'
}
