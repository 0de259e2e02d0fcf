/**
 * Installs and removes unit files in systemd. New files need no daemon-reload, since systemd loads a unit on first use.
 * A reload costs 100 ms, so there is one per batch, and only if the file of a loaded unit changed.
 */
import type { Dirent } from 'node:fs'
import { mkdir, readdir, readFile, readlink, rename, rm, rmdir, symlink, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { parseUnit, UnitFileError } from '../../../crds/unit/unit-syntax.ts'
import { listIfExists } from '../../../lib/os/files.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { errorMessage, ignoreErrno } from '../../../lib/util/errors.ts'
import type { Outcome, UnitFile } from '../driver.ts'
import { isSameFile, type UnitDirectory, validateDropIns } from '../unit-directory.ts'
import { isUnitName, splitUnitName } from '../unit-name.ts'
import { catchRefusal, type SystemdBus } from './bus.ts'
import { readUnitSearchPath, restorePackageUnits, takeOver, type UnitSearchPath } from './takeover.ts'
import type { Verify } from './verify.ts'

export const RUNTIME_UNIT_DIR = '/run/systemd/system'
/** A reload re-reads every unit of the machine; on a slow one it takes seconds. */
const RELOAD_TIMEOUT_MS = 60_000
/** `runtime` links live in /run and are gone after a boot, `force` replaces stale ones. */
const RUNTIME = true
const FORCE = true

export async function installFiles(
  bus: SystemdBus,
  dir: UnitDirectory,
  files: readonly UnitFile[],
  verify: Verify,
): Promise<readonly Outcome[]> {
  const known = await readUnitSearchPath(bus)
  const refused = new Map<string, string>()
  for (const file of files) {
    const why = validateNames(file, known.higherPrecedence)
    if (why !== undefined) refused.set(file.name, why)
  }
  const isAccepted = ({ name }: UnitFile) => !refused.has(name)
  const before = await dir.read(files.filter(isAccepted).map(({ name }) => name))
  const replaces = (file: UnitFile) => {
    const earlier = before.get(file.name)
    return earlier !== undefined && !isSameFile(earlier, file)
  }
  for (const [name, why] of await verify(files.filter((file) => isAccepted(file) && replaces(file))))
    refused.set(name, why)
  const valid = files.filter(isAccepted)
  const here = { bus, dir, searchPath: known, before }
  const changed = await writeAndLink(valid, refused, here)
  const broken = valid
    .filter((file) => !isAccepted(file) && replaces(file))
    .flatMap(({ name }) => before.get(name) ?? [])
  await writeAndLink(broken, new Map(), here)
  if ((await listLoaded(bus, [...changed])).length > 0) await reload(bus)
  return files.map(({ name }) => outcome(name, refused))
}

function validateNames(file: UnitFile, higherPrecedence: UnitSearchPath['higherPrecedence']): string | undefined {
  const { name } = file
  if (!isUnitName(name)) return `'${name}' is not a unit name`
  const directory = higherPrecedence.get(name)
  const lowerPrecedence =
    directory && `${name} is already defined in ${directory}, which outranks any link to a fleet unit`
  return validateDropIns(file) ?? lowerPrecedence
}

interface InstallContext {
  readonly bus: SystemdBus
  readonly dir: UnitDirectory
  readonly searchPath: UnitSearchPath
  /** The previously installed files. */
  readonly before: ReadonlyMap<string, UnitFile>
}

/**
 * Writes, links and enables the files, adding failures to `refused`. Returns the names for which systemd may have
 * loaded a different file.
 */
async function writeAndLink(
  files: readonly UnitFile[],
  refused: Map<string, string>,
  { bus, dir, searchPath: directories, before }: InstallContext,
): Promise<ReadonlySet<string>> {
  if (files.length === 0) return new Set()
  const { runtimeDirectory: runtimeDir } = directories
  const written = await dir.write(files, (name, error) => {
    refused.set(name, `cannot install the unit's files: ${errorMessage(error)}`)
  })
  const names = files.map(({ name }) => name).filter((name) => !refused.has(name))
  const packages = await takeOver(names, { bus, dir, searchPath: directories })
  for (const [name, why] of packages) if (why !== undefined) refused.set(name, why)
  const free = files.filter(({ name }) => !refused.has(name))
  const owners = await aliasOwners(runtimeDir, names)
  await linkDropIns(runtimeDir, dir, free)
  await batchOrIndividually(
    free.map(({ name }) => name),
    refused,
    (some) => bus.manager('LinkUnitFiles', 'asbb', [some.map(dir.pathOf), RUNTIME, FORCE]),
  )
  const toEnable = free.filter((file) => !refused.has(file.name) && hasInstallSection(file)).map(({ name }) => name)
  const wereEnabled = free.filter(({ name }) => hasInstallSection(before.get(name))).map(({ name }) => name)
  await removeLinks(runtimeDir, dir, [...new Set([...wereEnabled, ...toEnable])], { except: 'unit' })
  await enable(toEnable, refused, { bus, dir, searchPath: directories })
  return new Set([...names.filter((name) => written.get(name) !== 'same' || packages.has(name)), ...owners])
}

/** Creates the [Install] links without force, so systemd rejects an alias that belongs to another unit. */
async function enable(
  names: readonly string[],
  refused: Map<string, string>,
  { bus, dir, searchPath: { runtimeDirectory: runtimeDir } }: Omit<InstallContext, 'before'>,
): Promise<void> {
  const failed = new Map<string, string>()
  await batchOrIndividually(names, failed, (some) => bus.manager('EnableUnitFiles', 'asbb', [some, RUNTIME, false]))
  await removeLinks(runtimeDir, dir, [...failed.keys()], { except: 'unit' })
  for (const [name, why] of failed) refused.set(name, `Failed to enable unit: ${why}`)
  await retargetAliases(runtimeDir, dir, names)
}

/**
 * Removes stopped units: first the links, then any replaced package unit is restored, then the file. A crash in between
 * leaves the file, so the removal is retried.
 */
export async function removeFiles(bus: SystemdBus, dir: UnitDirectory, names: readonly string[]): Promise<void> {
  await Promise.all(names.map((name) => ignoringRefusal(bus.manager('ResetFailedUnit', 's', [name]))))
  if (names.length === 0) return
  const { runtimeDirectory: runtimeDir } = await readUnitSearchPath(bus)
  await removeLinks(runtimeDir, dir, names)
  await unlinkDropIns(runtimeDir, dir, names)
  if ((await listLoaded(bus, names)).length > 0) await reload(bus)
  await restorePackageUnits(names, { bus, dir })
  await dir.remove(names)
}

/** For the agent's own units. Returns whether the file has changed. */
export async function writeIfChanged(path: string, content: string): Promise<boolean> {
  if ((await readFile(path, 'utf8').catch(() => undefined)) === content) return false
  const fresh = join(dirname(path), `.${basename(path)}`)
  await writeFile(fresh, content, { mode: 0o644 })
  await rename(fresh, path)
  return true
}

export async function reload(bus: SystemdBus): Promise<void> {
  await bus.manager('Reload', '', [], scaledTimeout(RELOAD_TIMEOUT_MS))
}

/** For calls whose error reply means that the unit is not loaded and nothing remains to do. */
async function ignoringRefusal(reply: Promise<unknown>): Promise<void> {
  await catchRefusal(reply)
}

/** Makes one call for all names. If systemd rejects it, makes one call per name to isolate the bad file. */
async function batchOrIndividually(
  names: readonly string[],
  refused: Map<string, string>,
  act: (names: readonly string[]) => Promise<unknown>,
): Promise<void> {
  if (names.length === 0 || (await catchRefusal(act(names))) === undefined) return
  await Promise.all(
    names.map(async (name) => {
      const reason = await catchRefusal(act([name]))
      if (reason !== undefined) refused.set(name, reason)
    }),
  )
}

/** The units, or instances of templates, that systemd has loaded. Listing by pattern loads nothing. */
export async function listLoaded(bus: SystemdBus, names: readonly string[]): Promise<readonly string[]> {
  if (names.length === 0) return []
  const patterns = names.map((name) => (splitUnitName(name).isTemplate ? name.replace('@', '@*') : name))
  const [rows] = await bus.manager('ListUnitsByPatterns', 'asas', [[], patterns])
  return (rows as unknown[][]).filter((row) => row[2] !== 'not-found').map((row) => String(row[0]))
}

function hasInstallSection(file: UnitFile | undefined): boolean {
  // A template is enabled by its instances.
  if (file === undefined || splitUnitName(file.name).isTemplate) return false
  try {
    return parseUnit(file).entries.some(({ section }) => section === 'Install')
  } catch (error) {
    // systemd reports the syntax error when the unit starts.
    if (error instanceof UnitFileError) return false
    throw error
  }
}

function outcome(name: string, refused: ReadonlyMap<string, string>): Outcome {
  const reason = refused.get(name)
  return reason === undefined ? { name } : { name, refused: reason }
}

const DEPENDENCY_DIR = /\.(?:wants|requires|upholds)$/

/**
 * Removes the links of these units, including those from [Install] (Alias=, WantedBy=, RequiredBy=, UpheldBy=), which
 * are found by their target. systemd's own disable would follow Also= and remove the links of independently installed
 * units.
 *
 * `except: 'unit'` keeps the unit's own link. In a dependency directory, a link refers to the unit that it is named
 * after, whatever its target.
 */
async function removeLinks(
  runtimeDir: string,
  dir: Pick<UnitDirectory, 'pathOf'>,
  names: readonly string[],
  { except }: { readonly except?: 'unit' } = {},
): Promise<void> {
  if (names.length === 0) return
  const targets = new Set(names.flatMap((name) => [dir.pathOf(name), join(runtimeDir, name)]))
  const entries = await entriesOf(runtimeDir)
  const directories = entries.filter((entry) => entry.isDirectory() && DEPENDENCY_DIR.test(entry.name))
  const own = except === 'unit' ? new Set(names) : new Set<string>()
  await removeIn(
    runtimeDir,
    entries.filter(({ name }) => !own.has(name)),
    targets,
  )
  await Promise.all(
    directories.map(async ({ name }) => {
      const directory = join(runtimeDir, name)
      const removed = await removeIn(directory, await entriesOf(directory), targets, own)
      if (removed > 0) await removeIfEmpty(directory)
    }),
  )
}

/**
 * Points aliases at the unit's link instead of its file. The file is outside systemd's search path, so systemd would
 * treat each link to it as a separate unit.
 */
async function retargetAliases(
  runtimeDir: string,
  dir: Pick<UnitDirectory, 'pathOf'>,
  names: readonly string[],
): Promise<void> {
  if (names.length === 0) return
  const owners = new Map(names.map((name) => [dir.pathOf(name), name]))
  const links = (await entriesOf(runtimeDir)).filter((entry) => entry.isSymbolicLink())
  await Promise.all(
    links.map(async ({ name }) => {
      const owner = owners.get((await targetOf(join(runtimeDir, name))) ?? '')
      if (owner === undefined || owner === name) return
      const beside = join(runtimeDir, `.${name}`)
      await rm(beside, { force: true })
      await symlink(join(runtimeDir, owner), beside)
      await rename(beside, join(runtimeDir, name))
    }),
  )
}

/** The units that have one of these names as an alias. */
async function aliasOwners(runtimeDir: string, names: readonly string[]): Promise<readonly string[]> {
  const wanted = new Set(names)
  const links = (await entriesOf(runtimeDir)).filter((entry) => entry.isSymbolicLink() && wanted.has(entry.name))
  const targets = await Promise.all(links.map(async ({ name }) => (await targetOf(join(runtimeDir, name))) ?? ''))
  return targets.filter((target) => dirname(target) === runtimeDir).map((target) => basename(target))
}

/** Removes links that point into `targets` or are named in `own`, and returns their number. */
async function removeIn(
  directory: string,
  entries: readonly Dirent[],
  targets: ReadonlySet<string>,
  own: ReadonlySet<string> = new Set(),
): Promise<number> {
  const links = entries.filter((entry) => entry.isSymbolicLink()).map(({ name }) => join(directory, name))
  const removed = await Promise.all(
    links.map(async (link) => {
      if (!own.has(basename(link)) && !targets.has((await targetOf(link)) ?? '')) return false
      await rm(link, { force: true })
      return true
    }),
  )
  return removed.filter(Boolean).length
}

async function entriesOf(directory: string): Promise<readonly Dirent[]> {
  return (await readdir(directory, { withFileTypes: true }).catch(ignoreErrno('ENOENT'))) ?? []
}

/**
 * Syncs the drop-in links in `NAME.d` of systemd's runtime directory; LinkUnitFiles handles only unit files. Each file
 * is linked separately, because the user may have drop-ins there too (`systemctl edit --runtime`).
 */
async function linkDropIns(
  runtimeDir: string,
  dir: Pick<UnitDirectory, 'dropInsOf'>,
  files: readonly UnitFile[],
): Promise<void> {
  const there = new Set(await listIfExists(runtimeDir))
  await Promise.all(
    files.map(({ name, dropIns = [] }) => {
      const directory = `${name}.d`
      if (dropIns.length === 0 && !there.has(directory)) return undefined
      const wanted = dropIns.map((dropIn) => dropIn.name)
      return syncLinks(join(runtimeDir, directory), dir.dropInsOf(name), wanted)
    }),
  )
}

/** Removes every link into our drop-ins of these units. */
async function unlinkDropIns(
  runtimeDir: string,
  dir: Pick<UnitDirectory, 'dropInsOf'>,
  names: readonly string[],
): Promise<void> {
  const files = names.map((name) => ({ name, content: '' }))
  await linkDropIns(runtimeDir, dir, files)
}

async function syncLinks(directory: string, target: string, wanted: readonly string[]): Promise<void> {
  if (wanted.length > 0) await mkdir(directory, { recursive: true, mode: 0o755 })
  const linked = await linksInto(directory, target)
  const strays = [...linked].filter((name) => !wanted.includes(name))
  await Promise.all(strays.map((name) => rm(join(directory, name), { force: true })))
  await Promise.all(
    wanted.filter((name) => !linked.has(name)).map((name) => link(join(target, name), join(directory, name))),
  )
  if (wanted.length === 0) await removeIfEmpty(directory)
}

async function linksInto(directory: string, target: string): Promise<ReadonlySet<string>> {
  const names = await listIfExists(directory)
  const targets = await Promise.all(names.map((name) => targetOf(join(directory, name))))
  return new Set(names.filter((name, index) => targets[index] === join(target, name)))
}

async function targetOf(path: string): Promise<string | undefined> {
  try {
    return await readlink(path)
  } catch (error) {
    if (['EINVAL', 'ENOENT'].includes(codeOf(error))) return undefined // not a link, or removed
    throw error
  }
}

/** Replaces a file of the same name, as `force` does for unit files. */
async function link(target: string, path: string): Promise<void> {
  await rm(path, { force: true })
  await symlink(target, path)
}

async function removeIfEmpty(directory: string): Promise<void> {
  await rmdir(directory).catch(ignoreErrno('ENOTEMPTY', 'ENOENT', 'EEXIST'))
}

function codeOf(error: unknown): string {
  return String((error as NodeJS.ErrnoException).code)
}
