/** Whether the legacy APIs serve clients that have no credentials of their own. */

import { Namespace } from '../../crds/index.ts'
import { areLegacyClientsDenied, SETTINGS_NAMESPACE } from '../../lib/domain/access/fleet-settings.ts'
import { objectOf } from '../registry/entry.ts'
import { namespaceLocation } from '../registry/namespaces.ts'
import type { Registry } from '../registry/registry.ts'

export interface ClientPolicy {
  /** Always current, and cheap enough to read for every request. */
  readonly isDenied: boolean
}

export const ALLOW_ALL: ClientPolicy = { isDenied: false }
export const DENIAL_MESSAGE =
  'this fleet denies legacy clients; an administrator can run: flotilla legacy-clients allow'

/** Follows the fleet's setting, and calls `onDenied` when it changes to denied. */
export function watchClientPolicy(registry: Registry, onDenied: () => void): ClientPolicy {
  const stored = registry.find(namespaceLocation(SETTINGS_NAMESPACE))
  const policy = { isDenied: stored === undefined || areLegacyClientsDenied(objectOf(stored)) }
  registry.feed.cache(Namespace).watchers.add(
    {
      deliver: ({ entry }) => {
        if (entry?.name !== SETTINGS_NAMESPACE) return
        const wasDenied = policy.isDenied
        policy.isDenied = areLegacyClientsDenied(objectOf(entry))
        if (policy.isDenied && !wasDenied) onDenied()
      },
    },
    undefined,
  )
  return policy
}
