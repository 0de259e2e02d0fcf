/**
 * Watches every resource that can be an owner or a dependent, including custom resources. Discovery runs at startup,
 * when a CRD changes, and every 30 seconds.
 */
import type { Logger } from 'pino'
import { CONTROLLERS_LEASE, MACHINE_LEASES } from '../../crds/group.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import type { MetadataClient, Resource } from '../../lib/client/client.ts'
import { createReflector, type Informer, type ReflectorParts } from '../../lib/client/informer.ts'
import { createController, type Reconcile } from '../../lib/controller/controller.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { aborted, type Clock, sleep, systemClock } from '../../lib/time/clock.ts'
import { type Graph, stripMetadata } from './graph.ts'

/** Synced informers of whole resources, by `group/plural`. */
export type SharedInformers = ReadonlyMap<string, Pick<Informer<ApiObject>, 'get' | 'list' | 'subscribe'>>

export interface KindsOptions {
  /** These resources need no watch of their own. */
  readonly informers?: SharedInformers | undefined
  readonly client: Pick<MetadataClient, 'resources' | 'list' | 'watch'>
  readonly graph: Pick<Graph, 'put' | 'remove' | 'replace'>
  /** Called when the set of kinds changes. */
  readonly onChange: () => void
  readonly log: Logger
  readonly clock?: Clock
}

export interface Kinds extends Runnable {
  resolve(group: string, kind: string): Resource | undefined
  /** Whether every resource has been listed. Only then can an object be known to have no dependents. */
  isComplete(): boolean
}

const DISCOVERY_INTERVAL_MS = 30_000
/** A new CRD's resource is served shortly after the CRD reports it. */
const REDISCOVER_AFTER_MS = 500
/** How long to wait for one resource's list before starting the next. */
const LIST_WITHIN_MS = 200
/** Longer than the default, because the bookmarks of some 60 watches are much of an idle server's work. */
const SILENCE_MS = 75_000
const NEEDED_VERBS = ['list', 'watch', 'delete']
/** Events expire after an hour anyway. */
const IGNORED = new Set(['/events', 'events.k8s.io/events'])
/** The leases of the machines and of the leader are renewed every second or two, and have no owner. */
const HEARTBEATS = {
  key: 'coordination.k8s.io/leases',
  fieldSelector: `metadata.namespace!=${MACHINE_LEASES},metadata.name!=${CONTROLLERS_LEASE}`,
}
const DEFINITIONS = 'apiextensions.k8s.io/customresourcedefinitions'

export function createKinds(options: KindsOptions): Kinds {
  const { client, onChange, log, clock = systemClock } = options
  let known: ReadonlyMap<string, Resource> | undefined
  let definitionsChanged = false
  const follower = createFollowers(options, clock, () => {
    definitionsChanged = true
    controller.enqueue(EVERYTHING)
  })
  const reconcileKinds: Reconcile = async (_, { signal }) => {
    const again = definitionsChanged
    definitionsChanged = false
    const found = new Map((await client.resources({ signal })).map((resource) => [kindKey(resource), resource]))
    const isNew = found.size !== known?.size || [...found.keys()].some((key) => !known?.has(key))
    known = found
    await follower.adjust(followable(found.values()), signal)
    if (isNew) onChange()
    return { requeueAfterMs: again ? REDISCOVER_AFTER_MS : DISCOVERY_INTERVAL_MS }
  }
  const controller = createController({
    name: 'garbage-collector kinds',
    reconcile: reconcileKinds,
    log,
    clock,
    backoff: RETRY,
  })
  return {
    name: 'garbage-collector kinds',
    resolve: (group, kind) => known?.get(`${group} ${kind}`),
    isComplete: () => known !== undefined && follower.isComplete(),
    start: async (signal) => {
      controller.enqueue(EVERYTHING)
      await controller.start(signal)
      await follower.stop()
    },
  }
}

const EVERYTHING = 'every kind'

interface ResourceMonitor {
  readonly resource: Resource
  isListed: boolean
  readonly stop: AbortController
  stopped: Promise<void>
}

