/** Lists objects for an admission message, which must not reveal what its reader may not list. */
import type { Kind } from '../../crds/kind/kind.ts'
import type { AdmissionRequest } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import type { PluginContext } from './dynamic/context.ts'

/** Without a namespace, lists all objects of the kind. */
export function listStored<T>(registry: Registry, kind: Kind, namespace?: string): T[] {
  const prefix = namespace === undefined ? '' : `${namespace}/`
  return [...registry.feed.cache(kind).entries.from('', prefix)].map((entry) => objectOf(entry) as T)
}

/** Returns undefined if the author may not list the objects. */
export type ListVisible = <T>(kind: Kind, namespace?: string) => T[] | undefined

export function visibleTo({ author }: AdmissionRequest, { registry, authorizer }: PluginContext): ListVisible {
  return (kind, namespace) => {
    const access = { verb: 'list', group: kind.group, resource: kind.plural, namespace }
    const decision = author && authorizer.decide(author, access)
    return decision?.allowed && decision.condition === undefined ? listStored(registry, kind, namespace) : undefined
  }
}
