/**
 * The typed API client of controllers and agents. `MetadataClient` covers arbitrary kinds by their metadata.
 *
 * Credentials and TLS settings come from client-node's KubeConfig, but requests use undici directly. client-node's REST
 * layer performs a TLS handshake for every call, converts timestamps on lists but not on watches, and sends every patch
 * as JSON Patch.
 */
import type { Duplex } from 'node:stream'
import * as z from 'zod'
import type { ApiObject, Kind, Metadata, ObjectOf } from '../../crds/kind/kind.ts'
import { ServiceAccount } from '../../crds/kubernetes/index.ts'
import { scaledTimeout } from '../time/timeouts.ts'
import { LIST_TIMEOUT_MS, PATCH_TYPES, toDeleteOptions } from './conventions.ts'
import { type Credentials, type CredentialsSource, createCredentials } from './credentials.ts'
import { type History, REVISIONS } from './history.ts'
import { createImpersonatingClient, type ImpersonatingClient } from './impersonation.ts'
import { createTransport, type Query, queryString, type Requests, type Transport } from './transport.ts'
import { type WatchOptions, watchOnce } from './watch.ts'
import { openSocket, type Sockets } from './websocket.ts'

export interface CallOptions {
  /** Default 5 000 (lists: 30 000), scaled by the lease. */
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
}
export interface ObjectOptions extends CallOptions {
  readonly namespace?: string
}
export interface ListOptions extends ObjectOptions {
  readonly fieldSelector?: string
  readonly labelSelector?: string
  /** '0' accepts any cached version; absent means the newest. */
  readonly resourceVersion?: string
}
export interface CreateOptions extends ObjectOptions {
  /** Applies validation and admission, and stores nothing. */
  readonly isDryRun?: boolean
}
export interface WriteOptions extends ObjectOptions {
  readonly subresource?: string
}
export interface PostOptions extends ObjectOptions {
  readonly subresource: string
  readonly body: unknown
}
export interface PatchOptions extends WriteOptions, Pick<CreateOptions, 'isDryRun'> {
  /** merge: RFC 7386; json: RFC 6902, where a failing `test` comes back as ApiError 422. */
  readonly type: 'merge' | 'json'
  readonly body: unknown
}
export interface DeleteOptions extends ObjectOptions {
  /** Defaults to the object's own grace period; 0 deletes immediately. */
  readonly graceSeconds?: number
  /** A precondition; a mismatch is a 409. */
  readonly uid?: string
  readonly resourceVersion?: string
}

export interface List<T> {
  readonly metadata: { readonly resourceVersion: string; readonly continue?: string }
  readonly items: readonly T[]
}

/** What create accepts: fields with defaults may be left out, apiVersion and kind are filled in. */
export type Draft<K extends Kind> = Omit<z.input<K['schema']>, 'apiVersion' | 'kind' | 'metadata'> & {
  metadata: Partial<Metadata>
}

/** Calls reject with `ApiError`, `DeadlineError`, or an Error that names the request. */
export interface ApiReader {
  get<K extends Kind>(kind: K, name: string, options?: ObjectOptions): Promise<ObjectOf<K>>
  list<K extends Kind>(kind: K, options?: ListOptions): Promise<List<ObjectOf<K>>>
  /** A single watch. Most callers should use an informer. */
  watch<K extends Kind>(kind: K, options: ListOptions & WatchOptions): Promise<void>
}
export interface HistoryReader {
  /** The newest revision or, if one is named, that revision with its object. */
  getHistory(kind: Kind, name: string, options?: ObjectOptions & { readonly revision?: number }): Promise<History>
}
export interface ApiWriter {
  create<K extends Kind>(kind: K, object: Draft<K>, options?: CreateOptions): Promise<ObjectOf<K>>
  /** Posts to an action subresource, such as `binding` or `eviction`. */
  post(kind: Kind, name: string, options: PostOptions): Promise<void>
  /** Replaces the object. Fails with 409 if metadata.resourceVersion is stale. */
  update<K extends Kind>(kind: K, object: ObjectOf<K>, options?: WriteOptions): Promise<ObjectOf<K>>
  patch<K extends Kind>(kind: K, name: string, options: PatchOptions): Promise<ObjectOf<K>>
  delete(kind: Kind, name: string, options?: DeleteOptions): Promise<void>
}
/** The calls that consist of one request and one response. */
export type ObjectClient = Omit<ApiReader, 'watch'> & HistoryReader & ApiWriter

