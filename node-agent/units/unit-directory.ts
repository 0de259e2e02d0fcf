/**
 * The directory of installed unit files, with drop-ins in `NAME.d`. Files are replaced atomically but not fsynced,
 * which saves one fsync per unit: the cached object (copies.ts) is durable, and a truncated file is rewritten from it
 * at the next start.
 */
import { mkdir, readdir, readFile, rename, rm, rmdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import type { DropIn, UnitFile } from './driver.ts'
import { isUnitName } from './unit-name.ts'

export type WriteResult = 'new' | 'changed' | 'same'

export interface UnitDirectory {
  pathOf(name: string): string
  /** The drop-in directory, which exists only if the unit has drop-ins. */
  dropInsOf(name: string): string
  /** A directory for per-unit notes, by unit name. */
  readonly notes: string
  /**
   * Names must have passed `isUnitName`. Removes obsolete drop-ins and reports whether each unit changed. With
   * `onError`, a unit that cannot be written does not fail the others.
   */
  write(
    files: readonly UnitFile[],
    onError?: (name: string, error: unknown) => void,
  ): Promise<ReadonlyMap<string, WriteResult>>
  remove(names: readonly string[]): Promise<void>
  names(): Promise<readonly string[]>
  /** Reads all installed units, or those among `names`. */
  read(names?: readonly string[]): Promise<ReadonlyMap<string, UnitFile>>
}

const SUFFIX = '.d'
/** A plain file name, so that an object can neither escape the directory nor create a hidden file. */
const DROP_IN_NAME = /^[0-9A-Za-z:_-][0-9A-Za-z:_.-]*\.conf$/

export async function openUnitDirectory(dir: string): Promise<UnitDirectory> {
  await mkdir(dir, { recursive: true, mode: 0o755 })
  const pathOf = (name: string) => join(dir, name)
  const dropInsOf = (name: string) => join(dir, name + SUFFIX)
  const read = async (only?: readonly string[]): Promise<ReadonlyMap<string, UnitFile>> => {
    const found = new Set(await readdir(dir))
    const names = (only ?? [...found]).filter((name) => isUnitName(name) && found.has(name))
    return new Map(
      await Promise.all(
        names.map(async (name) => [name, await readUnit(dir, name, found.has(name + SUFFIX))] as const),
      ),
    )
  }
  return {
    notes: join(dir, '.before'),
    pathOf,
    dropInsOf,
    names: async () => (await readdir(dir)).filter(isUnitName),
    read,
    async write(files, onError) {
      const found = new Set(await readdir(dir))
      const results = new Map<string, WriteResult>(files.map(({ name }) => [name, 'same']))
      await forEachConcurrently(files, files.length, async (file) => {
        const hasDropIns = found.has(file.name + SUFFIX)
        const before = found.has(file.name) ? await readUnit(dir, file.name, hasDropIns) : undefined
        try {
          results.set(file.name, await writeUnit(dir, withSortedDropIns(file), before, hasDropIns))
        } catch (error) {
          if (onError === undefined) throw error
          onError(file.name, error)
        }
      })
      return results
    },
    // Remove the unit file last: the removal is retried as long as it exists.
    async remove(names) {
      await Promise.all(names.map((name) => rm(dropInsOf(name), { recursive: true, force: true })))
      await Promise.all(names.map((name) => rm(pathOf(name), { force: true })))
    },
  }
}

/** Returns a message if a drop-in name is invalid or duplicated. */
export function validateDropIns({ dropIns = [] }: UnitFile): string | undefined {
  const names = dropIns.map(({ name }) => name)
  const wrong = names.find((name) => !DROP_IN_NAME.test(name))
  if (wrong !== undefined)
    return `'${wrong}' is not a valid drop-in name: use letters, digits, ':', '_', '-' and '.', and end it with .conf`
  const twice = names.find((name, index) => names.indexOf(name) !== index)
  return twice === undefined ? undefined : `duplicate drop-in ${twice}`
}

/** Sorts drop-ins bytewise, as systemd reads them. Omits the field if there are none. */
export function withSortedDropIns({ name, content, dropIns = [] }: UnitFile): UnitFile {
  if (dropIns.length === 0) return { name, content }
  return { name, content, dropIns: dropIns.toSorted((one, other) => (one.name < other.name ? -1 : 1)) }
}

export function isSameFile(one: UnitFile, other: UnitFile): boolean {
  const [left = [], right = []] = [withSortedDropIns(one).dropIns, withSortedDropIns(other).dropIns]
  if (one.content !== other.content || left.length !== right.length) return false
  return left.every(({ name, content }, index) => name === right[index]?.name && content === right[index]?.content)
}

/** An unreadable file counts as empty, so that it is rewritten like a truncated one. */
async function readUnit(dir: string, name: string, hasDropIns: boolean): Promise<UnitFile> {
  const content = await readFile(join(dir, name), 'utf8').catch(() => '')
  const dropIns = hasDropIns ? await readDropIns(join(dir, name + SUFFIX)).catch(() => []) : []
  return withSortedDropIns({ name, content, dropIns })
}

async function readDropIns(directory: string): Promise<DropIn[]> {
  const names = (await readdir(directory)).filter((name) => DROP_IN_NAME.test(name))
  return Promise.all(names.map(async (name) => ({ name, content: await readFile(join(directory, name), 'utf8') })))
}

/** Writes the unit file first: drop-ins without one would never be listed or removed. */
async function writeUnit(
  dir: string,
  file: UnitFile,
  before: UnitFile | undefined,
  hasDirectory: boolean,
): Promise<WriteResult> {
  if (before !== undefined && isSameFile(before, file)) return 'same'
  if (before?.content !== file.content) await writeAtomically(dir, file.name, file.content)
  await writeDropIns(join(dir, file.name + SUFFIX), file.dropIns ?? [], hasDirectory)
  return before === undefined ? 'new' : 'changed'
}

async function writeDropIns(directory: string, dropIns: readonly DropIn[], hasDirectory: boolean): Promise<void> {
  if (dropIns.length > 0) await mkdir(directory, { recursive: true, mode: 0o755 })
  await Promise.all(dropIns.map(({ name, content }) => writeAtomically(directory, name, content)))
  if (!hasDirectory) return
  const wanted = new Set(dropIns.map(({ name }) => name))
  const strays = (await readdir(directory)).filter((name) => !wanted.has(name))
  await Promise.all(strays.map((name) => rm(join(directory, name), { force: true })))
  if (dropIns.length === 0) await rmdir(directory)
}

/** A leading dot keeps half-written files out of `read` (no unit name starts with one) and away from systemd. */
async function writeAtomically(directory: string, name: string, content: string): Promise<void> {
  const beside = join(directory, `.${name}`)
  await writeFile(beside, content, { mode: 0o644 })
  await rename(beside, join(directory, name))
}
