/**
 * Records the disk on which each volume is stored, so that neither a bare mount point nor a blank disk is taken for the
 * volume. `agent/disks` has one file per mount point. It is read for every check, so deleting it retires the disk.
 */
import { stat } from 'node:fs/promises'
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import { keyedLimiter } from '../../lib/async/limiter.ts'
import { isWithin } from '../../lib/domain/backups/state-directories.ts'
import { readBootID } from '../../lib/os/boot.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { findMountPoint, listMounts, type Mount, parseFstab, resolveLinks } from '../../lib/os/mount-points.ts'
import { json } from '../records/formats.ts'
import { openRecords, type RecordDirectory, type RecordFile } from '../records/store.ts'
import { isBlank, readBirthTime } from './contents.ts'

export interface DiskHost {
  readonly dataDir: string
  /** Defaults to /etc/fstab. */
  readonly fstabPath?: string
}

const FileSystem = z.object({
  /** Of the directory at the mount point. */
  birthTime: z.string().optional(),
  id: z.string().optional(),
  /** Set for a file system in memory, which is expected to be empty after a reboot. */
  bootID: z.string().optional(),
})
type FileSystem = z.output<typeof FileSystem>

/** The file system on which each path below a mount point was last seen. */
const DiskRecord = z.record(z.string(), FileSystem)
type DiskRecord = z.output<typeof DiskRecord>

/** Mounts come and go there, and store nothing. Removable disks are mounted in /run/media. */
const VOLATILE_PATH = /^\/(?:dev|proc|sys|run(?!\/media\/))(?:\/|$)/
const TEMPORARY_MOUNTS = ['/tmp', '/var/tmp']
const STAT_TIMEOUT_MS = 10_000

const exclusively = keyedLimiter()

/** Why `path` must be neither used nor created, with the remedy. Undefined if its disk is in place. */
export async function findDiskProblem(path: string, host: DiskHost): Promise<string | undefined> {
  return (await findUnmountedDisk(path, host)) ?? (await findBlankDisk(path, host))
}

/** Like `findDiskProblem`, but accepts any disk at the mount point. */
export async function findUnmountedDisk(path: string, host: DiskHost): Promise<string | undefined> {
  return findUnmounted(path, await listRecordedMountPoints(host), host)
}

/** Like `findUnmountedDisk`, but expects only the disks in fstab. */
export function findUnmountedFstabDisk(path: string, host: DiskHost): Promise<string | undefined> {
  return findUnmounted(path, [], host)
}

async function findUnmounted(path: string, recorded: readonly string[], host: DiskHost): Promise<string | undefined> {
  const { fstabPath = '/etc/fstab' } = host
  const realPath = await resolveLinks(path)
  if (isVolatile(realPath)) return undefined
  // Entering the directory triggers an automount. The list of mounts shows the outcome.
  await stat(`${realPath}/.`).catch(() => undefined)
  const mounts = (await listMounts()).filter(({ type }) => type !== 'autofs')
  const mounted = new Set([...TEMPORARY_MOUNTS, '/', ...mounts.map(({ mountPoint }) => mountPoint)])
  const isLacking = (mountPoint: string): boolean => isWithin(realPath, mountPoint) && !mounted.has(mountPoint)

  const unmounted = parseFstab(readTextOrEmpty(fstabPath)).filter((mountPoint) => !mounted.has(mountPoint))
  const configured = await Promise.all(unmounted.map((mountPoint) => resolveLinks(mountPoint).catch(() => mountPoint)))
  const mountPoint = [...recorded, ...configured].find(isLacking)
  if (mountPoint === undefined) return undefined

  const steps: string[] = []
  if (configured.includes(mountPoint)) steps.push(`remove it from ${fstabPath}`)
  if (recorded.includes(mountPoint)) steps.push(`run on that machine: rm ${openDiskFile(mountPoint, host).path}`)
  return `the disk at ${mountPoint} is not mounted. Mount it or, if it is retired, ${steps.join(' and ')}`
}

/** Rejects while files that are written to `path` would end up on the wrong disk. */
export async function requireMountedDisk(path: string, host: DiskHost): Promise<void> {
  const problem = await findUnmountedDisk(path, host)
  if (problem) throw new Error(problem)
}

async function findBlankDisk(path: string, host: DiskHost): Promise<string | undefined> {
  const realPath = await resolveLinks(path)
  const disk = await findDisk(realPath, host)
  if (disk === undefined) return undefined
  const file = openDiskFile(disk.mountPoint, host)
  for (const [usedPath, expected] of Object.entries((await file.read()) ?? {})) {
    if (!isWithin(realPath, usedPath) || !(await isBlank(usedPath))) continue
    const actual = await identify(disk)
    const isClearedByBoot = expected.bootID !== undefined && expected.bootID !== actual.bootID
    if (isClearedByBoot || isDeepStrictEqual(expected, actual)) continue
    return (
      `a different disk is mounted at ${disk.mountPoint}, and has no files in ${usedPath}. ` +
      `Mount the previous disk, copy its files or, if it is retired, run on that machine: rm ${file.path}`
    )
  }
  return undefined
}

