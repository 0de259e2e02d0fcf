/** Finds the file system on which a path is stored. */
import { readFile, readlink, realpath } from 'node:fs/promises'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { ignoreErrno } from '../util/errors.ts'

export interface Mount {
  readonly mountPoint: string
  readonly type: string
  /** The device, for a file system that has one. */
  readonly source: string
  /** It was mounted read-only. A file system that stops writing after an error changes only `superOptions`. */
  readonly isReadOnly: boolean
  readonly superOptions: readonly string[]
  /** A directory that is bound onto itself, as by systemd's sandboxing. The same files are there without the mount. */
  readonly isSelfBind: boolean
}

const MAX_LINKS = 40
const MOUNT_POINT_FIELD = 4

function unescapePath(path: string): string {
  return path.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)))
}

async function readMountLines(): Promise<string[]> {
  return (await readFile('/proc/self/mountinfo', 'utf8')).split('\n').filter(Boolean)
}

/** The mounts that this process sees, oldest first. */
export async function listMounts(): Promise<Mount[]> {
  const entries = (await readMountLines()).map((line) => {
    const [id, parentID, device, root = '', mountPoint = '', options = '', ...rest] = line.split(' ')
    const [type = '', source = '', superOptions = ''] = rest.slice(rest.indexOf('-') + 1)
    const details = { type, source, isReadOnly: options.startsWith('ro'), superOptions: superOptions.split(',') }
    return { id, parentID, device, details, root: unescapePath(root), mountPoint: unescapePath(mountPoint) }
  })
  const byID = new Map(entries.map((entry) => [entry.id, entry]))
  return entries.map(({ parentID, device, root, mountPoint, details }) => {
    const parent = byID.get(parentID)
    const coveredPath = parent && join(parent.root, relative(parent.mountPoint, mountPoint))
    return { mountPoint, ...details, isSelfBind: parent?.device === device && coveredPath === root }
  })
}

/** The mount points in the text of an fstab. */
export function parseFstab(text: string): string[] {
  return text.split('\n').flatMap((line) => {
    const [source = '', target = '', type] = line.trim().split(/\s+/)
    const isMount = !source.startsWith('#') && target.startsWith('/') && type !== 'swap'
    return isMount ? [resolve(unescapePath(target))] : []
  })
}

/** Like `realpath`, but the path may be missing, or lead through a link to a disk that is not mounted. */
export async function resolveLinks(path: string, linksLeft = MAX_LINKS): Promise<string> {
  const existing = await realpath(path).catch(ignoreErrno('ENOENT', 'ENOTDIR', 'ENODEV'))
  if (existing !== undefined) return existing
  const parent = await resolveLinks(dirname(path), linksLeft)
  const entry = join(parent, basename(path))
  const target = await readlink(entry).catch(ignoreErrno('ENOENT', 'ENOTDIR', 'ENODEV', 'EINVAL'))
  return target === undefined || linksLeft === 0 ? entry : resolveLinks(resolve(parent, target), linksLeft - 1)
}

/** The mount points that this process sees. Cheaper than `listMounts`, because the disk checks call it every second. */
export async function listMountPoints(): Promise<string[]> {
  return (await readMountLines()).map((line) =>
    unescapePath(line.split(' ', MOUNT_POINT_FIELD + 1)[MOUNT_POINT_FIELD] ?? ''),
  )
}

/** The innermost mount point that contains `path`, which must have no symbolic links. */
export function findMountPoint(path: string, mountPoints: readonly string[]): string {
  const enclosing = mountPoints.filter((mountPoint) => `${path}/`.startsWith(`${mountPoint}/`))
  return enclosing.sort((a, b) => b.length - a.length)[0] ?? '/'
}
