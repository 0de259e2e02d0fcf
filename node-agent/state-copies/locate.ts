/** Finds the directories of a ledger entry by their identity: in place, set aside by a transfer, or nowhere. */
import { readdir, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { REPLACED_STATE_PREFIX } from '../../crds/machine/volume-transfer.ts'
import { isWithin, STATE_ROOT } from '../../lib/domain/backups/state-directories.ts'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { findMountPoint, listMountPoints } from '../../lib/os/mount-points.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { hasEntries, isBlank, isSameDirectory } from '../data-copies/contents.ts'
import { privatePath, resolveStatePath } from '../volume-transfers/state-paths.ts'
import type { Directory, Entry } from './ledger.ts'

export interface LocatedCopy {
  readonly entry: Entry
  /** The directories that exist. */
  readonly paths: readonly string[]
  /** Those of `paths` that may belong to the host. Undefined if there are none. */
  readonly unconfirmedPaths?: readonly string[] | undefined
  /** The names of the directories that are missing or set aside. */
  readonly displaced: readonly string[]
  /** Set if a transfer has set a directory aside. */
  readonly suffix?: string | undefined
  /** Set if a directory was created, and is not found. */
  readonly missing?: { readonly message: string; readonly isUnmounted: boolean } | undefined
}

export interface DirectoryInUse {
  /** Relative to /var/lib. */
  readonly name: string
  /** Without symbolic links. */
  readonly path: string
  readonly mountPoint: string
  /** Zero on a file system without birth times. */
  readonly birthTimeNs: bigint
}

interface Candidate {
  readonly path: string
  readonly suffix?: string | undefined
}

/** An agent that is not root cannot enter /var/lib/private. */
const ignoreAbsent = ignoreErrno('ENOENT', 'ENOTDIR', 'EACCES')

export async function locate(entry: Entry): Promise<LocatedCopy> {
  const found: Candidate[] = []
  const displaced: string[] = []
  const unconfirmed: string[] = []
  let missing: LocatedCopy['missing']
  for (const directory of entry.directories) {
    if (directory.id === undefined) continue
    const candidate = await findDirectory(directory)
    if (candidate === undefined || candidate.suffix) displaced.push(directory.name)
    if (candidate && directory.isUnconfirmed) unconfirmed.push(candidate.path)
    if (candidate) found.push(candidate)
    else missing ??= await describeMissing(directory)
  }
  const suffix = found.find((candidate) => candidate.suffix)?.suffix
  const unconfirmedPaths = unconfirmed.length > 0 ? unconfirmed : undefined
  return { entry, paths: found.map(({ path }) => path), unconfirmedPaths, displaced, suffix, missing }
}

/** The directories of a copy that is in place, except those that systemd has yet to create. */
export async function listDirectoriesInUse({ directories }: Entry): Promise<DirectoryInUse[]> {
  const mountPoints = await listMountPoints()
  const created: DirectoryInUse[] = []
  for (const { name, id } of directories) {
    if (id === undefined) continue
    const path = await resolveDirectory(name)
    const birthTimeNs = BigInt(/^born (\d+)$/.exec(id)?.[1] ?? 0)
    created.push({ name, path, mountPoint: findMountPoint(path, mountPoints), birthTimeNs })
  }
  return created
}

async function findDirectory(directory: Directory): Promise<Candidate | undefined> {
  const path = await resolveDirectory(directory.name)
  if (await isRecordedAs(path, directory)) return { path }
  for (const candidate of await listSetAsideVersions(directory.name))
    if (await isRecordedAs(candidate.path, directory)) return candidate
  return undefined
}

async function isRecordedAs(path: string, recorded: Directory): Promise<boolean> {
  const found = await readIdentity(path)
  if (found === undefined) return false
  // The periodic checks of an unchanged directory need not read the mount table.
  const mountPoint = found.inode === recorded.inode ? undefined : findMountPoint(path, await listMountPoints())
  return isSameDirectory({ ...recorded, birthTime: recorded.id }, { ...found, birthTime: found.id, mountPoint })
}

async function describeMissing({ name, mountPoint = '/' }: Directory): Promise<LocatedCopy['missing']> {
  const path = join(STATE_ROOT, name)
  // A symbolic link may have been pointed to another disk.
  const needsMount = mountPoint !== '/' && isWithin(await resolveDirectory(name), mountPoint)
  if (needsMount && !(await listMountPoints()).includes(mountPoint))
    return { message: `the disk of ${path} is not mounted at ${mountPoint}`, isUnmounted: true }
  const exists = (await readIdentity(path)) !== undefined
  return { message: exists ? `${path} was replaced by another directory` : `${path} was deleted`, isUnmounted: false }
}

/** The directory that a unit gets for this StateDirectory=. */
export async function resolveDirectory(name: string): Promise<string> {
  const path = join(STATE_ROOT, name)
  return (await resolveStatePath(path).catch(ignoreAbsent)) ?? path
}

/** A nested directory may have been set aside with one of its parents. */
export async function listSetAsideVersions(name: string): Promise<Candidate[]> {
  const segments = name.split('/')
  const versions: Candidate[] = []
  for (let depth = segments.length; depth > 0; depth--) {
    const renamed = segments.slice(0, depth).join('/')
    const publicPath = join(STATE_ROOT, renamed)
    for (const base of new Set([await resolveDirectory(renamed), publicPath, privatePath(publicPath)])) {
      const siblings = (await readdir(dirname(base)).catch(ignoreAbsent)) ?? []
      for (const sibling of siblings.filter((one) => one.startsWith(basename(base) + REPLACED_STATE_PREFIX))) {
        const suffix = sibling.slice(basename(base).length)
        versions.push({ path: join(base + suffix, ...segments.slice(depth)), suffix })
      }
    }
  }
  return versions
}

/** A recreated directory often gets the same inode, so the inode serves only on a file system without birth times. */
export async function readIdentity(path: string): Promise<Pick<Directory, 'id' | 'inode'> | undefined> {
  const stats = await stat(path, { bigint: true }).catch(ignoreAbsent)
  if (stats === undefined) return undefined
  const inode = String(stats.ino)
  return { id: stats.birthtimeNs > 0n ? `born ${stats.birthtimeNs}` : `inode ${inode}`, inode }
}

/** Flushes the directory first, so that a power cut cannot leave the ledger with one that the disk lacks. */
export async function identify(name: string, path: string): Promise<Directory> {
  const identity = await readIdentity(path)
  if (identity === undefined) return { name }
  await syncDirectory(dirname(path)).catch(ignoreErrno('EINVAL', 'EACCES'))
  return { name, ...identity, mountPoint: findMountPoint(path, await listMountPoints()) }
}

export async function containsFiles(paths: readonly string[]): Promise<boolean> {
  for (const path of paths) if (await hasEntries(path).catch(ignoreAbsent)) return true
  return false
}

/** The directories that have files, or that a program such as `cp -a` has given the times of their originals. */
export async function listFilled(names: readonly string[]): Promise<string[]> {
  const filled: string[] = []
  for (const name of names) {
    const path = await resolveDirectory(name)
    const isEmpty = (await isBlank(path).catch(ignoreAbsent)) ?? true
    if (!isEmpty) filled.push(name)
  }
  return filled
}
