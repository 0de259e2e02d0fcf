/** Policies that an upgrade marked inactive, for `flotilla status`. */

import { activationCommand, isInactive } from '../../../crds/kind/inactive.ts'
import type { Kind, Metadata } from '../../../crds/kind/kind.ts'
import { FORMERLY_STORED_ONLY } from '../../../crds/kubernetes/formerly-stored-only.ts'
import { Namespace } from '../../../crds/kubernetes/namespace.ts'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { ResourceType } from '../../../lib/client/resources.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { ENFORCE_LABEL } from '../../../lib/domain/workloads/pod-security.ts'
import type { Session } from '../client/session.ts'

export interface InactivePolicy {
  /** `namespace/shop` */
  readonly object: string
  readonly namespace?: string
  readonly text: string
  /** The command that activates it. */
  readonly activate: string
}

export interface InactivePolicies {
  readonly inactive: readonly InactivePolicy[]
  /** The kinds that the user may not list in every namespace. */
  readonly notChecked: readonly string[]
}

/** Finds none while the store is down, because `status` must still report that. */
export async function findInactivePolicies({
  api,
  signal,
}: Pick<Session, 'api' | 'signal'>): Promise<InactivePolicies> {
  const forbidden: string[] = []
  const listInactive = async (kind: Kind) => {
    const type: ResourceType = { ...kind, versions: [kind.version], namespaced: kind.scope === 'Namespaced' }
    const { items } = await listObjects(api, type, { signal }).catch((error: unknown) => {
      if (isApiError(error, 403)) forbidden.push(kind.kind)
      if (isApiError(error, 403, 404, 503, 504)) return { items: [] }
      throw error
    })
    return items
      .filter(({ metadata }) => isInactive(metadata))
      .flatMap(({ metadata }) => describe(kind, metadata) ?? [])
  }
  const found = await Promise.all([Namespace, ...FORMERLY_STORED_ONLY, Ingress].map(listInactive))
  return { inactive: found.flat(), notChecked: forbidden.toSorted() }
}

function describe(kind: Kind, { name, namespace, labels }: Metadata): InactivePolicy | undefined {
  const object = `${kind.singular}/${name}`
  const activate = activationCommand(object, namespace)
  if (kind.key !== Namespace.key) {
    const where = namespace === undefined ? '' : ` in namespace ${namespace}`
    const effect =
      kind.key === Ingress.key ? 'the built-in ingress controller does not serve it' : 'it is stored, but has no effect'
    return {
      object,
      ...(namespace && { namespace }),
      text: `inactive${where}: ${effect}`,
      activate,
    }
  }
  const level = labels?.[ENFORCE_LABEL]
  if (level === undefined) return undefined
  return { object, text: `Pod Security level "${level}" is inactive: violations only cause warnings`, activate }
}