/** The fields of a kind that determine its paths. */
export type ResourceLocator = Pick<Kind, 'group' | 'version' | 'plural' | 'scope'>

export interface Resource extends ResourceLocator {
  readonly kind: string
  readonly verbs: readonly string[]
}

export interface MetadataPatch extends ObjectOptions {
  /** A merge patch of the metadata. `uid` and `resourceVersion` act as preconditions. */
  readonly metadata: Readonly<Record<string, unknown>>
}
export interface CascadeOptions extends DeleteOptions {
  readonly propagationPolicy?: 'Background' | 'Foreground' | 'Orphan'
}

/** Accesses only names, owners and finalizers. Calls reject like those of `ApiReader`. */
export interface MetadataClient {
  /** Lists each of the server's resources once, in its preferred version. */
  resources(options?: Pick<ObjectOptions, 'signal'>): Promise<Resource[]>
  get(resource: Resource, name: string, options?: ObjectOptions): Promise<{ readonly metadata: Metadata }>
  /** Lists in pages and retains only the result of `transform` for each object. */
  list(resource: Resource, options: ListOptions & { readonly transform: Transform }): Promise<List<ApiObject>>
  watch(resource: Resource, options: Pick<ListOptions, 'fieldSelector'> & WatchOptions): Promise<void>
  patch(resource: Resource, name: string, options: MetadataPatch): Promise<{ readonly metadata: Metadata }>
  delete(resource: Resource, name: string, options: CascadeOptions): Promise<void>
}

export type Transform = (object: ApiObject) => ApiObject

export interface Scale {
  readonly metadata: Metadata
  readonly spec: { readonly replicas?: number }
  readonly status: { readonly replicas: number; readonly selector?: string }
}

export interface TokenOptions extends ObjectOptions {
  /** Defaults to the API server's audiences if empty. */
  readonly audiences: readonly string[]
  readonly expirationSeconds: number
  /** The token is invalidated when this object is deleted. */
  readonly boundObjectRef: Readonly<Record<'apiVersion' | 'kind' | 'name' | 'uid', string>>
}

export interface IssuedToken {
  readonly token: string
  readonly expirationTimestamp: string
}

export interface UpgradeOptions extends WriteOptions {
  readonly protocol: string
  readonly query?: Query
}

export interface ApiClient extends ApiReader, HistoryReader, ApiWriter, Requests, Sockets {
  /** Opens a connection to a subresource. The caller owns it. */
  upgrade(kind: Kind, name: string, options: UpgradeOptions): Promise<Duplex>
  createToken(account: string, options: TokenOptions): Promise<IssuedToken>
  getScale(resource: ResourceLocator, name: string, options?: ObjectOptions): Promise<Scale>
  /** Fails with 409 if metadata.resourceVersion is stale. */
  updateScale(resource: ResourceLocator, scale: Scale, options?: CallOptions): Promise<Scale>
  /** Shares the connections of this client. */
  impersonate(user: string): ImpersonatingClient
  readonly metadata: MetadataClient
  /** Restarts open watches, and uses new connections for later calls. */
  reconnect(): void
  /** Aborts in-flight requests and closes the connections. */
  close(): Promise<void>
}

export type ConnectOptions = CredentialsSource & {
  readonly userAgent?: string
  /** Replaces the default timeout of a call. */
  readonly timeoutMs?: number
  /** After an outage of this length, open watches are reconnected. Default 4 000. */
  readonly silenceMs?: number
  /** Requests objects without their managedFields, which are often half of the bytes. Older servers ignore this. */
  readonly dropsManagedFields?: boolean
}

const DRY_RUN = { query: { dryRun: 'All' } } as const

