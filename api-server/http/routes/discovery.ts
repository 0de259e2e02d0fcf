/** Aggregated and legacy discovery documents, rendered once for each set of served kinds. */
import { createHash } from 'node:crypto'
import type { Kind, KindOptions, Subresource, Verb } from '../../../crds/kind/kind.ts'
import type { ExtensionResource } from '../../aggregation/availability.ts'
import type { Extension } from '../../aggregation/extension.ts'
import { compareVersions } from '../../registry/served-kinds.ts'

const AGGREGATED = 'apidiscovery.k8s.io'
/** Paths that `/` lists in addition to the discovery paths. */
const OTHER_PATHS = ['/healthz', '/livez', '/metrics', '/openapi/v2', '/openapi/v3', '/readyz', '/version']
const SUB_VERBS: readonly Verb[] = ['get', 'patch', 'update']

/** A kind, or a virtual resource such as a review. */
export type Discoverable = Pick<
  Kind,
  | 'group'
  | 'version'
  | 'kind'
  | 'plural'
  | 'singular'
  | 'shortNames'
  | 'categories'
  | 'scope'
  | 'verbs'
  | 'subresources'
> &
  Pick<KindOptions, 'status' | 'scale'> &
  Partial<Pick<Kind, 'storedAs'>>

export interface Document {
  readonly body: string
  readonly contentType: string
  readonly etag: string
}

/** The document for a discovery path, or undefined. `accept` chooses between the two forms of `/api` and `/apis`. */
export type Discovery = (path: string, accept: string | undefined) => Document | undefined

export function createDiscovery(
  kinds: readonly Discoverable[],
  serverAddress: string,
  extensions: readonly Extension[] = [],
): Discovery {
  const legacy = new Map<string, Document>()
  const groups = groupBy(kinds)
  for (const [group, members] of groups)
    for (const version of versionsOf(members))
      legacy.set(pathOf(group, version), plain(resourceList(group, version, members)))
  const discovered = discoverGroups(groups, extensions)
  const named = [...discovered].filter(([group]) => group !== '')
  for (const [group, versions] of named)
    legacy.set(`/apis/${group}`, plain({ kind: 'APIGroup', apiVersion: 'v1', ...groupEntry(group, versions) }))
  legacy.set(
    '/api',
    plain({
      kind: 'APIVersions',
      versions: ['v1'],
      serverAddressByClientCIDRs: [{ clientCIDR: '0.0.0.0/0', serverAddress }],
    }),
  )
  legacy.set(
    '/apis',
    plain({
      kind: 'APIGroupList',
      apiVersion: 'v1',
      groups: named.map(([group, versions]) => groupEntry(group, versions)),
    }),
  )
  legacy.set('/', plain({ paths: [...legacy.keys(), ...OTHER_PATHS].sort() }))
  const aggregated = new Map([
    ['/api', discoveryList([['', discovered.get('') ?? []]])],
    ['/apis', discoveryList(named)],
  ])
  return (path, accept) => {
    const version = aggregatedVersion(accept)
    const list = version && aggregated.get(path)
    return list ? list(version) : legacy.get(path)
  }
}

/** The priority of a CRD's versions in Kubernetes. */
const LOCAL_VERSION_PRIORITY = 100

/** The versions of each group, the preferred one first. An aggregated version replaces a local one of the same name. */
function discoverGroups(
  groups: ReadonlyMap<string, readonly Discoverable[]>,
  extensions: readonly Extension[],
): Map<string, readonly DiscoveredVersion[]> {
  const discovered = new Map<string, readonly DiscoveredVersion[]>()
  for (const [group, members] of groups) {
    const resourcesOf = (version: string) => members.filter((kind) => kind.version === version).map(aggregatedResource)
    discovered.set(
      group,
      versionsOf(members).map((version) => ({ version, freshness: 'Current', resources: resourcesOf(version) })),
    )
  }
  const ranked = extensions.toSorted((a, b) => b.groupPriority - a.groupPriority || (a.group < b.group ? -1 : 1))
  for (const group of new Set(ranked.map((one) => one.group))) {
    const own = new Map(extensions.filter((one) => one.group === group).map((one) => [one.version, one]))
    const priorityOf = ({ version }: DiscoveredVersion) => own.get(version)?.versionPriority ?? LOCAL_VERSION_PRIORITY
    const local = (discovered.get(group) ?? []).filter(({ version }) => !own.has(version))
    const versions = [...local, ...[...own.values()].map(discoveredVersion)]
    discovered.set(
      group,
      versions.sort((a, b) => priorityOf(b) - priorityOf(a) || compareVersions(a.version, b.version)),
    )
  }
  return discovered
}

function groupBy(kinds: readonly Discoverable[]): Map<string, Discoverable[]> {
  const groups = new Map<string, Discoverable[]>()
  for (const kind of kinds) groups.set(kind.group, [...(groups.get(kind.group) ?? []), kind])
  return groups
}

function versionsOf(members: readonly Discoverable[]): string[] {
  return [...new Set(members.map((kind) => kind.version))]
}

