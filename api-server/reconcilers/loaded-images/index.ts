/**
 * Reports the usage of LoadedImages, deletes the obsolete ones, and asks machines to copy those with too few holders.
 * Every server runs this loop, because only a server can read the history of objects. It is idle without LoadedImages.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { LoadedImage } from '../../../crds/image/loaded-image.ts'
import { RECOVERED, WANTED_IMAGES } from '../../../crds/keys/images.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { ConfigMap } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { DONE, type Result } from '../../../lib/controller/controller.ts'
import { isRecovered } from '../../../lib/domain/images/recovery.ts'
import { findImageUsers, toNamedImage } from '../../../lib/domain/images/usage.ts'
import { noteKnownImages } from '../../images/recovery.ts'
import { objectOf } from '../../registry/entry.ts'
import { ignoreStatus } from '../../registry/errors.ts'
import { IMAGE_USER_KINDS, listImageUsers } from '../../registry/image-users.ts'
import { namespaceLocation } from '../../registry/namespaces.ts'
import { runReconciler } from '../../registry/reconciler.ts'
import type { ObjectLocation, Registry } from '../../registry/registry.ts'
import { isExpired, planCopies, planStatus } from './plan.ts'

const DEBOUNCE_MS = 1_000
/** For retention periods, and for history that expires. */
const RESYNC_MS = 15 * 60_000

export async function runLoadedImages(registry: Registry, log: Logger, signal: AbortSignal): Promise<void> {
  const { feed } = registry
  const watch = feed.cache(LoadedImage)
  let trigger = (): void => {}
  const deliver = (): void => {
    if (watch.entries.size > 0) trigger()
  }
  const unwatchers = [Machine, ConfigMap, ...IMAGE_USER_KINDS].map((kind) =>
    feed.cache(kind).watchers.add({ deliver }, undefined),
  )
  const subscribe = (enqueue: () => void): void => {
    trigger = enqueue
  }
  const reconcile = async (): Promise<Result> => {
    await reconcileLoadedImages(registry, new Date())
    return watch.entries.size > 0 ? { requeueAfterMs: RESYNC_MS } : DONE
  }
  await runReconciler({ name: 'loaded-images', log, watch, subscribe, debounceMs: DEBOUNCE_MS, reconcile }, signal)
  for (const unwatch of unwatchers) unwatch()
}

async function reconcileLoadedImages(registry: Registry, now: Date): Promise<void> {
  await noteKnownImages(registry)
  if (registry.feed.cache(LoadedImage).entries.size > 0) await updateUsage(registry, now)
  const machines = listAll<Machine>(registry, Machine)
  const wanted = planCopies(listAll<LoadedImage>(registry, LoadedImage), machines)
  for (const { metadata } of machines) {
    const annotation = wanted.get(metadata.name)?.join() ?? ''
    if (annotation !== (metadata.annotations?.[WANTED_IMAGES] ?? ''))
      await annotate(registry, { kind: Machine, namespace: undefined, name: metadata.name }, WANTED_IMAGES, annotation)
  }
}

async function updateUsage(registry: Registry, now: Date): Promise<void> {
  const users = await listImageUsers(registry)
  const images = listAll<LoadedImage>(registry, LoadedImage)
  const machines = listAll<Machine>(registry, Machine)
  for (const image of images) {
    const { name, resourceVersion = '' } = image.metadata
    const place = { kind: LoadedImage as Kind, namespace: undefined, name }
    const { namespace } = image.spec
    // A load can finish while its namespace is being deleted. That of a recovered image may be newer than the backup.
    const lacksOwner = namespace !== undefined && registry.find(namespaceLocation(namespace)) === undefined
    const isOrphan = lacksOwner && !isRecovered(image)
    const ownUsers = findImageUsers(toNamedImage(image), users)
    const status = planStatus(image, images, ownUsers, now, machines)
    // After a conflict, the change that caused it triggers another pass.
    if (isOrphan || isExpired(status, now))
      await registry.delete(place, { preconditions: { resourceVersion } }).catch(ignoreStatus(404, 409))
    else if (!isDeepStrictEqual(status, image.status))
      await registry.update(place, () => ({ ...image, status }) as ApiObject, 'status').catch(ignoreStatus(404, 409))
    if (isRecovered(image) && ownUsers.length > 0 && !lacksOwner) await annotate(registry, place, RECOVERED, '')
  }
}

/** An empty value removes the annotation. */
async function annotate(registry: Registry, place: ObjectLocation, key: string, value: string): Promise<void> {
  const change = (object: ApiObject): ApiObject => {
    const { [key]: _previous, ...others } = object.metadata.annotations ?? {}
    const annotations = value === '' ? others : { ...others, [key]: value }
    return { ...object, metadata: { ...object.metadata, annotations } }
  }
  await registry.update(place, change, undefined).catch(ignoreStatus(404))
}

function listAll<T>({ feed }: Registry, kind: Kind): T[] {
  return [...feed.cache(kind).entries.from('')].map((entry) => objectOf(entry) as T)
}
