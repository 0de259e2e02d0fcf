/** Locates and renames the state directories of Units. */
import { mkdir, readlink, realpath, rename } from 'node:fs/promises'
import { dirname, join, relative, resolve } from 'node:path'
import { STATE_ROOT } from '../../lib/domain/backups/state-directories.ts'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'

export interface Rename {
  readonly from: string
  readonly to: string
}

/** Removing a directory takes as long as it has files. */
export const REMOVAL_TIMEOUT_MS = 1_800_000

/** Where systemd stores the state directory with DynamicUser=. */
export function privatePath(path: string): string {
  return join(STATE_ROOT, 'private', relative(STATE_ROOT, path))
}

/** The directory that a unit would get for this path, even if it has been set aside and only its link remains. */
export async function resolveStatePath(path: string): Promise<string> {
  const existing = await realpath(path).catch(ignoreErrno('ENOENT'))
  if (existing) return existing
  const link = await readlink(path).catch(ignoreErrno('ENOENT'))
  if (link) return resolve(dirname(path), link)
  return (await statIfExists(privatePath(path))) ? privatePath(path) : path
}

/** The version of a state directory that was set aside with this suffix. DynamicUser= may have changed since. */
export async function findSetAside(name: string, suffix: string): Promise<string | undefined> {
  const path = join(STATE_ROOT, name)
  for (const candidate of [await resolveStatePath(path), path, privatePath(path)])
    if (await statIfExists(candidate + suffix)) return candidate + suffix
  return undefined
}

export async function listSetAside(names: readonly string[], suffix: string): Promise<string[]> {
  const paths = await Promise.all(names.map((name) => findSetAside(name, suffix)))
  return paths.filter((path) => path !== undefined)
}

/** Renames durably and in order. If one fails, the earlier ones are undone. */
export async function renameAll(renames: readonly Rename[]): Promise<void> {
  const done: Rename[] = []
  try {
    for (const { from, to } of renames) {
      await mkdir(dirname(to), { recursive: true })
      await rename(from, to)
      done.push({ from, to })
    }
  } catch (error) {
    for (const { from, to } of done.toReversed()) await rename(to, from)
    throw error
  } finally {
    for (const { to } of done) await syncDirectory(dirname(to))
  }
}
