/** Watches the ConfigMaps and Secrets that the units of this machine reference. */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { type ConfigMap, ConfigMap as ConfigMapKind } from '../../crds/kubernetes/index.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { type ObjectCache, openObjectCache } from '../object-cache.ts'
import { type ObjectWatcherOptions, valueAt, watchObjectsByName } from '../object-watcher.ts'
import type { Sources } from './render.ts'
import {
  type Encrypt,
  encryptForHost,
  openCredentialBlobs,
  type Secrets,
  type SecretUse,
  useId,
  watchSecrets,
} from './secrets.ts'

interface UnitSourcesOptions {
  readonly client: ApiReader
  readonly dataDir: string
  /** Called when a source changes. */
  readonly wake: () => void
  readonly log: Logger
  readonly signal: AbortSignal
  /** False if the manager cannot decrypt credentials. Secrets are then never requested. */
  readonly readsSecrets: boolean
  readonly encrypt?: Encrypt
}

export interface UnitSources {
  /**
   * Returns the known sources of these units and watches exactly those from now on. The result keeps its identity until
   * a source changes. When `online`, waits for the server's response; otherwise uses the disk cache.
   */
  resolve(units: Iterable<Readonly<Unit>>, online: boolean): Sources
}

/** Loads the disk cache of a previous agent. Requests nothing until a unit needs it. */
export async function openUnitSources(options: UnitSourcesOptions): Promise<UnitSources> {
  const { client, dataDir, wake, log, signal, readsSecrets, encrypt = encryptForHost } = options
  const objectCache = openObjectCache<ConfigMap>(dataDir, 'ConfigMap')
  const cached = await objectCache.load()
  const blobs = await openCredentialBlobs(dataDir)
  let answer: { readonly online: boolean; readonly sources: Sources } | undefined
  const onChange = (): void => {
    answer = undefined
    wake()
  }
  const shared = { client, namespace: 'default', log, signal, onChange }
  const configMaps = watchConfigMaps({ ...shared, objectCache, cached })
  const secrets = watchSecrets({ ...shared, blobs, encrypt })
  let needs: SourceReferences | undefined
  return {
    resolve(units, online) {
      const now = collectSourceReferences(units)
      if (!isDeepStrictEqual(now, needs)) {
        needs = now
        answer = undefined
        configMaps.retainOnly(now.configMaps)
        secrets.retainOnly(readsSecrets ? now.secrets : new Map())
      }
      if (answer?.online !== online) answer = { online, sources: sourcesOf(configMaps, secrets, online) }
      return answer.sources
    },
  }
}

function sourcesOf(configMaps: ConfigMaps, secrets: Secrets, online: boolean): Sources {
  return {
    configMapKey: (name, key) => configMaps.key(name, key, online),
    secretKey: (secret, key, credential) => secrets.key({ secret, key, credential }, online),
  }
}

/** The ConfigMaps and Secrets that units reference, all in namespace `default`. */
interface SourceReferences {
  readonly configMaps: ReadonlySet<string>
  /** By Secret name, without duplicates. */
  readonly secrets: ReadonlyMap<string, readonly SecretUse[]>
}

export function collectSourceReferences(units: Iterable<Readonly<Unit>>): SourceReferences {
  const configMaps = new Set<string>()
  const uses = new Map<string, SecretUse>()
  for (const { spec } of units) {
    for (const { configMapKeyRef: ref } of spec.environment ?? []) if (ref) configMaps.add(ref.name)
    for (const { name, secretKeyRef: ref } of spec.credentials ?? []) {
      const use = { secret: ref.name, key: ref.key, credential: name }
      uses.set(useId(use), use)
    }
  }
  const secrets = new Map<string, SecretUse[]>()
  for (const use of uses.values()) secrets.set(use.secret, [...(secrets.get(use.secret) ?? []), use])
  return { configMaps, secrets }
}

/** Referenced ConfigMaps are cached on disk so that the machine can boot without a server. */
interface ConfigMapsOptions extends Omit<ObjectWatcherOptions<typeof ConfigMapKind>, 'kind' | 'onReceive'> {
  readonly objectCache: ObjectCache<ConfigMap>
  readonly cached: ReadonlyMap<string, ConfigMap>
}

interface ConfigMaps {
  /** Watches exactly these ConfigMaps and deletes the cached copies of all others. */
  retainOnly(names: ReadonlySet<string>): void
  /** When `online`, waits for the server's response; otherwise uses the cached copy. */
  key(name: string, key: string, online: boolean): ReturnType<Sources['configMapKey']>
}

function watchConfigMaps({ objectCache, cached, ...options }: ConfigMapsOptions): ConfigMaps {
  const byName = new Map([...cached.values()].map((copy) => [copy.metadata.name, copy]))
  const forget = async (name: string, uid: string | undefined): Promise<void> => {
    const old = byName.get(name)
    if (old?.metadata.uid === undefined || old.metadata.uid === uid) return
    byName.delete(name)
    await objectCache.remove([old.metadata.uid])
  }
  const following = watchObjectsByName({
    ...options,
    kind: ConfigMapKind,
    onReceive: async (name, object) => {
      if (object !== undefined && object.metadata.resourceVersion !== byName.get(name)?.metadata.resourceVersion)
        await objectCache.save([object])
      await forget(name, object?.metadata.uid)
      if (object !== undefined) byName.set(name, object)
    },
  })
  return {
    retainOnly(names) {
      following.retainOnly(names)
      for (const name of byName.keys())
        if (!names.has(name))
          forget(name, undefined).catch((error) =>
            options.log.warn({ err: error }, 'failed to remove unused cached ConfigMap'),
          )
    },
    key(name, key, online) {
      const known = following.get(name)
      if (known.isSynced) return keyOf(known.object, key)
      const copy = byName.get(name)
      if (copy !== undefined && (!online || known.error !== undefined)) return keyOf(copy, key)
      return { absent: 'unknown', ...(known.error === undefined ? {} : { why: known.error }) }
    },
  }
}

function keyOf(object: Readonly<ConfigMap> | undefined, key: string): ReturnType<Sources['configMapKey']> {
  if (object === undefined) return { absent: 'no-object' }
  const value = valueAt(object.data, key)
  return value === undefined ? { absent: 'no-key' } : { value }
}
