/**
 * Static Pods and Units, which run from local files regardless of the API server. The last valid content of each file
 * is cached on disk, so its objects keep running, even across restarts, if the file becomes invalid.
 */
import { createHash } from 'node:crypto'
import type { Logger } from 'pino'
import type { ApiObject } from '../../crds/kind/kind.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { keyOf } from '../../lib/client/informer.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { createHangGuard } from '../hang-guard.ts'
import type { ConditionRegistry, OwnedCondition } from '../machine/conditions.ts'
import { type ObjectCache, openObjectCache } from '../object-cache.ts'
import { type ManifestFile, readManifestDirectory, WRITE_SETTLE_MS, watchManifestDirectory } from './directory.ts'
import { type Manifest, readManifest } from './manifest.ts'

/** The static objects of one kind. */
export interface StaticObjectSource<T> {
  list(): readonly Readonly<T>[]
  /** Calls `listener` whenever the list changes. Returns the function that unsubscribes. */
  subscribe(listener: () => void): () => void
}

export interface StaticObjects extends Runnable {
  readonly pods: StaticObjectSource<Pod>
  readonly units: StaticObjectSource<Unit>
}

interface ManifestState {
  readonly files: number
  /** `web.yaml: reason`, for each unusable file. */
  readonly errors: readonly string[]
}

interface Options {
  /** May be created later. */
  readonly directory: string
  readonly machineName: string
  readonly dataDir: string
  readonly conditions: ConditionRegistry
  readonly log: Logger
}

/** The last valid content of a file. */
interface CachedManifest extends ApiObject {
  readonly text: string
}

interface LoadedManifest {
  readonly text: string
  readonly manifest: Manifest
}

/** Present only if the machine has static manifests. */
const MANIFESTS_READ = 'ManifestsRead'
const MAX_LISTED_ERRORS = 3
const MAX_MESSAGE = 2_000
const MAX_OBJECTS = 500
/** No event signals that a file has become readable again. */
const RETRY_MS = 60_000
const READ_TIMEOUT_MS = 15_000
const RESYNC_MS = 3_600_000
const EMPTY_MANIFEST: Manifest = { pods: [], units: [] }

/** Resolves after the first read, so that no static object is stopped because its file has not been read yet. */
export async function openStaticObjects(options: Options): Promise<StaticObjects> {
  const { directory, log, conditions } = options
  const owner = conditions.own([MANIFESTS_READ])
  const loop = createLoop()
  const listeners = new Set<() => void>()
  const files = await openFiles(options)
  let state: ManifestState = { files: 0, errors: [] }
  let all = EMPTY_MANIFEST
  const sync = async (): Promise<Result> => {
    const { manifest, isBeingWritten, ...now } = await files.read()
    for (const problem of now.errors)
      if (!state.errors.includes(problem))
        log.warn({ folder: directory, trouble: problem }, 'ignoring invalid manifest')
    owner.set([describeManifests(now)])
    state = now
    if (!isSame(all, manifest)) {
      all = manifest
      log.info({ folder: directory, pods: all.pods.length, units: all.units.length }, 'loaded static manifests')
      for (const listener of listeners) listener()
    }
    if (isBeingWritten) return { requeueAfterMs: WRITE_SETTLE_MS }
    return now.errors.length > 0 ? { requeueAfterMs: RETRY_MS } : DONE
  }
  const subscribe = (listener: () => void) => {
    listeners.add(listener)
    return () => listeners.delete(listener)
  }
  await sync()
  return {
    name: 'static objects',
    start: async (signal) => {
      await Promise.all([
        watchManifestDirectory(directory, loop.wake, { log, signal }),
        loop.run({ sync, resyncMs: RESYNC_MS }, signal),
      ])
    },
    pods: { list: () => all.pods, subscribe },
    units: { list: () => all.units, subscribe },
  }
}

function describeManifests({ files, errors }: ManifestState): OwnedCondition | undefined {
  if (files === 0) return undefined
  const type = MANIFESTS_READ
  if (errors.length === 0) return { type, reason: 'Read', message: `${files} ${files === 1 ? 'file' : 'files'} read` }
  const more = errors.length > MAX_LISTED_ERRORS ? ` and ${errors.length - MAX_LISTED_ERRORS} more` : ''
  const listed = errors.slice(0, MAX_LISTED_ERRORS).join('; ').slice(0, MAX_MESSAGE)
  return { type, status: 'False', reason: 'BrokenFile', message: `${listed}${more}` }
}

