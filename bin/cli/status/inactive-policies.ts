/** Policies that an upgrade marked inactive, for `flotilla status`. */

import { activationCommand, isInactive } from '../../../crds/kind/inactive.ts'
import { ENFORCE_LABEL } from '../../../crds/kubernetes/pod-security.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { listObjects } from '../client/objects.ts'
import { NAMESPACES } from '../client/resources.ts'
import type { Session } from '../client/session.ts'

export interface InactivePolicy {
  /** `namespace/shop` */
  readonly object: string
  readonly text: string
  /** The command that activates it. */
  readonly activate: string
}

/** Empty for a user who may not list namespaces. */
export async function inactivePolicies({ api, signal }: Pick<Session, 'api' | 'signal'>): Promise<InactivePolicy[]> {
  const { items } = await listObjects(api, NAMESPACES, { signal }).catch((error: unknown) => {
    if (isApiError(error, 403)) return { items: [] }
    throw error
  })
  return items.flatMap(({ metadata }) => {
    const level = metadata.labels?.[ENFORCE_LABEL]
    if (level === undefined || !isInactive(metadata)) return []
    const object = `namespace/${metadata.name}`
    const text = `Pod Security level "${level}" is inactive: violations only cause warnings`
    return [{ object, text, activate: activationCommand(object) }]
  })
}
