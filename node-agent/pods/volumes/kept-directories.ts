/**
 * The directories that no PersistentVolume refers to: those of deleted claims, and those that a restored server does not
 * know. Each is published as a copy of its claim, and is erased only when the controller has discarded that copy.
 */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { type BackupSource, sourceFor, UNIT_BACKUP_NAMESPACE } from '../../../crds/backup/volume-backup.ts'
import { Namespace, PersistentVolume } from '../../../crds/kubernetes/index.ts'
import { type CopyReport, DataCopy } from '../../../crds/machine/data-copy.ts'
import { settlesWithin } from '../../../lib/async/settles-within.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import type { Informer } from '../../../lib/client/informer.ts'
import { type Controller, createController, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import { findRestoreOfRevision, RESTORES_NAMESPACE, readRestores } from '../../../lib/domain/backups/server-restores.ts'
import type { Copy } from '../../../lib/domain/data-copies/copies.ts'
import { volumeOfCopy } from '../../data-copies/claim-reports.ts'
import { findUnmountedDisk, forgetPath } from '../../data-copies/disks.ts'
import { type ErasureCause, eraseDirectory } from '../../data-copies/erase.ts'
import { findErasureCause } from '../../data-copies/expiry.ts'
import type { DataCopies } from '../../data-copies/index.ts'
import { diffReport, patchReport } from '../../data-copies/report.ts'
import { fillStateDirectory } from './fill.ts'
import { statIfExists } from './host-path.ts'
import { volumesRoot } from './presence.ts'
import { readClaimKey, type VolumeRecords } from './records.ts'

interface Host {
  readonly dataDir: string
  readonly machineName: string
  readonly log: Logger
}

interface Options extends Host {
  readonly client: ApiClient
  readonly copies: DataCopies
  readonly volumes: Informer<PersistentVolume>
  readonly records: VolumeRecords
  readonly erase: EraseVolume
}

/** A large tree takes longer than a reconciliation may. Resolves with false while its erasure continues. */
export type EraseVolume = (name: string, cause: ErasureCause) => Promise<boolean>

export const DISK_POLL_MS = 5_000
const CHECK_MS = 600_000
const RETRY_MS = 60_000

export function createVolumeEraser(records: VolumeRecords, host: Host): EraseVolume {
  const erasures = new Map<string, Promise<void>>()
  const erase = async (name: string, cause: ErasureCause): Promise<void> => {
    const path = join(volumesRoot(host.dataDir), name)
    await rm(fillStateDirectory(path), { recursive: true, force: true })
    await eraseDirectory(path, cause, host.log)
    await records.forget(name)
    await forgetPath(path, host)
  }
  return async (name, cause) => {
    const erasure = erasures.get(name) ?? erase(name, cause)
    erasures.set(name, erasure)
    if (!(await settlesWithin(erasure, DISK_POLL_MS))) return false
    erasures.delete(name)
    await erasure
    return true
  }
}

/** Its keys are the names of directories. Start it once `volumes` is ready. */
export function createKeptDirectories(options: Options): Controller {
  const { copies, volumes, log } = options
  let knowsCopies = false
  void copies.informer.ready.then(() => {
    knowsCopies = true
  })
  const reconcile: Reconcile = async ({ name }, { signal }) => {
    if (volumes.get(name)) return DONE
    if (!knowsCopies) return { requeueAfterMs: DISK_POLL_MS }
    const recorded = copies.informer.inGroup(volumeOfCopy, name)
    if (recorded.length === 0) return await publish(name, options, signal)
    const delaysMs: number[] = []
    for (const copy of recorded) delaysMs.push(await syncCopy(copy, options, signal))
    return { requeueAfterMs: Math.min(...delaysMs) }
  }
  const controller = createController({ name: 'kept directories', reconcile, workers: 4, log })
  volumes.subscribe((name, previous) => {
    if (previous && volumes.get(name) === undefined) controller.enqueue(name)
  })
  copies.informer.subscribe((key, previous) => {
    const name = (copies.informer.get(key) ?? previous)?.spec.volumeName
    if (name) controller.enqueue(name)
  })
  return controller
}

/** The informer can lack a volume that was just created. */
async function isVolumeAbsent(name: string, { client }: Options, signal: AbortSignal): Promise<boolean> {
  return (await client.get(PersistentVolume, name, { signal }).catch(ignoreApiError(404))) === undefined
}

async function publish(name: string, options: Options, signal: AbortSignal): ReturnType<Reconcile> {
  const { client, dataDir, machineName } = options
  const owner = await readOwner(name, dataDir)
  if (owner === undefined || !(await statIfExists(join(volumesRoot(dataDir), name)))) return DONE
  if (!(await isVolumeAbsent(name, options, signal))) return { requeueAfterMs: RETRY_MS }
  const draft = { metadata: { name }, spec: { owner, machineName, volumeName: name } }
  // The owner's namespace may be missing or terminating. A server of release 0.5.0 refuses both.
  for (const namespace of [owner.namespace, UNIT_BACKUP_NAMESPACE]) {
    try {
      await client.create(DataCopy, draft, { namespace, signal }).catch(ignoreApiError(409))
      break
    } catch (error) {
      if (!isApiError(error, 403, 404)) throw error
    }
  }
  return { requeueAfterMs: RETRY_MS }
}

async function readOwner(name: string, dataDir: string): Promise<BackupSource | undefined> {
  const [namespace, claimName] = (await readClaimKey(dataDir, name))?.split('/') ?? []
  return namespace && claimName ? sourceFor({ namespace, name: claimName }) : undefined
}

/** Resolves with the delay until the next check. */
async function syncCopy(copy: Copy, options: Options, signal: AbortSignal): Promise<number> {
  const { client, copies, dataDir, erase } = options
  const name = copy.spec.volumeName ?? ''
  await recordMissedRelease(copy, options, signal)
  const observed = await observe(name, options)
  const isDiscarded = copy.status?.role === 'Discarded'
  if (isDiscarded && !observed.isDiskAbsent) {
    const cause = await findErasureCause(copy, dataDir)
    // A restored server can discard a copy that has been in use since its backup.
    const isAllowed = cause === 'Named' || (cause !== undefined && observed.volume?.state !== 'Bound')
    if (isAllowed && (await isVolumeAbsent(name, options, signal))) {
      if (!(await erase(name, cause))) return DISK_POLL_MS
      if (cause === 'DiskLow' && observed.state === 'Present') copies.noteEarlyErasure(copy)
      await patchReport(client, copy, { state: 'Removed' }, signal).catch(ignoreApiError(404, 409))
      return RETRY_MS
    }
  }
  const change = diffReport(copy, { ...observed, checkID: copy.status?.checkID })
  if (change && (await isVolumeAbsent(name, options, signal)))
    await patchReport(client, copy, change, signal).catch(ignoreApiError(404, 409))
  return isDiscarded || observed.isDiskAbsent ? RETRY_MS : CHECK_MS
}

/**
 * A volume can be released and deleted while the agent is down, which leaves its record `Bound`, as a restore of the
 * server does. It was deleted if the server has known the copy with its volume, and no restore has lost that binding.
 */
async function recordMissedRelease({ spec, status }: Copy, options: Options, signal: AbortSignal): Promise<void> {
  const { client, records } = options
  const name = spec.volumeName ?? ''
  const record = await records.read(name)
  const wasKnownWithVolume = status?.role !== undefined && status.report?.volume === undefined
  if (record?.volume?.state !== 'Bound' || !wasKnownWithVolume) return
  const restores = readRestores(await client.get(Namespace, RESTORES_NAMESPACE, { signal }))
  if (findRestoreOfRevision(restores, Number(record.revision)) || !(await isVolumeAbsent(name, options, signal))) return
  await records.amend(name, { volume: { ...record.volume, state: 'Released', releaseTime: new Date().toISOString() } })
}

async function observe(name: string, options: Options): Promise<CopyReport> {
  const path = join(volumesRoot(options.dataDir), name)
  const record = await options.records.read(name)
  // Release 0.5.0 has not recorded the state of a volume.
  const volume = record?.volume ?? { state: 'Released' }
  const message = await findUnmountedDisk(path, options)
  if (message) return { state: 'Missing', message, isDiskAbsent: true, paths: [path], volume }
  const state = (await statIfExists(path)) ? 'Present' : 'Removed'
  return { state, message: undefined, isDiskAbsent: undefined, paths: [path], volume }
}