/** Reads the kubeconfig, throwing if it is unreadable. Connects on the first call. */
export function connect(options: ConnectOptions): ApiClient {
  const credentials = createCredentials(options)
  const accept = `application/json${options.dropsManagedFields ? ';drop=metadata.managedFields' : ''}`
  const { request, exchange, upgrade } = createTransport(credentials, options.userAgent ?? 'flotilla', {
    ...options,
    accept,
  })
  return {
    ...createObjectClient(request),
    metadata: createMetadataClient(request, credentials, accept),
    watch: (kind, o) => watchOnce(credentials, collectionPath(kind, o), { ...o, accept, query: selectors(o) }),
    createToken: async (account, { audiences, expirationSeconds, boundObjectRef, ...o }) => {
      const path = objectPath(ServiceAccount, account, { ...o, subresource: 'token' })
      const body = { ...TOKEN_REQUEST, spec: { audiences, expirationSeconds, boundObjectRef } }
      const { status } = await request<{ readonly status: IssuedToken }>('POST', path, { ...o, body })
      return status
    },
    getScale: (resource, name, o) =>
      request('GET', objectPath(resource, name, { ...o, subresource: 'scale' }), { ...o }),
    updateScale: (resource, scale, o) =>
      request('PUT', objectPath(resource, scale.metadata.name, { ...scale.metadata, subresource: 'scale' }), {
        ...o,
        body: scale,
      }),
    upgrade: (kind, name, o) => upgrade(objectPath(kind, name, o) + queryString(o.query), o.protocol, o.signal),
    request: exchange,
    openSocket: (path, signal) => openSocket(credentials, path, signal),
    impersonate: (user) => createImpersonatingClient(credentials, options.userAgent ?? 'flotilla', user),
    reconnect: credentials.reconnect,
    close: () => credentials.close(),
  }
}

export function createObjectClient(request: Transport['request']): ObjectClient {
  return {
    get: (kind, name, o) => request('GET', objectPath(kind, name, o), { ...o }),
    getHistory: (kind, name, { revision, ...o } = {}) => {
      const query = revision === undefined ? { limit: '1' } : { revision: String(revision) }
      return request('GET', objectPath(kind, name, { ...o, subresource: REVISIONS }), { ...o, query })
    },
    list: (kind, o) =>
      request('GET', collectionPath(kind, o), { timeoutMs: scaledTimeout(LIST_TIMEOUT_MS), ...o, query: selectors(o) }),
    create: (kind, object, o) =>
      request('POST', collectionPath(kind, { ...object.metadata, ...o }), {
        ...o,
        ...(o?.isDryRun && DRY_RUN),
        body: { apiVersion: kind.apiVersion, kind: kind.kind, ...object },
      }),
    post: (kind, name, { subresource, body, ...o }) =>
      request('POST', objectPath(kind, name, { ...o, subresource }), { ...o, body, ignoreBody: true }),
    update: (kind, object, o) =>
      request('PUT', objectPath(kind, object.metadata.name, { ...object.metadata, ...o }), { ...o, body: object }),
    patch: (kind, name, { type, ...o }) =>
      request('PATCH', objectPath(kind, name, o), { ...o, ...(o.isDryRun && DRY_RUN), contentType: PATCH_TYPES[type] }),
    delete: (kind, name, { uid, resourceVersion, graceSeconds, ...o } = {}) =>
      request('DELETE', objectPath(kind, name, o), {
        ...o,
        ...deleteOptions({ uid, resourceVersion }, graceSeconds),
        ignoreBody: true,
      }),
  }
}

function selectors({ fieldSelector, labelSelector, resourceVersion }: ListOptions = {}): Query {
  return { fieldSelector, labelSelector, resourceVersion }
}

function deleteOptions(
  preconditions: Readonly<Record<'uid' | 'resourceVersion', string | undefined>>,
  gracePeriodSeconds: number | undefined,
): { readonly body?: unknown } {
  if ((preconditions.uid ?? preconditions.resourceVersion ?? gracePeriodSeconds) === undefined) return {}
  return { body: toDeleteOptions({ preconditions, gracePeriodSeconds }) }
}

const TOKEN_REQUEST = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest' }

const PAGE = 500
const PARTIAL = 'g=meta.k8s.io;v=v1,application/json'

