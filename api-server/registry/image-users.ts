/** Lists the objects that name images, and their earlier revisions that `flotilla undo` can restore. */

import { UNITS_NAMESPACE } from '../../crds/group.ts'
import { Unit } from '../../crds/index.ts'
import { ROLLBACK_IMAGES } from '../../crds/keys/compose.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { HISTORY_SECRET } from '../../crds/kubernetes/compose-labels.ts'
import { APPS, ConfigMap, CronJob, Job, Pod, Secret } from '../../crds/kubernetes/index.ts'
import { type ImageUser, resolveConfigMaps, toImageUser } from '../../lib/domain/images/usage.ts'
import { type Entry, kindPrefix, objectOf } from './entry.ts'
import { contentKey, type Log } from './history/records.ts'
import type { Registry } from './registry.ts'
import { createRelatedLookup } from './related-objects.ts'

export const IMAGE_USER_KINDS: readonly Kind[] = [Pod, ...APPS, Job, CronJob, Unit]

/** A pass parses only what has changed, because every change replaces the entry or the log. */
const usersByEntry = new WeakMap<Entry, ImageUser>()
const usersByLog = new WeakMap<Log, readonly ImageUser[]>()

export async function listImageUsers(registry: Registry): Promise<ImageUser[]> {
  await registry.cacheSync.ensure()
  const historicalUsers = await listHistoricalUsers(registry)
  const { find } = createRelatedLookup(registry, UNITS_NAMESPACE)
  return [...listStoredUsers(registry), ...historicalUsers, ...listProjectRevisions(registry)].map((user) =>
    resolveConfigMaps(user, ({ name, key }) => (find(ConfigMap, name) as ConfigMap | undefined)?.data?.[key]),
  )
}

function listStoredUsers({ feed }: Registry): ImageUser[] {
  const entries = IMAGE_USER_KINDS.flatMap((kind) => [...feed.cache(kind).entries.from('')])
  return entries.map((entry) => {
    const user = usersByEntry.get(entry) ?? toImageUser(objectOf(entry))
    usersByEntry.set(entry, user)
    return user
  })
}

/** A Compose project's previous revision can outlast the history of its workloads. */
function listProjectRevisions({ feed }: Registry): ImageUser[] {
  const entries = [...feed.cache(Secret).entries.from('')].filter(({ name }) => name === HISTORY_SECRET)
  return entries.map((entry) => ({
    name: `namespace/${entry.namespace}`,
    namespace: entry.namespace,
    references: new Set(objectOf(entry).metadata.annotations?.[ROLLBACK_IMAGES]?.split(',')),
    configMapKeys: [],
    isRevision: true,
    isOwned: true,
  }))
}

async function listHistoricalUsers(registry: Registry): Promise<ImageUser[]> {
  const kindsByPrefix = IMAGE_USER_KINDS.map((kind) => ({ kind, prefix: kindPrefix(kind) }))
  const users: ImageUser[] = []
  for (const log of [...registry.feed.logs.values()]) {
    const { kind } = kindsByPrefix.find(({ prefix }) => log.objectKey.startsWith(prefix)) ?? {}
    if (kind === undefined) continue
    const revisions = usersByLog.get(log) ?? (await readRevisions(registry, kind, log))
    usersByLog.set(log, revisions)
    users.push(...revisions)
  }
  return users
}

async function readRevisions(
  { store, feed }: Registry,
  kind: Kind,
  { objectKey, revisions }: Log,
): Promise<ImageUser[]> {
  const cacheKey = objectKey.slice(kindPrefix(kind).length)
  const users: ImageUser[] = []
  for (const { revision } of revisions.filter(({ bytes }) => bytes > 0)) {
    const { kv } = await store.get(contentKey(objectKey, revision))
    if (kv === undefined || kv.value.length === 0) continue
    const object = objectOf(feed.cache(kind).entry(cacheKey, kv.value, 0n))
    users.push({ ...toImageUser(object), isRevision: true })
  }
  return users
}
