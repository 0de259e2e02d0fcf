/** Identifies the directory of a `local` or `hostPath` volume, so that an empty one is not taken for it. */
import { stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import type { PersistentVolume } from '../../../crds/kubernetes/index.ts'
import { keyedLimiter } from '../../../lib/async/limiter.ts'
import { isWithin } from '../../../lib/domain/backups/state-directories.ts'
import { readBootID } from '../../../lib/os/boot.ts'
import { syncDirectory } from '../../../lib/os/durable-file.ts'
import { findMountPoint, listMounts, type Mount, resolveLinks } from '../../../lib/os/mount-points.ts'
import { ignoreErrno } from '../../../lib/util/errors.ts'
import { isBlank, isSameDirectory } from '../../data-copies/contents.ts'
import { isVolatile } from '../../data-copies/disks.ts'
import { type Format, json } from '../../records/formats.ts'
import { ignoreFullDisk, openRecords, type RecordDirectory, type RecordFile } from '../../records/store.ts'
import { statIfExists } from './host-path.ts'

type Volume = Readonly<PersistentVolume>

const Identity = z.object({ birthTime: z.string(), inode: z.string(), mountPoint: z.string(), bootID: z.string() })
type Identity = z.output<typeof Identity>

const SHARED_TYPE = /^(?:nfs4?|cifs|smb3|ceph|9p|virtiofs|afs|lustre|gfs2|ocfs2|gpfs|beegfs|fuse|fuse\.(?!mergerfs).+)$/

const IDENTITY_JSON = json(Identity, { endsWithNewline: true })
/** An empty file is not damaged: older agents record only that they have seen the volume. */
const FORMAT: Format<Identity | undefined> = {
  ...IDENTITY_JSON,
  parse: (text) => (text === '' ? undefined : IDENTITY_JSON.parse(text)),
}

const exclusively = keyedLimiter()

/** Has one record per volume that was seen here, named after its uid. */
export function openUserPathRecords(dataDir: string): RecordDirectory<Identity | undefined> {
  return openRecords(dataDir, 'userPath', FORMAT)
}

export function userPathRecord({ metadata }: Volume, dataDir: string): RecordFile<Identity | undefined> {
  return openUserPathRecords(dataDir).file(metadata.uid ?? '')
}

/** Whether the path is the recorded one, has files, or may be created by the volume's first pod. */
export async function hasUserPath(volume: Volume, path: string, dataDir: string): Promise<boolean> {
  const { hostPath } = volume.spec
  if (hostPath === undefined && !(await statIfExists(path))?.isDirectory()) return false
  const record = await userPathRecord(volume, dataDir).inspect()
  const expected = record?.value
  const actual = await identifyPath(path)
  const expectsData = record !== undefined && !(await mayHaveBeenCleared(path, expected))
  if (actual === undefined) {
    const type = hostPath?.type ?? 'Directory'
    return type === '' ? record === undefined : type.endsWith('OrCreate') && !expectsData
  }
  if (!expectsData || expected === undefined) return true
  return isSameDirectory(expected, actual) || !(await isBlank(path))
}

/** Temporary directories are expected to be empty after a reboot, and runtime directories at any time. */
async function mayHaveBeenCleared(path: string, expected: Identity | undefined): Promise<boolean> {
  const realPath = await resolveLinks(path)
  if (isVolatile(realPath)) return true
  if (expected?.bootID === readBootID()) return false
  const { type } = await findMount(realPath)
  return isWithin(realPath, '/tmp') || type === 'tmpfs' || type === 'ramfs'
}

/** Undefined if the path is missing. */
export async function identifyPath(path: string): Promise<Identity | undefined> {
  const stats = await stat(path, { bigint: true }).catch(ignoreErrno('ENOENT', 'ENOTDIR'))
  if (stats === undefined) return undefined
  const { mountPoint } = await findMount(await resolveLinks(path))
  return { birthTime: String(stats.birthtimeNs), inode: String(stats.ino), mountPoint, bootID: readBootID() }
}

/** Writes only on a change. A full disk must not keep pods from starting, and the next check writes again. */
export async function recordUserPath(volume: Volume, path: string, identity: Identity, dataDir: string): Promise<void> {
  const file = userPathRecord(volume, dataDir)
  await exclusively(file.path, async () => {
    if (isDeepStrictEqual(await file.read(), identity)) return
    // A power cut must not leave the record of a directory that the disk lacks. Not every file system can be flushed.
    await syncDirectory(dirname(path)).catch(() => undefined)
    await file.write(identity)
  }).catch(ignoreFullDisk)
}

/** Whether the path stores data that other machines lack. Undefined if it is missing. */
export async function isLocalPath(path: string): Promise<boolean | undefined> {
  if ((await statIfExists(path)) === undefined) return undefined
  const realPath = await resolveLinks(path)
  return !isVolatile(realPath) && !SHARED_TYPE.test((await findMount(realPath)).type)
}

async function findMount(realPath: string): Promise<Pick<Mount, 'mountPoint' | 'type'>> {
  const types = new Map((await listMounts()).map(({ mountPoint, type }) => [mountPoint, type]))
  const mountPoint = findMountPoint(realPath, [...types.keys()])
  return { mountPoint, type: types.get(mountPoint) ?? '' }
}
