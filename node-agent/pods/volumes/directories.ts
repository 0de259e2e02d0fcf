/**
 * The directories of persistent volumes on this machine. A directory is created once, and that is recorded on the
 * PersistentVolume before any container uses it, so that a lost directory is never replaced by an empty one. It
 * outlives its volume, and then belongs to `kept-directories.ts`.
 */

import { existsSync } from 'node:fs'
import { chmod, mkdir, readdir, realpath, rename } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { DIRECTORY_STATE, REPLACED_BY, SUPERSEDED_BY } from '../../../crds/keys/volumes.ts'
import { PersistentVolume } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import {
  claimKeyOf,
  type DirectoryState,
  directoryMachine,
  directoryState,
  formatSuccessor,
  isToBeRemoved,
  mayContainData,
  type Successor,
  supersededBy,
} from '../../../crds/machine/volume-directories.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import { isApiError, writeUnlessChanged } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import type { Informer } from '../../../lib/client/informer.ts'
import { createController, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import type { EventDetails, EventRecorder } from '../../../lib/controller/events.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { ownerKey } from '../../../lib/domain/data-copies/copies.ts'
import { isScratchVolume } from '../../../lib/domain/data-copies/deleted-claims.ts'
import { syncDirectory } from '../../../lib/os/durable-file.ts'
import { aborted } from '../../../lib/time/clock.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { createClaimReports, volumeOfCopy } from '../../data-copies/claim-reports.ts'
import { hasEntries } from '../../data-copies/contents.ts'
import { findUnmountedDisk } from '../../data-copies/disks.ts'
import type { ErasureCause } from '../../data-copies/erase.ts'
import type { DataCopies } from '../../data-copies/index.ts'
import { ContainerError } from '../start-failure.ts'
import { ensureHostPath, statIfExists } from './host-path.ts'
import { createKeptDirectories, createVolumeEraser, DISK_POLL_MS, type EraseVolume } from './kept-directories.ts'
import { inspectVolume, volumePath, volumesRoot } from './presence.ts'
import {
  createVolumeRecords,
  readClaimKey,
  readVolumeRecord,
  recordClaim,
  type VolumeRecord,
  type VolumeRecords,
} from './records.ts'
import { createRestoredVolumes } from './restored-volumes.ts'
import { openUserPathRecords } from './user-paths.ts'
import type { RequireData } from './waits.ts'

type Volume = Readonly<PersistentVolume>

export interface DirectoriesOptions {
  readonly client: ApiClient
  readonly machineName: string
  readonly dataDir: string
  readonly events: Pick<EventRecorder, 'record'>
  /** Without it, the agent does not report on the volumes' DataCopies. */
  readonly copies?: DataCopies
  readonly onVolumeSize?: (volumeName: string, bytes: number) => void
  readonly log: Logger
  readonly signal: AbortSignal
}

export interface Directories extends Runnable {
  /** Whether this machine has ever stored a volume. */
  exist(): boolean
  /** The volume that has replaced this one without the knowledge of a restored server. */
  findSuccessor(volume: Volume): Promise<Successor | undefined>
  /** The directory of a provisioned volume. Creates it only if `isNew`, and rejects if it is missing otherwise. */
  pathOf(volume: Volume, isNew: boolean): Promise<string>
  /** The path of a `local` or `hostPath` volume. A hostPath is created only on its first use here. */
  userPathOf(volume: Volume): Promise<string>
}

const CHECK_MS = 60_000
/** Events expire after an hour. */
const REPORT_MS = 1_800_000
const SWEEP_DELAY_MS = 1_000
const WRITE_MS = 30_000
const MAX_NAMES = 10

const rootOf = ({ dataDir }: DirectoriesOptions) => volumesRoot(dataDir)

export function createDirectories(
  volumes: Informer<PersistentVolume>,
  requireData: RequireData,
  options: DirectoriesOptions,
): Directories {
  const { log, machineName, dataDir, copies } = options
  const root = rootOf(options)
  const records = createVolumeRecords(volumes, dataDir, log)
  const restored = createRestoredVolumes(volumes, records, requireData)
  const erase = createVolumeEraser(records, options)
  const kept = copies && createKeptDirectories({ ...options, copies, volumes, records, erase })
  const checks = createController({
    name: 'volume directories',
    reconcile: checkVolume(volumes, records, erase, options),
    log,
  })
  const sweeps = createController({
    name: 'orphaned directories',
    reconcile: sweep(volumes, kept?.enqueue, options),
    log,
  })
  /** Their records name the volume with which the claim has continued. */
  const checkEarlierDirectories = (volume: Volume): void => {
    for (const { spec } of copies?.informer.inGroup(ownerKey, `pvc/${claimKeyOf(volume)}`) ?? [])
      if (spec.volumeName) checks.enqueue(spec.volumeName)
  }
  const onChange = (name: string, previous?: Volume): void => {
    const volume = volumes.get(name)
    if (volume === undefined) {
      if (existsSync(join(root, name))) sweeps.enqueueAfter('all', SWEEP_DELAY_MS)
      return
    }
    restored.observe(volume)
    if (hasBegunUse(volume, previous)) checkEarlierDirectories(volume)
    const machine = directoryMachine(volume)
    if (machine === undefined || machine === machineName) checks.enqueue(name)
  }
  const following: Runnable = {
    name: 'volume changes',
    start: async (signal) => {
      const unsubscribe = volumes.subscribe(onChange)
      for (const { metadata } of volumes.list()) onChange(metadata.name)
      sweeps.enqueue('all')
      await aborted(signal)
      unsubscribe()
    },
  }
  const reports = copies && createClaimReports({ ...options, copies, volumes, records, onStateChange: checks.enqueue })
  const requireVolume = (volume: Volume): Promise<void> => {
    const { name } = volume.metadata
    checks.enqueue(name)
    reports?.enqueue(name)
    return requireData(name, async () => (await inspectVolume(volume, records, options))?.message)
  }
  const serialize = limiter(1)
  return {
    ...group('volume directories', [checks, sweeps, ...(reports && kept ? [reports, kept] : []), following]),
    exist: () => existsSync(root),
    findSuccessor: async (volume) => (await records.sync(volume.metadata.name))?.successor ?? supersededBy(volume),
    pathOf: async (volume, isNew) => {
      await restored.admit(volume)
      const { name } = volume.metadata
      const mayCreate = isNew && (await readVolumeRecord(dataDir, name))?.birthTime === undefined
      if (mayCreate) {
        await requireData(root, () => findUnmountedDisk(root, options))
        await serialize(() => create(root, name))
        await recordClaim(volume, dataDir)
      }
      await requireVolume(volume).catch(async (error: unknown) => {
        if (error instanceof ContainerError)
          await record(volume, 'Missing', options).catch((err: unknown) =>
            log.warn({ err, name }, 'state not recorded'),
          )
        throw error
      })
      // An existing directory is usable while the server is unreachable; `checkVolume` records it later.
      if (isNew) await record(volume, 'Created', options)
      await restored.recordUse(volume)
      return join(root, name)
    },
    userPathOf: async (volume) => {
      await restored.admit(volume)
      await requireVolume(volume)
      if (volume.spec.hostPath) {
        await ensureHostPath(volume.spec.hostPath)
        // Records and reports a path that was just created.
        await requireVolume(volume)
      }
      await restored.recordUse(volume)
      return realpath(volumePath(volume, dataDir))
    },
  }
}

function hasBegunUse(volume: Volume, previous: Volume | undefined): boolean {
  const isUsed = (version: Volume | undefined): boolean => version?.status?.phase === 'Bound' && mayContainData(version)
  return isUsed(volume) && !isUsed(previous)
}

/** Writable for any container user; only root can enter the parent. It appears with its final mode or not at all. */
async function create(root: string, name: string): Promise<void> {
  if (await statIfExists(join(root, name))) return
  await mkdir(root, { recursive: true, mode: 0o700 })
  const draft = join(root, '.new')
  await mkdir(draft, { recursive: true })
  await chmod(draft, 0o777)
  await rename(draft, join(root, name))
  await syncDirectory(root)
}

async function record(volume: Volume, state: DirectoryState, options: DirectoriesOptions): Promise<void> {
  if (directoryState(volume) !== state) await annotate(volume, { [DIRECTORY_STATE]: state }, options)
}

async function annotate(volume: Volume, annotations: object, { client, signal }: DirectoriesOptions): Promise<void> {
  const { name, uid } = volume.metadata
  const body = { metadata: { uid, annotations } }
  const patch = (stop: AbortSignal) => client.patch(PersistentVolume, name, { type: 'merge', body, signal: stop })
  await withDeadline(signal, WRITE_MS, patch).catch((error: unknown) => {
    // An older server does not allow the write.
    if (!isApiError(error, 403, 404)) throw error
  })
}

/** Reports a volume that was replaced after the backup from which the server was restored. */
async function reportOutdated(volume: Volume, { successor }: VolumeRecord, options: DirectoriesOptions): Promise<void> {
  const isKnown = supersededBy(volume) !== undefined || volume.metadata.annotations?.[REPLACED_BY] !== undefined
  if (successor && volume.status?.phase === 'Bound' && !isKnown)
    await annotate(volume, { [SUPERSEDED_BY]: formatSuccessor(successor) }, options)
}

/** Why the directory of a deleted volume gets no undo period. */
async function findImmediateCause(volume: Volume, options: DirectoriesOptions): Promise<ErasureCause | undefined> {
  const { name } = volume.metadata
  if (isScratchVolume(volume)) return 'Scratch'
  // A server of release 0.5.0 deletes the record together with the volume.
  if (options.copies?.informer.inGroup(volumeOfCopy, name).some(({ spec }) => spec.discard)) return 'Named'
  const path = join(rootOf(options), name)
  return (await statIfExists(path)) && (await hasEntries(path)) ? undefined : 'Empty'
}

/** Resolves with false while it waits for the disk. `isOutdated` is whether the request precedes the last use. */
async function deleteVolume(
  volume: Volume,
  isOutdated: boolean,
  erase: EraseVolume,
  options: DirectoriesOptions,
): Promise<boolean> {
  const { client, dataDir, signal } = options
  const { name, uid = '' } = volume.metadata
  if (await findUnmountedDisk(join(rootOf(options), name), options)) return false
  const cause = isOutdated ? undefined : await findImmediateCause(volume, options)
  if (cause === undefined) await recordClaim(volume, dataDir)
  else if (!(await erase(name, cause))) return false
  await record(volume, 'Removed', options)
  await writeUnlessChanged(() => client.delete(PersistentVolume, name, { uid, signal }))
  return true
}

function checkVolume(
  volumes: Informer<PersistentVolume>,
  records: VolumeRecords,
  erase: EraseVolume,
  options: DirectoriesOptions,
): Reconcile {
  const { machineName, dataDir, events } = options
  return async ({ name }, { signal }) => {
    const volume = volumes.get(name)
    const newerRecord = await records.sync(name)
    // A change during the wait has queued another check.
    if (volume !== volumes.get(name)) return DONE
    if (volume === undefined || directoryMachine(volume) !== machineName) return DONE
    if (isToBeRemoved(volume)) {
      const isDone = await deleteVolume(volume, newerRecord !== undefined, erase, { ...options, signal })
      return isDone ? DONE : { requeueAfterMs: DISK_POLL_MS }
    }
    if (newerRecord) {
      await reportOutdated(volume, newerRecord, options)
      return { requeueAfterMs: CHECK_MS }
    }
    const message = (await inspectVolume(volume, records, options))?.message
    if (message === undefined) {
      await record(volume, 'Created', options)
      await recordClaim(volume, dataDir)
    } else if (mayContainData(volume)) {
      await record(volume, 'Missing', options)
      const event: EventDetails = { type: 'Warning', reason: 'DirectoryMissing', message }
      events.record({ apiVersion: 'v1', kind: 'PersistentVolume', metadata: volume.metadata }, event)
    }
    return { requeueAfterMs: CHECK_MS }
  }
}

/** Reports the directories of which not even the claim is known, and forgets deleted `local` and `hostPath` volumes. */
function sweep(
  volumes: Informer<PersistentVolume>,
  onKept: ((name: string) => void) | undefined,
  options: DirectoriesOptions,
): Reconcile {
  const { client, machineName, events, log } = options
  const root = rootOf(options)
  const userPaths = openUserPathRecords(options.dataDir)
  let kept = new Set<string>()
  return async (_, { signal }) => {
    const used = await userPaths.listNames()
    const stored = (await statIfExists(root)) ? await readdir(root) : []
    const uids = new Set(volumes.list().map(({ metadata }) => metadata.uid))
    for (const uid of used) if (!uids.has(uid)) await userPaths.file(uid).remove()
    const unbound = stored.filter((name) => !name.startsWith('.') && name !== 'lost+found' && !volumes.get(name))
    const orphans: string[] = []
    for (const name of unbound.filter((each) => !kept.has(each))) {
      if (await readClaimKey(options.dataDir, name)) onKept?.(name)
      else orphans.push(name)
    }
    kept = new Set(unbound.filter((name) => !orphans.includes(name)))
    if (orphans.length > 0) {
      const message =
        `no PersistentVolume refers to these directories in ${root}: ${abbreviateList(orphans, MAX_NAMES)}. ` +
        'After a restore of the server, they may have the newest data. ' +
        'Create a local PersistentVolume to use one again, or delete it to free the space'
      log.warn({ orphans }, message)
      const { metadata } = await client.get(Machine, machineName, { signal })
      const machine = { apiVersion: `${Machine.group}/${Machine.version}`, kind: 'Machine', metadata }
      events.record(machine, { type: 'Warning', reason: 'OrphanedVolumeDirectories', message })
    }
    return { requeueAfterMs: REPORT_MS }
  }
}