function pathOf(group: string, version: string): string {
  return group === '' ? `/api/${version}` : `/apis/${group}/${version}`
}

function aggregatedVersion(accept = ''): 'v2' | 'v2beta1' | undefined {
  if (!accept.includes(`g=${AGGREGATED}`)) return undefined
  return accept.includes('v=v2;') || accept.includes('v=v2,')
    ? 'v2'
    : accept.includes('v=v2beta1')
      ? 'v2beta1'
      : undefined
}

function document(value: unknown, contentType: string): Document {
  const body = JSON.stringify(value)
  return { body, contentType, etag: `"${createHash('sha256').update(body).digest('hex').toUpperCase().slice(0, 32)}"` }
}

function plain(value: unknown): Document {
  return document(value, 'application/json')
}

function groupEntry(group: string, discovered: readonly DiscoveredVersion[]): Record<string, unknown> {
  const versions = discovered.map(({ version }) => ({ groupVersion: `${group}/${version}`, version }))
  return { name: group, versions, preferredVersion: versions[0] }
}

function subresources(kind: Discoverable): Subresource[] {
  const { group, version, kind: type } = kind
  return [
    ...(kind.status ? [{ name: 'status', group, version, kind: type, verbs: SUB_VERBS }] : []),
    ...(kind.scale ? [{ name: 'scale', group: 'autoscaling', version: 'v1', kind: 'Scale', verbs: SUB_VERBS }] : []),
    ...kind.subresources,
  ]
}

function resourceList(group: string, version: string, members: readonly Discoverable[]): Record<string, unknown> {
  const resources = members.filter((kind) => kind.version === version).flatMap(legacyResources)
  return {
    kind: 'APIResourceList',
    apiVersion: 'v1',
    groupVersion: group === '' ? version : `${group}/${version}`,
    resources,
  }
}

function legacyResources(kind: Discoverable): Record<string, unknown>[] {
  const { plural, singular, shortNames, categories } = kind
  const namespaced = kind.scope === 'Namespaced'
  return [
    {
      name: plural,
      singularName: singular,
      namespaced,
      kind: kind.kind,
      verbs: kind.verbs,
      ...(shortNames.length > 0 && { shortNames }),
      ...(categories.length > 0 && { categories }),
      ...(kind.verbs.includes('get') && { storageVersionHash: storageVersionHash(kind) }),
    },
    ...subresources(kind).map((sub) => ({
      name: `${plural}/${sub.name}`,
      singularName: '',
      namespaced,
      ...(sub.group !== kind.group && { group: sub.group, version: sub.version }),
      kind: sub.kind,
      verbs: sub.verbs,
    })),
  ]
}

/** Changes with the storage version, so that clients can detect a migration. */
function storageVersionHash({ group, kind, version, storedAs = version }: Discoverable): string {
  const stored = `${group}/${storedAs.slice(storedAs.indexOf('/') + 1)}/${kind}`
  return createHash('sha256').update(stored).digest().subarray(0, 8).toString('base64')
}

/** Each version of aggregated discovery needs its own document, because the body contains its apiVersion. */
function discoveryList(
  groups: readonly (readonly [string, readonly DiscoveredVersion[]])[],
): (version: 'v2' | 'v2beta1') => Document {
  const items = groups.map(([group, versions]) => ({
    metadata: { ...(group !== '' && { name: group }), creationTimestamp: null },
    versions,
  }))
  const build = (version: string) =>
    document(
      { kind: 'APIGroupDiscoveryList', apiVersion: `${AGGREGATED}/${version}`, metadata: {}, items },
      `application/json;g=${AGGREGATED};v=${version};as=APIGroupDiscoveryList`,
    )
  const documents = { v2: build('v2'), v2beta1: build('v2beta1') }
  return (version) => documents[version]
}

function aggregatedResource(kind: Discoverable): Record<string, unknown> {
  const subs = subresources(kind)
  return {
    resource: kind.plural,
    responseKind: { group: kind.group, version: kind.version, kind: kind.kind },
    scope: kind.scope === 'Cluster' ? 'Cluster' : 'Namespaced',
    singularResource: kind.singular,
    verbs: kind.verbs,
    ...(kind.shortNames.length > 0 && { shortNames: kind.shortNames }),
    ...(kind.categories.length > 0 && { categories: kind.categories }),
    ...(subs.length > 0 && {
      subresources: subs.map((sub) => ({
        subresource: sub.name,
        responseKind: { group: sub.group, version: sub.version, kind: sub.kind },
        verbs: sub.verbs,
      })),
    }),
  }
}

/** One version of a group in aggregated discovery. */
interface DiscoveredVersion {
  readonly version: string
  readonly freshness: 'Current' | 'Stale'
  readonly resources: readonly object[]
}

/**
 * Converts the resources of an extension server to the form of aggregated discovery. An unavailable API is listed as
 * stale and empty, so that clients can tell it from one that does not exist.
 */
function discoveredVersion({ group, version, observed }: Extension): DiscoveredVersion {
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
