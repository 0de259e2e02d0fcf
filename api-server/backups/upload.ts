/**
 * Uploads the server's backups to the repository. They are encrypted with the fleet's key before restic gets them,
 * because machines know the repository's password.
 */

import { createReadStream } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { VolumeBackup } from '../../crds/backup/volume-backup.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { encodeImageList } from '../../lib/domain/restic/images.ts'
import type { Repository } from '../../lib/domain/restic/repository.ts'
import { restic } from '../../lib/domain/restic/run.ts'
import { SERVER_SOURCE, tagOptions } from '../../lib/domain/restic/snapshots.ts'
import { objectOf } from '../registry/entry.ts'
import { listLoadedImages } from '../registry/loaded-images.ts'
import type { Registry } from '../registry/registry.ts'
import { BackupDirectory } from './directory.ts'
import { ensureFleetKey } from './fleet-key.ts'
import type { BackupDeps } from './index.ts'
import { takeBackup } from './take.ts'

export async function uploadServerBackup(
  repository: Repository,
  deps: BackupDeps,
  signal: AbortSignal,
  trigger?: string,
): Promise<void> {
  const directory = new BackupDirectory(join(deps.dataDir, 'backup-upload'), '')
  const clean = () => rm(directory.path, { recursive: true, force: true })
  try {
    await clean()
    await directory.prepare()
    const imagesBefore = listLoadedImages(deps.registry)
    const { path } = await takeBackup({ ...deps, directory, secret: await ensureFleetKey(deps, signal), signal })
    // An image may have been loaded or removed meanwhile, also through another server.
    await deps.registry.cacheSync.ensure()
    const images = encodeImageList([...imagesBefore, ...listLoadedImages(deps.registry)])
    const feed = (input: Writable) => pipeline(createReadStream(path), input, { end: false })
    const tags = tagOptions({ source: SERVER_SOURCE, images, trigger })
    const args = ['backup', '--stdin', '--stdin-filename', SERVER_SOURCE, ...tags]
    await restic(repository, args, { signal, feed, isBackground: true, onLine: () => {} })
  } finally {
    await clean()
  }
}

/** A restored fleet must know where each volume is, and should know the claims of the newest volume backups. */
export function haveVolumesChanged(registry: Registry, sinceMs: number, nowMs: number): boolean {
  // A time from a clock that is ahead would cause one upload after another.
  const isNew = (time = ''): boolean => Date.parse(time) > sinceMs && Date.parse(time) <= nowMs
  const transfers = listObjects<VolumeTransfer>(registry, VolumeTransfer)
  if (transfers.some(({ status }) => status?.phase === 'Succeeded' && isNew(status.phaseTime))) return true
  const backups = listObjects<VolumeBackup>(registry, VolumeBackup)
  if (backups.some(({ status }) => status?.phase === 'Running')) return false
  return backups.some(({ status }) => status?.phase === 'Completed' && isNew(status.completionTime))
}

/** A restored fleet can use the backup of an image only if it has the image's record. */
export function hasNewImageBackup(registry: Registry, sinceMs: number, nowMs: number): boolean {
  const uploadTimesMs = listLoadedImages(registry).map(({ status }) => Date.parse(status?.backup?.time ?? ''))
  return uploadTimesMs.some((timeMs) => timeMs > sinceMs && timeMs <= nowMs)
}

function listObjects<T>(registry: Registry, kind: Kind): T[] {
  return [...registry.feed.cache(kind).entries.from('')].map((entry) => objectOf(entry) as T)
}