function createMetadataClient(request: Transport['request'], credentials: Credentials, type: string): MetadataClient {
  const acceptObject = { accept: `${type};as=PartialObjectMetadata;${PARTIAL}` }
  const acceptList = { accept: `${type};as=PartialObjectMetadataList;${PARTIAL}` }
  return {
    resources: async (options) => {
      const fetchDiscovery = (path: string) => request('GET', path, { ...options, accept: DISCOVERY_TYPES })
      return (await Promise.all([fetchDiscovery('/api'), fetchDiscovery('/apis')])).flatMap(parseResources)
    },
    get: (resource, name, o) => request('GET', objectPath(resource, name, o), { ...o, ...acceptObject }),
    list: (resource, o) => listAll(request, resource, { ...o, ...acceptList }),
    watch: (resource, { fieldSelector, ...o }) =>
      watchOnce(credentials, collectionPath(resource), { ...o, ...acceptObject, query: { fieldSelector } }),
    patch: (resource, name, { metadata, ...o }) =>
      request('PATCH', objectPath(resource, name, o), {
        ...o,
        ...acceptObject,
        contentType: PATCH_TYPES.merge,
        body: { metadata },
      }),
    delete: async (resource, name, { uid, resourceVersion, propagationPolicy, ...o }) => {
      const body = toDeleteOptions({ preconditions: { uid, resourceVersion }, propagationPolicy })
      await request('DELETE', objectPath(resource, name, o), { ...o, ...acceptObject, body, ignoreBody: true })
    },
  }
}

async function listAll(
  request: Transport['request'],
  resource: Resource,
  {
    transform,
    accept,
    fieldSelector,
    namespace,
    signal,
  }: ListOptions & { readonly transform: Transform; readonly accept: string },
): Promise<List<ApiObject>> {
  const items: ApiObject[] = []
  const query: Query = { fieldSelector, limit: String(PAGE) }
  const path = collectionPath(resource, namespace === undefined ? {} : { namespace })
  for (let next: string | undefined; ; ) {
    const page = await request<List<ApiObject>>('GET', path, {
      accept,
      timeoutMs: scaledTimeout(LIST_TIMEOUT_MS),
      query: { ...query, continue: next },
      ...(signal && { signal }),
    })
    for (const object of page.items ?? []) items.push(transform(object))
    next = page.metadata.continue
    if (!next) return { metadata: page.metadata, items }
  }
}

const GROUP = 'apidiscovery.k8s.io'
const DISCOVERY_TYPES = `application/json;g=${GROUP};v=v2;as=APIGroupDiscoveryList,application/json`

const Discovery = z.object({
  kind: z.literal('APIGroupDiscoveryList'),
  items: z.array(
    z.object({
      metadata: z.object({ name: z.string().optional() }).optional(),
      versions: z.array(
        z.object({
          version: z.string(),
          resources: z
            .array(
              z.object({
                resource: z.string(),
                responseKind: z.object({ kind: z.string() }).nullish(),
                scope: z.enum(['Cluster', 'Namespaced']),
                verbs: z.array(z.string()).nullish(),
              }),
            )
            .nullish(),
        }),
      ),
    }),
  ),
})

/** Throws unless given a discovery document. Each resource is listed once, in its first version. */
function parseResources(document: unknown): Resource[] {
  const found = new Map<string, Resource>()
  for (const { metadata, versions } of Discovery.parse(document).items)
    for (const { version, resources } of versions)
      for (const { resource: plural, responseKind, scope, verbs } of resources ?? []) {
        const group = metadata?.name ?? ''
        const key = `${group}/${plural}`
        if (responseKind && !found.has(key))
          found.set(key, { group, version, plural, scope, kind: responseKind.kind, verbs: verbs ?? [] })
      }
  return [...found.values()]
}

interface PathOptions {
  readonly namespace?: string
  readonly subresource?: string
}

/** Without a namespace, the path covers all namespaces. */
export function collectionPath(kind: ResourceLocator, { namespace }: PathOptions = {}): string {
  const root = kind.group === '' ? `/api/${kind.version}` : `/apis/${kind.group}/${kind.version}`
  const inside = kind.scope === 'Namespaced' && namespace !== undefined
  return `${root}${inside ? `/namespaces/${encodeURIComponent(namespace)}` : ''}/${kind.plural}`
}

export function objectPath(kind: ResourceLocator, name: string, place: PathOptions = {}): string {
  const path = `${collectionPath(kind, place)}/${encodeURIComponent(name)}`
  return place.subresource === undefined ? path : `${path}/${place.subresource}`
}