/** Durably records the disk of an existing path that has passed `findDiskProblem`. Writes only on a change. */
export async function recordDisk(path: string, host: DiskHost): Promise<void> {
  const realPath = await resolveLinks(path)
  const disk = await findDisk(realPath, host)
  if (disk === undefined) return
  const file = openDiskFile(disk.mountPoint, host)
  await exclusively(file.path, async () => {
    const record = (await file.read()) ?? {}
    if (record[realPath]?.birthTime === (await readBirthTime(disk.mountPoint))) return
    const actual = await identify(disk)
    for (const [usedPath, expected] of Object.entries(record)) {
      const isDeleted = isDeepStrictEqual(expected, actual) && (await readBirthTime(usedPath)) === undefined
      if (isDeleted) delete record[usedPath]
    }
    if (await isStillMounted(realPath, disk, actual, host)) await file.write({ ...record, [realPath]: actual })
  })
}

/** A disk can be unmounted at any moment. If its bare mount point were recorded, the disk would be refused later. */
async function isStillMounted(realPath: string, disk: Mount, identity: FileSystem, host: DiskHost): Promise<boolean> {
  const current = await findDisk(realPath, host)
  if (current?.mountPoint !== disk.mountPoint || (await readBirthTime(realPath)) === undefined) return false
  return isDeepStrictEqual(identity, await identify(current))
}

/** For a volume that was deleted. A disk is no longer expected once its last volume is gone. */
export async function forgetPath(path: string, host: DiskHost): Promise<void> {
  const realPath = await resolveLinks(path)
  const disk = await findDisk(realPath, host)
  if (disk === undefined) return
  const file = openDiskFile(disk.mountPoint, host)
  await exclusively(file.path, async () => {
    const { [realPath]: _, ...others } = (await file.read()) ?? {}
    await (Object.keys(others).length > 0 ? file.write(others) : file.remove())
  })
}

export function isVolatile(realPath: string): boolean {
  return VOLATILE_PATH.test(realPath)
}

/** The mount of a path, unless it is volatile, or is present whenever the records are. */
async function findDisk(realPath: string, host: DiskHost): Promise<Mount | undefined> {
  if (isVolatile(realPath)) return undefined
  const mounts = (await listMounts()).filter(({ isSelfBind }) => !isSelfBind)
  const mountPoints = mounts.map(({ mountPoint }) => mountPoint)
  const mountPoint = findMountPoint(realPath, mountPoints)
  if (mountPoint === '/' || TEMPORARY_MOUNTS.includes(mountPoint)) return undefined
  if (isWithin(await resolveLinks(openDisks(host).path), mountPoint)) return undefined
  // systemd mounts single files, such as /etc/machine-id, only during some boots.
  if (!(await stat(mountPoint)).isDirectory()) return undefined
  return mounts.findLast((mount) => mount.mountPoint === mountPoint)
}

async function identify({ mountPoint, type }: Mount): Promise<FileSystem> {
  const birthTime = await readBirthTime(mountPoint)
  if (type === 'tmpfs' || type === 'ramfs') return { birthTime, bootID: readBootID() }
  // mkfs.ext4 stores whole seconds. The ID of some other types is a device number, which can change with a reboot.
  if (!type.startsWith('ext')) return { birthTime }
  const id = await runOrThrow('stat', ['--file-system', '--format=%i', mountPoint], { timeoutMs: STAT_TIMEOUT_MS })
  return { birthTime, id: id.trim() }
}

function openDisks({ dataDir }: DiskHost): RecordDirectory<DiskRecord> {
  return openRecords(dataDir, 'disk', json(DiskRecord, { endsWithNewline: true }))
}

/** `mnt-db.json` for /mnt/db. The name needs no quotes in a shell. */
function openDiskFile(mountPoint: string, host: DiskHost): RecordFile<DiskRecord> {
  const encode = (character: string): string => `%${character.charCodeAt(0).toString(16)}`
  const name = encodeURIComponent(mountPoint.slice(1)).replace(/[-!'()*~]/g, encode)
  return openDisks(host).file(name.replaceAll('%2F', '-'))
}

/** Includes the disks whose records are damaged, because the file's name identifies the mount point. */
export async function listRecordedMountPoints(host: DiskHost): Promise<string[]> {
  const names = await openDisks(host).listNames()
  return names.map((name) => `/${decodeURIComponent(name.replaceAll('-', '/'))}`)
}
