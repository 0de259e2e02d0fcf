/**
 * Mirrors static objects in the API. A mirror is recreated if it is deleted or changed, and deleted with its static
 * object. Its status is written like that of any other Pod or Unit.
 */
import { createHash } from 'node:crypto'
import type { Logger } from 'pino'
import type { ApiObject, Kind, ObjectOf } from '../../crds/kind/kind.ts'
import { recordsAt } from '../../crds/kind/record.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { CONFIG_HASH, isMirror, MIRROR } from '../../crds/machine/mirror.ts'
import { limiter } from '../../lib/async/limiter.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient, Draft } from '../../lib/client/client.ts'
import { type Informer, keyOf } from '../../lib/client/informer.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import { canonicalJson } from '../../lib/encoding/json.ts'
import { aborted } from '../../lib/time/clock.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { uidOf } from '../bound-objects.ts'
import type { StaticObjectSource } from './index.ts'

interface MirrorsOptions<K extends Kind> {
  readonly client: Pick<ApiClient, 'get' | 'create' | 'delete'>
  readonly kind: K
  readonly machineName: string
  /** Watches the objects bound to this machine. */
  readonly informer: Informer<ObjectOf<K>>
  readonly staticObjects: StaticObjectSource<ObjectOf<K>>
  readonly log: Logger
}

export type Action =
  | { readonly do: 'create'; readonly object: Readonly<ApiObject>; readonly hash: string }
  | { readonly do: 'delete'; readonly object: Readonly<ApiObject> }

const MAX_CONCURRENCY = 8
const RESYNC_MS = 3_600_000
const RETRY = { firstMs: 500, maxMs: 30_000 }

/** Runs until `signal` aborts, retrying on errors. The mirrors remain afterward. */
export async function reconcileMirrors<K extends Kind>(options: MirrorsOptions<K>, signal: AbortSignal): Promise<void> {
  const { kind, informer, staticObjects, log } = options
  const loop = createLoop()
  const limit = limiter(MAX_CONCURRENCY)
  const unsubscribes = [informer.subscribe(loop.wake), staticObjects.subscribe(loop.wake)]
  let last: { readonly failure: string; readonly times: number } | undefined
  const attempt = async (action: Action): Promise<Error | undefined> => {
    try {
      await applyMirrorAction(action, options, signal)
      return undefined
    } catch (error) {
      return new Error(`${kind.kind} ${keyOf(action.object)}: ${errorMessage(error)}`, { cause: error })
    }
  }
  const sync = async (): Promise<Result> => {
    const actions = planMirrors(objectsIn(staticObjects), objectsIn(informer))
    const outcomes = await Promise.all(actions.map((action) => limit(() => attempt(action))))
    const failure = outcomes.find((outcome) => outcome !== undefined)
    if (failure !== undefined) throw failure
    last = undefined
    return DONE
  }
  const onError = (error: unknown): void => {
    const failure = errorMessage(error)
    last = { failure, times: failure === last?.failure ? last.times + 1 : 1 }
    // The first failure may only mean that the informer has not seen our previous write.
    if (last.times === 2) log.warn({ failure }, 'failed to sync the mirror of a static object')
  }
  await Promise.race([informer.ready, aborted(signal)])
  await loop.run({ sync, resyncMs: RESYNC_MS, retry: { delayMs: RETRY, onError } }, signal)
  for (const unsubscribe of unsubscribes) unsubscribe()
}

/** Every kind's objects are ApiObjects. */
function objectsIn(list: { list(): readonly unknown[] }): readonly Readonly<ApiObject>[] {
  return list.list() as readonly ApiObject[]
}

/** `bound`: all objects of the kind that the server has for this machine. Pure. */
export function planMirrors(own: readonly Readonly<ApiObject>[], bound: readonly Readonly<ApiObject>[]): Action[] {
  const hashes = new Map(own.map((object) => [keyOf(object), hashOf(object)]))
  const objects = new Map(own.map((object) => [keyOf(object), object]))
  const wrong = bound.filter((mirror) => {
    const shown = objects.get(keyOf(mirror))
    return isMirror(mirror) && !(shown && isMirrorOf(mirror, shown, hashes.get(keyOf(mirror))))
  })
  const taken = new Set(bound.map(keyOf))
  return [
    ...wrong.map((object): Action => ({ do: 'delete', object })),
    ...own.flatMap((object): Action[] => {
      const key = keyOf(object)
      return taken.has(key) ? [] : [{ do: 'create', object, hash: hashes.get(key) ?? '' }]
    }),
  ]
}

/** Whether the mirror is unchanged. A Unit's generation shows changes; in a Pod, only the images are mutable. */
function isMirrorOf(mirror: Readonly<ApiObject>, shown: Readonly<ApiObject>, hash: string | undefined): boolean {
  const { annotations, deletionTimestamp, generation = 1 } = mirror.metadata
  if (deletionTimestamp !== undefined || generation !== 1) return false
  return annotations?.[CONFIG_HASH] === hash && uidOf(mirror) === uidOf(shown) && imagesOf(mirror) === imagesOf(shown)
}

function imagesOf({ spec }: Readonly<ApiObject>): string {
  return ['initContainers', 'containers'].flatMap((list) => recordsAt(spec, list).map(({ image }) => image)).join('\n')
}

function hashOf({ metadata: { labels, annotations }, spec }: Readonly<ApiObject>): string {
  return createHash('sha256')
    .update(canonicalJson([labels, annotations, spec]))
    .digest('hex')
    .slice(0, 32)
}

async function applyMirrorAction<K extends Kind>(
  action: Action,
  { client, kind, machineName }: MirrorsOptions<K>,
  signal: AbortSignal,
): Promise<void> {
  const { metadata, spec } = action.object
  const { name, namespace, uid = '' } = metadata
  const where = { ...(namespace !== undefined && { namespace }), signal }
  if (action.do === 'delete') {
    await client.delete(kind, name, { ...where, uid, graceSeconds: 0 }).catch(ignoreApiError(404, 409))
    return
  }
  const machine = await client.get(Machine, machineName, { signal })
  const { apiVersion, metadata: own } = machine
  const owner = { apiVersion, kind: 'Machine', name: machineName, uid: own.uid ?? '', controller: true }
  const annotations = { ...metadata.annotations, [MIRROR]: uid, [CONFIG_HASH]: action.hash }
  const { labels } = metadata
  const mirror = { metadata: { name, ...(labels && { labels }), annotations, ownerReferences: [owner] }, spec }
  await client.create(kind, mirror as unknown as Draft<K>, where)
}
