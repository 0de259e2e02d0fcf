/**
 * Builds a tree that equals a directory at the instant of the pause. Changed files are copies. The others are sparse
 * placeholders with the right size and attributes, whose content restic takes from the first pass.
 *
 * The scratch directory has the listings `baseline`, `frozen` and `changed`, the files in `placeholders/` and `copies/`,
 * and all other entries in `structure.tar`. After the thaw, they are combined in `tree/`. Rehearsals keep large files
 * in `mirrors/`, and the pause moves them to `copies/`.
 */
import { type FileHandle, link, mkdir, rename, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { run, toolEnv } from '../../../lib/os/command.ts'
import { changedSince, WALK_TIMEOUT_MS } from '../walk.ts'
import { selectChangedFiles } from './changes.ts'
import { anonymousPath, openAnonymousFile } from './clones.ts'
import { type Entry, LISTING_FUNCTIONS, readListing, resolveEntry } from './listing.ts'
import { isWorthMirroring, Mirror, openListedFile } from './mirror.ts'
import { createSparseFiles, moveFiles } from './placeholders.ts'
import type { Demand, Scratch } from './scratch.ts'

/** The tree, or what restic has made of it, differs from the directory. Another attempt may succeed. */
export class MismatchError extends Error {}

/** Unless xattr is named, cp ignores extended attributes that it cannot set. */
const CP = 'cp --no-dereference --preserve=all,xattr'
const ignoreSymlinks = (path: string): string =>
  `mount -n --bind ${path} ${path} && mount -n -o remount,bind,nosymfollow ${path} || exit`
/** A changing directory can list a name twice, and cp would then write through a symbolic link that it has copied. */
const copyTree = (flag: string): string => `${ignoreSymlinks('"$0"')}
  ${CP} --recursive --one-file-system ${flag} -T . "$0" 2>"$SCRATCH/errors" ||
    ! grep -m 1 -E ': (No space left on device|Operation not supported)$' "$SCRATCH/errors" >&2`
const COPY_ATTRIBUTES = copyTree('--attributes-only')
/** The application could replace a directory with a symbolic link meanwhile, and cp would then read the host's files. */
const COPY_CONTENT = `${ignoreSymlinks('"$PWD"')}; cd "$PWD" || exit; ${copyTree('--reflink=auto')}`
/** Has the same precautions, and with --recursive, cp does not open a FIFO. Files may vanish, and only the time matters. */
const COPY_ON_TRIAL = `${ignoreSymlinks('"$PWD"')}; cd "$PWD" && mkdir "$0" || exit; ${ignoreSymlinks('"$0"')}
  xargs -0 -r -a "$SCRATCH/to-copy" ${CP} --recursive --one-file-system --parents -t "$0" 2>/dev/null || true`
const LIST_CHANGES = 'list | tee "$SCRATCH/frozen" | comm -z -13 "$SCRATCH/baseline" - >"$SCRATCH/changed"'
const TAR = `tar --numeric-owner --xattrs --xattrs-include='*' --file "$SCRATCH/structure.tar"`
/** Each takes a process and a file descriptor, so only the largest files get one. */
const ANONYMOUS_CLONES = { minBytes: 8 * 1024 * 1024, maxCount: 256 }
/** Leaves half of Node's thread pool to the rest of the agent. */
const AT_ONCE = 2
const MAX_ERROR_CHARS = 300

/** Call the methods in their order here. Without `listBaseline`, every file is copied. */
export class Stage {
  readonly source: string
  readonly tree: string
  readonly #scratch: Scratch
  #hasBaseline = false
  /** By path. */
  #changed = new Map<string, Entry>()
  /** One name of each changed file, by inode. */
  readonly #originals = new Map<string, Entry>()
  readonly #anonymousClones = new Map<Entry, FileHandle>()
  /** By inode. */
  readonly #mirrors = new Map<string, Mirror>()

  constructor(scratch: Scratch) {
    this.#scratch = scratch
    this.source = scratch.source
    this.tree = this.#path('tree')
  }

  get changedFiles(): Entry[] {
    return [...this.#changed.values()]
  }

  /** A clone copies no data, and a directory without a baseline is small. */
  get needsRehearsal(): boolean {
    return this.#hasBaseline && this.#scratch.cloning === 'none'
  }

  /** Before the first pass. An entry that is missed here, as when it vanishes during the walk, counts as changed. */
  async listBaseline(startMs: number, signal: AbortSignal): Promise<void> {
    await this.#shell('set +o pipefail; list ! "$@" >"$SCRATCH/baseline" 2>/dev/null', signal, changedSince(startMs))
    this.#hasBaseline = true
  }

  /** Before the pause. */
  async createPlaceholders(signal: AbortSignal): Promise<void> {
    await this.#createDirectories()
    if (!this.#hasBaseline) return await writeFile(this.#path('baseline'), '')
    const root = this.#path('placeholders')
    await createSparseFiles(this.#listUnchangedFiles('baseline', signal), root, signal)
    // cp also fails for entries that change meanwhile, whose placeholders are not used. `complete` checks the others.
    await this.#shell('unshare --mount --propagation slave sh -c "$@"', signal, [COPY_ATTRIBUTES, root])
  }

  /** Instead of `createPlaceholders`, for a tree that has the content of the unchanged files too. */
  async copyBaseline(signal: AbortSignal): Promise<void> {
    await this.#createDirectories()
    const args = [COPY_CONTENT, this.#path('placeholders')]
    await this.#shell('unshare --mount --propagation slave sh -c "$@"', signal, args)
  }

  /** Like `findChanges`, but while the application runs, so entries can vanish during the walk. */
  async previewChanges(isCautious: boolean, signal: AbortSignal): Promise<Demand> {
    await this.#shell(`set +o pipefail; 2>/dev/null ${LIST_CHANGES}`, signal)
    return await this.#selectChanges(isCautious, signal)
  }

  /** Like `copyChanges`, but while the application runs. */
  async rehearseCopy(signal: AbortSignal): Promise<void> {
    const files = [...this.#originals.values()]
    for (const { inode } of files.filter(isWorthMirroring)) {
      if (!this.#mirrors.has(inode)) this.#mirrors.set(inode, new Mirror(this.#path(`mirrors/${inode}`)))
    }
    const mirrored = await this.#updateMirrors(signal)
    const others = files.filter((file) => !mirrored.has(file))
    await this.#writePaths('to-copy', others)
    await this.#shell('unshare --mount --propagation slave sh -c "$@"', signal, [COPY_ON_TRIAL, this.#path('trial')])
  }

  /** Flushes the mirrors, because the kernel throttles all writers while too many pages are dirty. */
  async endRehearsal(signal: AbortSignal): Promise<void> {
    await this.#shell('rm -rf --one-file-system "$SCRATCH/trial"; sync -f "$SCRATCH"', signal)
  }

  /** During the pause. Returns the room that the copies need. */
  async findChanges(isCautious: boolean, signal: AbortSignal): Promise<Demand> {
    await this.#shell(LIST_CHANGES, signal)
    return await this.#selectChanges(isCautious, signal)
  }

  /** During the pause. */
  async copyChanges(signal: AbortSignal): Promise<void> {
    if (this.#scratch.cloning === 'anonymous') await this.#cloneAnonymously(signal)
    const mirrored = await this.#updateMirrors(signal)
    for (const [{ path }, mirror] of mirrored) {
      await mkdir(resolveEntry(this.#path('copies'), dirname(path)), { recursive: true })
      await rename(mirror.path, resolveEntry(this.#path('copies'), path))
    }
    const others = [...this.#originals.values()].filter(
      (file) => !this.#anonymousClones.has(file) && !mirrored.has(file),
    )
    await this.#writePaths('mirrored', [...mirrored.keys()])
    await this.#writePaths('to-copy', others)
    const copyFiles = `xargs -0 -r -a "$SCRATCH/mirrored" ${CP} --attributes-only --parents -t "$SCRATCH/copies"
      xargs -0 -r -a "$SCRATCH/to-copy" ${CP} --reflink=auto --parents -t "$SCRATCH/copies"`
    const archiveOthers = `grep -azv '^f' "$SCRATCH/frozen" | cut -z -d ' ' -f 10- |
      ${TAR} --create --format=posix --no-recursion --null --files-from -`
    await Promise.all([this.#shell(copyFiles, signal), this.#shell(archiveOthers, signal)])
  }

  /** After the thaw. Puts the directories and the unchanged files into the tree, and returns the number of files. */
  async addPlaceholders(signal: AbortSignal): Promise<number> {
    const createDirectories = `cd "$SCRATCH/tree"
      grep -az '^d' "$SCRATCH/frozen" | cut -z -d ' ' -f 10- | xargs -0 mkdir -p`
    await this.#shell(createDirectories, signal)
    return await moveFiles(this.#listUnchangedFiles('frozen', signal), this.#path('placeholders'), this.tree, signal)
  }

  /** Adds the rest, and compares the tree with the listing from the pause. */
  async complete(signal: AbortSignal): Promise<void> {
    for (const file of this.#originals.values())
      await rename(await this.#fetchCopy(file, signal), resolveEntry(this.tree, file.path))
    for (const file of this.#changed.values()) {
      const original = this.#originals.get(file.inode) ?? file
      if (original !== file) await link(resolveEntry(this.tree, original.path), resolveEntry(this.tree, file.path))
    }
    // Symbolic links come last, so that no step can write through one. A warning of tar is a difference too.
    const script = `cd "$SCRATCH/tree"
      ${TAR} --extract --preserve-permissions --delay-directory-restore --warning=no-timestamp 2>&1 | sed -n 1p
      attributes <"$SCRATCH/frozen" >"$SCRATCH/expected"
      list | attributes | comm -z -3 "$SCRATCH/expected" - | sed -zn 1p | cut -z -d ' ' -f 6- | tr -d '\\0'`
    const difference = (await this.#shell(script, signal)).slice(0, MAX_ERROR_CHARS)
    if (difference) throw new MismatchError(`it differs from ${this.source}: ${JSON.stringify(difference)}`)
  }

  async #createDirectories(): Promise<void> {
    for (const name of ['placeholders', 'mirrors', 'copies', 'tree']) await mkdir(this.#path(name), { recursive: true })
  }

  async #selectChanges(isCautious: boolean, signal: AbortSignal): Promise<Demand> {
    const listings = {
      changed: () => readListing(this.#path('changed'), signal),
      all: () => readListing(this.#path('frozen'), signal),
    }
    this.#changed = await selectChangedFiles(listings, isCautious)
    this.#originals.clear()
    for (const file of this.#changed.values()) this.#originals.set(file.inode, file)
    for (const [inode, mirror] of this.#mirrors) {
      const file = this.#originals.get(inode)
      if (file && isWorthMirroring(file)) continue
      this.#mirrors.delete(inode)
      await rm(mirror.path, { force: true })
    }
    const scratch = this.#scratch
    const neededBytes = ({ inode, allocatedBytes }: Entry): number =>
      Math.max(0, allocatedBytes - (this.#mirrors.get(inode)?.size ?? 0))
    const bytes = [...this.#originals.values()].reduce((sum, file) => sum + neededBytes(file), 0)
    return { scratch, bytes: scratch.cloning === 'direct' ? 0 : bytes, inodes: this.#originals.size }
  }

  /** Returns the mirrors that are now up to date. */
  async #updateMirrors(signal: AbortSignal): Promise<Map<Entry, Mirror>> {
    const { dev } = await stat(this.source, { bigint: true })
    const updated = new Map<Entry, Mirror>()
    await forEachConcurrently([...this.#originals.values()], AT_ONCE, async (file) => {
      const mirror = this.#mirrors.get(file.inode)
      if (mirror === undefined) return
      signal.throwIfAborted()
      await using source = await openListedFile(this.source, dev, file)
      if (source === undefined) return
      await mirror.update(source, file.size, signal)
      updated.set(file, mirror)
    })
    return updated
  }

  async #writePaths(name: string, files: readonly Entry[]): Promise<void> {
    await writeFile(this.#path(name), files.map(({ path }) => `${path}\0`).join(''), 'latin1')
  }

  async #cloneAnonymously(signal: AbortSignal): Promise<void> {
    const largest = [...this.#originals.values()]
      .filter(({ allocatedBytes }) => allocatedBytes >= ANONYMOUS_CLONES.minBytes)
      .sort((a, b) => b.allocatedBytes - a.allocatedBytes)
      .slice(0, ANONYMOUS_CLONES.maxCount)
    let pairs = ''
    for (const file of largest) {
      const clone = await openAnonymousFile(this.source)
      this.#scratch.openFiles.push(clone)
      this.#anonymousClones.set(file, clone)
      pairs += `${file.path}\0${anonymousPath(clone)}\0`
    }
    await writeFile(this.#path('to-clone'), pairs, 'latin1')
    await this.#shell(`xargs -0 -r -n 2 -a "$SCRATCH/to-clone" ${CP} --reflink=auto -T`, signal)
  }

  /** Returns the path of a file's copy in the scratch directory. */
  async #fetchCopy(file: Entry, signal: AbortSignal): Promise<Buffer | string> {
    const clone = this.#anonymousClones.get(file)
    if (clone === undefined) return resolveEntry(this.#path('copies'), file.path)
    await this.#shell(`${CP} --dereference "$1" "$SCRATCH/fetched"`, signal, [anonymousPath(clone)])
    await clone.close()
    return this.#path('fetched')
  }

  async *#listUnchangedFiles(listing: string, signal: AbortSignal): AsyncGenerator<Entry[]> {
    for await (const batch of readListing(this.#path(listing), signal))
      yield batch.filter(({ type, path }) => type === 'f' && !this.#changed.has(path))
  }

  /** Runs a script in the source directory, and returns its output. */
  async #shell(script: string, signal: AbortSignal, args: readonly string[] = []): Promise<string> {
    const env = { ...toolEnv, LC_ALL: 'C', SCRATCH: this.#scratch.path, TMPDIR: this.#scratch.path }
    const argv = ['--norc', '-e', '-o', 'pipefail', '-c', LISTING_FUNCTIONS + script, 'stage', ...args]
    const options = { env, cwd: this.source, timeoutMs: WALK_TIMEOUT_MS, signal }
    const { code, stdout, stderr } = await run('bash', argv, options)
    if (code !== 0) throw new Error((stderr || stdout).trim().slice(0, MAX_ERROR_CHARS) || `exit code ${code}`)
    return stdout
  }

  #path(name: string): string {
    return join(this.#scratch.path, name)
  }
}