/** Unchanged files keep the identity of their objects. */
function isSame(one: Manifest, other: Manifest): boolean {
  const [before, now] = [one, other].map(({ pods, units }) => [...pods, ...units])
  return before?.length === now?.length && before?.every((object, at) => object === now?.[at]) === true
}

interface ManifestScan extends ManifestState {
  readonly manifest: Manifest
  /** A file may still be being written. */
  readonly isBeingWritten: boolean
}

async function openFiles({
  directory,
  machineName,
  dataDir,
  log,
}: Options): Promise<{ read(): Promise<ManifestScan> }> {
  const copies = openObjectCache<CachedManifest>(dataDir, 'Manifest')
  const kept = await copies.load()
  const used = new Map<string, LoadedManifest>()
  for (const { metadata, text } of kept.values()) {
    const found = tryParseManifest(text, machineName)
    if (typeof found !== 'string') used.set(metadata.name, found)
  }
  const guard = createHangGuard(READ_TIMEOUT_MS)
  // The cached files stay in use while the directory cannot be read.
  let before: ReadonlyMap<string, ManifestFile> = new Map(used)
  return {
    read: async () => {
      const problems: string[] = []
      before = await guard(directory, () => readManifestDirectory(directory)).catch((error: Error) => {
        problems.push(error.message)
        return before
      })
      for (const [name, found] of before) {
        const now =
          'text' in found && found.text !== used.get(name)?.text ? tryParseManifest(found.text, machineName) : undefined
        if (now !== undefined && typeof now !== 'string') {
          used.set(name, now)
          await cacheManifest(copies, name, now.text, log)
        } else if (now !== undefined || 'error' in found)
          problems.push(`${name}: ${now ?? ('error' in found && found.error)}`)
      }
      const gone = [...used.keys()].filter((name) => !before.has(name))
      for (const name of gone) used.delete(name)
      await copies
        .remove(gone.map(uidOfFile))
        .catch((error) => log.warn({ err: error }, 'failed to remove unused cached manifest'))
      const { manifest, refused } = mergeManifests(used)
      const isBeingWritten = [...before.values()].some((found) => 'isBeingWritten' in found)
      return { manifest, isBeingWritten, files: before.size, errors: [...problems, ...refused] }
    },
  }
}

/** Returns a one-line error message if the text is invalid. */
function tryParseManifest(text: string, machineName: string): LoadedManifest | string {
  try {
    return { text, manifest: readManifest(text, machineName) }
  } catch (error) {
    return (error as Error).message.replace(/:?\n.*$/s, '')
  }
}

async function cacheManifest(
  copies: ObjectCache<CachedManifest>,
  name: string,
  text: string,
  log: Logger,
): Promise<void> {
  try {
    await copies.save([{ apiVersion: 'v1', kind: 'Manifest', metadata: { name, uid: uidOfFile(name) }, text }])
  } catch (error) {
    log.warn(
      { err: error, file: name },
      'failed to cache the manifest; its objects will not run if the file is invalid at the next start',
    )
  }
}

function uidOfFile(name: string): string {
  return createHash('sha256').update(name).digest('hex').slice(0, 32)
}

/** If several files define the same object, the first by name wins. */
function mergeManifests(used: ReadonlyMap<string, LoadedManifest>): {
  readonly manifest: Manifest
  readonly refused: readonly string[]
} {
  const owners = new Map<string, string>()
  const refused: string[] = []
  const take = <T extends Readonly<Pod> | Readonly<Unit>>(file: string, object: T, key: string): T[] => {
    const owner = owners.get(key)
    if (owner === undefined && owners.size < MAX_OBJECTS) {
      owners.set(key, file)
      return [object]
    }
    refused.push(
      `${file}: ${owner === undefined ? `more than ${MAX_OBJECTS} objects` : `${key} is already defined in ${owner}`}`,
    )
    return []
  }
  const files = [...used].toSorted(([one], [other]) => (one < other ? -1 : 1))
  const pods = files.flatMap(([file, { manifest }]) =>
    manifest.pods.flatMap((pod) => take(file, pod, `Pod ${keyOf(pod)}`)),
  )
  const units = files.flatMap(([file, { manifest }]) =>
    manifest.units.flatMap((unit) => take(file, unit, `Unit ${unit.spec.unitName}`)),
  )
  return { manifest: { pods, units }, refused }
}
