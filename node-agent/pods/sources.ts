/** Watches each ConfigMap, Secret and PersistentVolumeClaim by name while a pod on this machine references it. */
import { EventEmitter, once } from 'node:events'
import type { Logger } from 'pino'
import { ConfigMap, PersistentVolumeClaim, type Pod, Secret } from '../../crds/kubernetes/index.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { podSources } from '../../lib/domain/workloads/pod-sources.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { type ObjectWatcher, type WatchedState, watchObjectsByName } from '../object-watcher.ts'
import type { NamedObjects } from './environment.ts'
import { ContainerError } from './start-failure.ts'

interface SourcesOptions {
  readonly client: ApiReader
  readonly onChange: () => void
  readonly log: Logger
  readonly signal: AbortSignal
}

export interface PodObjects {
  /** Watches exactly the objects that these pods reference. */
  retainOnly(pods: readonly Readonly<Pod>[]): void
  /** Resolves when all of the pod's references have synced. Rejects with a ContainerError on timeout. */
  get(pod: Readonly<Pod>): Promise<NamedObjects>
  /** Changes whenever a referenced object changes. */
  versionOf(pod: Readonly<Pod>): string
}

interface NamespaceWatches {
  readonly configMaps: ObjectWatcher<ConfigMap>
  readonly secrets: ObjectWatcher<Secret>
  readonly claims: ObjectWatcher<PersistentVolumeClaim>
}

const WAIT_MS = 10_000

export function watchPodObjects(options: SourcesOptions): PodObjects {
  const emitter = new EventEmitter().setMaxListeners(0)
  const watchersIn = watchNamespaces({
    ...options,
    onChange: () => {
      emitter.emit('change')
      options.onChange()
    },
  })
  const knownOf = (pod: Readonly<Pod>) => {
    const { configMaps, secrets, claims } = watchersIn(pod.metadata.namespace ?? '')
    const named = sourcesOf(pod)
    return [
      ...named.configMaps.map((name) => ({ description: `configmap "${name}"`, state: configMaps.get(name) })),
      ...named.secrets.map((name) => ({ description: `secret "${name}"`, state: secrets.get(name) })),
      ...named.claims.map((name) => ({ description: `persistentvolumeclaim "${name}"`, state: claims.get(name) })),
    ]
  }
  const unsynced = (pod: Readonly<Pod>) => knownOf(pod).find(({ state }) => !state.isSynced)
  return {
    retainOnly(pods) {
      const needs = referencesByNamespace(pods)
      for (const namespace of new Set([...watchersIn.namespaces(), ...needs.keys()])) {
        const { configMaps, secrets, claims } = watchersIn(namespace)
        configMaps.retainOnly(needs.get(namespace)?.configMaps ?? new Set())
        secrets.retainOnly(needs.get(namespace)?.secrets ?? new Set())
        claims.retainOnly(needs.get(namespace)?.claims ?? new Set())
      }
    },
    async get(pod) {
      const waitForSync = async (signal: AbortSignal) => {
        while (unsynced(pod)) await once(emitter, 'change', { signal })
      }
      await withDeadline(options.signal, scaledTimeout(WAIT_MS), waitForSync).catch(() => {
        throw new ContainerError('CreateContainerConfigError', describeUnsynced(unsynced(pod)))
      })
      const { configMaps, secrets, claims } = watchersIn(pod.metadata.namespace ?? '')
      return {
        configMap: (name) => objectIn(configMaps, name),
        secret: (name) => objectIn(secrets, name),
        claim: (name) => objectIn(claims, name),
      }
    },
    versionOf: (pod) =>
      knownOf(pod)
        .map(({ state }) => (state.isSynced ? (state.object?.metadata.resourceVersion ?? 'none') : '?'))
        .join(),
  }
}

/** Creates the watchers of a namespace on first use. */
function watchNamespaces(options: SourcesOptions) {
  const byNamespace = new Map<string, NamespaceWatches>()
  const watchersIn = (namespace: string): NamespaceWatches => {
    const shared = { ...options, namespace, onReceive: async () => {} }
    const watchers = byNamespace.get(namespace) ?? {
      configMaps: watchObjectsByName({ ...shared, kind: ConfigMap }),
      secrets: watchObjectsByName({ ...shared, kind: Secret }),
      claims: watchObjectsByName({ ...shared, kind: PersistentVolumeClaim }),
    }
    byNamespace.set(namespace, watchers)
    return watchers
  }
  return Object.assign(watchersIn, { namespaces: () => [...byNamespace.keys()] })
}

interface UnsyncedReference {
  readonly description: string
  readonly state: WatchedState<ConfigMap | Secret | PersistentVolumeClaim>
}

function describeUnsynced(unsynced: UnsyncedReference | undefined): string {
  if (unsynced === undefined || unsynced.state.isSynced) return 'the agent was stopped'
  return `${unsynced.description}: ${unsynced.state.error ?? 'timed out waiting for the API server'}`
}

function objectIn<T>(following: ObjectWatcher<T>, name: string): Readonly<T> | undefined {
  const state = following.get(name)
  return state.isSynced ? state.object : undefined
}

const sourcesByPod = new WeakMap<Readonly<Pod>, ReturnType<typeof podSources>>()

/** Memoized, because every round asks for all pods. */
function sourcesOf(pod: Readonly<Pod>): ReturnType<typeof podSources> {
  const sources = sourcesByPod.get(pod) ?? podSources(pod.spec, pod.metadata.name)
  sourcesByPod.set(pod, sources)
  return sources
}

type References = Readonly<Record<keyof NamespaceWatches, Set<string>>>

function referencesByNamespace(pods: readonly Readonly<Pod>[]): Map<string, References> {
  const needs = new Map<string, References>()
  for (const pod of pods) {
    const { namespace = '' } = pod.metadata
    const here = needs.get(namespace) ?? { configMaps: new Set(), secrets: new Set(), claims: new Set() }
    needs.set(namespace, here)
    const named = sourcesOf(pod)
    for (const name of named.configMaps) here.configMaps.add(name)
    for (const name of named.secrets) here.secrets.add(name)
    for (const name of named.claims) here.claims.add(name)
  }
  return needs
}
