/** API aggregation: the group versions that APIServices delegate to extension servers. */

import type { Logger } from 'pino'
import * as z from 'zod'
import { APIService, EndpointSlice } from '../../crds/index.ts'
import { isInactive } from '../../crds/kind/inactive.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { SERVICE_NAME_LABEL } from '../../crds/kubernetes/well-known-keys.ts'
import type { BackendDialer } from '../backends/dialer.ts'
import type { Pki } from '../pki/files.ts'
import { type Entry, objectOf } from '../registry/entry.ts'
import { type ExternalContent, setExternalContent } from '../registry/namespaces.ts'
import type { Registry } from '../registry/registry.ts'
import { publishAuthenticationConfig } from './authentication-config.ts'
import type { ExtensionResource } from './availability.ts'
import { type Extension, type ExtensionDeps, type ExtensionMonitor, monitorExtension } from './extension.ts'
import { createFrontProxy } from './front-proxy.ts'

export interface Aggregator {
  /** Returns the same array until an APIService or its observation changes. */
  extensions(): readonly Extension[]
  close(): Promise<void>
}

export async function startAggregator(
  registry: Registry,
  pki: Pki,
  dialer: BackendDialer,
  log: Logger,
): Promise<Aggregator> {
  const stopping = new AbortController()
  const frontProxy = createFrontProxy(pki)
  let known: readonly Extension[] | undefined
  const onChange = (): void => {
    known = undefined
  }
  const followers = new ExtensionMonitors({ registry, dialer, frontProxy, log, onChange })
  const extensions = () => (known ??= followers.all().flatMap(({ extension }) => extension ?? []))
  const onSlice = (slice: Entry): void => {
    for (const { extension, wake } of followers.all()) {
      const { namespace, name } = extension?.service ?? {}
      if (namespace === slice.namespace && name === slice.labels?.[SERVICE_NAME_LABEL]) wake()
    }
  }
  const cancels = [
    onEntries(registry, APIService as Kind, ({ name }) => followers.update(name)),
    onEntries(registry, EndpointSlice as Kind, onSlice),
  ]
  for (const { name } of registry.feed.cache(APIService as Kind).entries.from('')) followers.update(name)
  setExternalContent(registry, (namespace) => deleteContent(extensions(), namespace, stopping.signal))
  const { ended } = await publishAuthenticationConfig({ registry, pki, frontProxy, log }, stopping.signal)
  return {
    extensions,
    close: async () => {
      for (const cancel of cancels) cancel()
      stopping.abort()
      await Promise.all([ended, followers.stop()])
    },
  }
}

/** Calls `listener` with each created, changed or deleted entry. Returns a cancel function. */
function onEntries(registry: Registry, kind: Kind, listener: (entry: Entry) => void): () => void {
  return registry.feed
    .cache(kind)
    .watchers.add({ deliver: ({ entry, previous }) => listener((entry ?? previous) as Entry) }, undefined)
}

/** One follower for each APIService, replaced when its spec changes. */
class ExtensionMonitors {
  readonly #deps: ExtensionDeps
  readonly #byName = new Map<string, ExtensionMonitor & { readonly signature: string | undefined }>()

  constructor(deps: ExtensionDeps) {
    this.#deps = deps
  }

  all(): ExtensionMonitor[] {
    return [...this.#byName.values()]
  }

  update(name: string): void {
    const entry = this.#deps.registry.find({ kind: APIService as Kind, namespace: undefined, name })
    const object = entry && (objectOf(entry) as Readonly<APIService>)
    const signature = object && JSON.stringify([object.metadata.uid, isInactive(object.metadata), object.spec])
    const before = this.#byName.get(name)
    if (before?.signature === signature) return
    void before?.stop()
    if (object) this.#byName.set(name, { ...monitorExtension(this.#deps, object), signature })
    else this.#byName.delete(name)
    this.#deps.onChange()
  }

  async stop(): Promise<void> {
    await Promise.all(this.all().map(({ stop }) => stop()))
  }
}

const List = z.object({ items: z.array(z.object({ metadata: z.object({ name: z.string() }) })).nullable() })
/** The objects that one pass deletes, per resource. */
const PAGE = 500

/**
 * Deletes the objects that extension servers hold in a terminating namespace. An unavailable API holds up the namespace
 * only if it is known to have namespaced objects. Never rejects.
 */
async function deleteContent(
  extensions: readonly Extension[],
  namespace: string,
  signal: AbortSignal,
): Promise<ExternalContent> {
  const remaining = new Map<string, number>()
  const failures: string[] = []
  const clear = async (extension: Extension): Promise<void> => {
    const { group, version, observed, lastResources } = extension
    const resources = lastResources.filter(isDeletable)
    try {
      if (observed === undefined || (resources.length > 0 && observed.resources === undefined))
        throw new Error('it is not available; repair or delete it')
      for (const { name } of resources) {
        const count = await deleteAll(extension, `/apis/${group}/${version}/namespaces/${namespace}/${name}`, signal)
        if (count > 0) remaining.set(`${name}.${group}`, count)
      }
    } catch (error) {
      failures.push(`APIService ${version}.${group}: ${(error as Error).message}`)
    }
  }
  await Promise.all(extensions.map(clear))
  return { remaining, failures }
}

function isDeletable({ name, namespaced, verbs }: ExtensionResource): boolean {
  return namespaced === true && !name.includes('/') && ['list', 'delete'].every((verb) => verbs?.includes(verb))
}

/** Returns how many objects there were. The next pass confirms that they are gone. */
async function deleteAll({ client }: Extension, path: string, signal: AbortSignal): Promise<number> {
  const items = List.parse(await client.requestJson('GET', `${path}?limit=${PAGE}`, signal)).items ?? []
  for (const { metadata } of items.slice(0, PAGE))
    await client.requestJson('DELETE', `${path}/${encodeURIComponent(metadata.name)}`, signal)
  return items.length
}
