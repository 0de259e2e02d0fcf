/** Converts the resources of an extension server to the form of aggregated discovery. Pure. */
import type { ExtensionResource } from '../../aggregation/availability.ts'
import type { Extension } from '../../aggregation/extension.ts'

/** One version of a group in aggregated discovery. */
export interface DiscoveredVersion {
  readonly version: string
  readonly freshness: 'Current' | 'Stale'
  readonly resources: readonly object[]
}

/** An unavailable API is listed as stale and empty, so that clients can tell it from one that does not exist. */
export function discoveredVersion({ group, version, observed }: Extension): DiscoveredVersion {
  const all = observed?.resources
  if (all === undefined) return { version, freshness: 'Stale', resources: [] }
  const kindOf = (one: ExtensionResource) => ({
    group: one.group || group,
    version: one.version || version,
    kind: one.kind,
  })
  const scopeOf = ({ namespaced }: ExtensionResource) => (namespaced ? 'Namespaced' : 'Cluster')
  const resources = new Map<string, { readonly subresources: object[] } & Record<string, unknown>>()
  for (const one of all) {
    const [resource = '', subresource] = one.name.split('/')
    const verbs = one.verbs ?? []
    // Custom metrics APIs list subresources whose resource they do not serve.
    const empty = {
      resource,
      responseKind: { group: '', version: '', kind: '' },
      scope: scopeOf(one),
      singularResource: '',
      verbs: [],
      subresources: [],
    }
    const parent = resources.get(resource) ?? empty
    resources.set(resource, parent)
    if (subresource !== undefined)
      (parent.subresources as object[]).push({ subresource, responseKind: kindOf(one), verbs })
    else
      Object.assign(parent, {
        responseKind: kindOf(one),
        singularResource: one.singularName ?? '',
        verbs,
        ...(one.shortNames?.length && { shortNames: one.shortNames }),
        ...(one.categories?.length && { categories: one.categories }),
      })
  }
  return { version, freshness: 'Current', resources: [...resources.values()] }
}