/** Runs one list-and-watch loop per resource. `adjust` starts and stops loops to match the wanted set. */
function createFollowers(options: KindsOptions, clock: Clock, onDefinition: () => void) {
  const { client, graph, log } = options
  const followed = new Map<string, ResourceMonitor>()
  /** Resolves when the resource has been listed, or after `LIST_WITHIN_MS`. */
  const follow = async (key: string, resource: Resource): Promise<void> => {
    const entry: ResourceMonitor = {
      resource,
      isListed: false,
      stop: new AbortController(),
      stopped: Promise.resolve(),
    }
    followed.set(key, entry)
    const informer = options.informers?.get(key)
    if (informer) {
      entry.stopped = followInformer(graph, resource, informer, entry.stop.signal)
      entry.isListed = true
      return
    }
    const listed = new AbortController()
    const markReady = (): void => {
      entry.isListed = true
      listed.abort()
    }
    const cache = cacheOf(graph, resource, key === DEFINITIONS ? onDefinition : () => {})
    const run = createReflector(
      sourceOf(client, key, resource),
      { log },
      { cache, clock, markReady, contact: () => {} },
    )
    entry.stopped = run(entry.stop.signal)
    await sleep(clock, LIST_WITHIN_MS, listed.signal)
  }
  const unfollow = async (key: string, { stop, stopped }: ResourceMonitor): Promise<void> => {
    followed.delete(key)
    stop.abort()
    await stopped
  }
  return {
    isComplete: () => [...followed.values()].every(({ isListed }) => isListed),
    stop: async () => {
      await Promise.all([...followed].map(([key, entry]) => unfollow(key, entry)))
    },
    adjust: async (wanted: ReadonlyMap<string, Resource>, signal: AbortSignal): Promise<void> => {
      const over = [...followed].filter(([key, { resource }]) => wanted.get(key)?.version !== resource.version)
      await Promise.all(over.map(([key, entry]) => unfollow(key, entry)))
      for (const [key, { resource }] of over) if (!wanted.has(key)) graph.replace(resource, [])
      // Sequential, because two dozen concurrent TLS handshakes would stall the process and permanently raise its
      // memory use.
      for (const [key, resource] of wanted) if (!signal.aborted && !followed.has(key)) await follow(key, resource)
    },
  }
}

async function followInformer(
  graph: KindsOptions['graph'],
  resource: Resource,
  informer: Pick<Informer<ApiObject>, 'get' | 'list' | 'subscribe'>,
  signal: AbortSignal,
): Promise<void> {
  graph.replace(resource, informer.list())
  const unsubscribe = informer.subscribe((key, previous) => {
    const object = informer.get(key)
    // A relist reports a recreated object as one change.
    if (previous && previous.metadata.uid !== object?.metadata.uid) graph.remove(resource, previous)
    if (object) graph.put(resource, object)
  })
  await aborted(signal)
  unsubscribe()
}

const RETRY = { firstMs: 100, maxMs: 5_000 }

function kindKey({ group, kind }: Resource): string {
  return `${group} ${kind}`
}

function followable(found: Iterable<Resource>): ReadonlyMap<string, Resource> {
  const wanted = new Map<string, Resource>()
  for (const resource of found) {
    const key = `${resource.group}/${resource.plural}`
    if (!IGNORED.has(key) && NEEDED_VERBS.every((verb) => resource.verbs.includes(verb))) wanted.set(key, resource)
  }
  return wanted
}

function sourceOf(client: KindsOptions['client'], key: string, resource: Resource) {
  const selection = key === HEARTBEATS.key ? { fieldSelector: HEARTBEATS.fieldSelector } : {}
  return {
    name: key,
    list: (signal: AbortSignal) => client.list(resource, { ...selection, signal, transform: stripMetadata }),
    watch: (watch: Parameters<MetadataClient['watch']>[1]) =>
      client.watch(resource, { silenceMs: SILENCE_MS, ...selection, ...watch }),
  }
}

function cacheOf(graph: KindsOptions['graph'], resource: Resource, changed: () => void): ReflectorParts['cache'] {
  return {
    put: (object: ApiObject) => {
      graph.put(resource, object)
      changed()
    },
    remove: (object) => {
      graph.remove(resource, object)
      changed()
    },
    replace: (objects) => {
      graph.replace(resource, objects)
    },
  }
}
