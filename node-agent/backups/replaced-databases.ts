/**
 * Applies the rule for replaced data to the database files of each directory, so that other files in the volume do not
 * hide their loss. Pure. docs/design/backup.md explains the rule.
 */
import { basename, dirname } from 'node:path'
import type { Baseline } from '../../crds/backup/volume-backup.ts'
import { groupBy } from '../../lib/util/group-by.ts'
import { hash, hashIdentity, predates, wasUpdated } from './file-history.ts'
import type { PagedFile } from './paged-files.ts'

export interface DatabaseComparison {
  readonly isReplaced: boolean
  /** Words for the file sample. */
  readonly sample: readonly string[]
}

/** What a backup remembers of one database file. */
interface Sampled {
  readonly identity: string
  readonly isLasting: boolean
  readonly bytes: number
}

interface File extends PagedFile {
  readonly earlier: Sampled | undefined
  readonly hasSurvived: boolean
  /** Whether it is updated in place, unlike an archive or a copy. */
  readonly isDatabaseFile: boolean
}

type DirectoryPair = readonly [string, string]

const SAMPLE_SIZE = 24
const SAMPLE_FORMAT = /^([\w-]{5})([\w-]{5})([+?])([0-9a-z]+)$/
const SIZE_RADIX = 36
const SHRUNK_RATIO = 0.5
const MIN_RECREATED = 2
const MIN_NAMESAKES = 4
/** A later write is an update. A new PostgreSQL can be ready 400 ms after it has created its first file. */
const WRITE_MS = 200
/** A file that is written for longer is not a copy in progress. */
const LONG_USE_MS = 3_600_000

export function compareDatabases(pagedFiles: readonly PagedFile[], baseline: Baseline | undefined): DatabaseComparison {
  const earlierSample = parseSample(baseline?.fileSample ?? '')
  const files = pagedFiles.map((file) => compare(file, earlierSample.get(hash([file.path])), baseline))
  const sample = chooseSample(files).map(formatSampled)
  const isReplaced = baseline !== undefined && (wasRecreated(files, baseline) || wasSuperseded(files, baseline))
  return { isReplaced, sample }
}

function compare(file: PagedFile, earlier: Sampled | undefined, baseline: Baseline | undefined): File {
  const hasSurvived = baseline !== undefined && (earlier?.identity === hashIdentity(file) || predates(file, baseline))
  // A move resets the birth time, which hides earlier updates.
  const isDatabaseFile = wasUpdated(file, WRITE_MS) || (hasSurvived && earlier !== undefined)
  return { ...file, earlier, hasSurvived, isDatabaseFile }
}

/** Whether a directory has lasting database files that were created again, and none that has survived. */
function wasRecreated(files: readonly File[], baseline: Baseline): boolean {
  const recreated = files.filter(({ earlier, hasSurvived }) => earlier?.isLasting && !hasSurvived)
  // A file that was renamed to make room for its replacement is no longer in use.
  const setAside = new Set(recreated.map(({ earlier }) => earlier?.identity))
  const survivors = files.filter((file) => file.hasSurvived && file.isDatabaseFile && !setAside.has(hashIdentity(file)))
  const hasShrunk = ({ bytes, earlier }: File): boolean => bytes <= (earlier?.bytes ?? 0) * SHRUNK_RATIO
  if (survivors.length === 0 && recreated.some(hasShrunk)) return true

  // Maintenance can recreate all tables of a directory, but it creates no subdirectory.
  const inNewDirectories = files.filter(({ directory, hasSurvived }) => !hasSurvived && !predates(directory, baseline))
  const isReinitialized = (directory: string): boolean =>
    below(directory, recreated).length >= MIN_RECREATED &&
    below(directory, survivors).length === 0 &&
    below(directory, inNewDirectories).some(({ path }) => dirname(path) !== directory)
  return [...new Set(recreated.flatMap(listAncestors))].some(isReinitialized)
}

/** Whether a database was last written before one with the same layout was created in another directory. */
function wasSuperseded(files: readonly File[], baseline: Baseline): boolean {
  const survivors = files.filter(({ hasSurvived }) => hasSurvived)
  const created = files.filter(({ hasSurvived }) => !hasSurvived)
  const wasInUse = ({ modifiedMs, birthMs = modifiedMs }: File): boolean =>
    modifiedMs > Date.parse(baseline.snapshotTime) || modifiedMs - birthMs > LONG_USE_MS
  const isSuperseded = ([oldDirectory, newDirectory]: DirectoryPair): boolean => {
    const oldFiles = below(oldDirectory, survivors)
    const oldNames = new Set(oldFiles.map(({ path }) => path.slice(oldDirectory.length)))
    const namesakes = below(newDirectory, created).filter(({ path }) => oldNames.has(path.slice(newDirectory.length)))
    // The schemas of one server have the same tables, but no subdirectories.
    const isTree = new Set(namesakes.map(({ path }) => dirname(path))).size > 1
    if (!isTree || namesakes.length < MIN_NAMESAKES) return false
    const createdMs = Math.min(...namesakes.map(({ birthMs = 0 }) => birthMs))
    return oldFiles.some(wasInUse) && oldFiles.every(({ modifiedMs }) => modifiedMs <= createdMs)
  }
  return pairDirectories(chooseSample(survivors), chooseSample(created)).some(isSuperseded)
}

/** The directories below which an old and a new file have the same path. */
function pairDirectories(oldFiles: readonly File[], newFiles: readonly File[]): DirectoryPair[] {
  return oldFiles.flatMap((oldFile) => {
    const namesakes = newFiles.filter(({ path }) => basename(path) === basename(oldFile.path))
    return namesakes.map(({ path }) => removeCommonEnd(oldFile.path, path))
  })
}

function removeCommonEnd(first: string, second: string): DirectoryPair {
  const hasCommonEnd = first.includes('/') && second.includes('/') && basename(first) === basename(second)
  return hasCommonEnd ? removeCommonEnd(dirname(first), dirname(second)) : [first, second]
}

function below(directory: string, files: readonly File[]): File[] {
  return files.filter(({ path }) => path.startsWith(`${directory}/`))
}

function listAncestors({ path }: File): string[] {
  const names = dirname(path).split('/')
  return names.map((_, index) => names.slice(0, index + 1).join('/'))
}

/** Prefers old files, which a new database is the most likely to have too. */
function chooseSample(files: readonly File[]): File[] {
  const databaseFiles = files.filter(({ isDatabaseFile }) => isDatabaseFile)
  return takeTurns(databaseFiles.sort((a, b) => (a.birthMs ?? 0) - (b.birthMs ?? 0)))
}

/** Takes files from each subdirectory in turn, so that a large one does not fill the sample. */
function takeTurns(files: readonly File[], depth = 0): File[] {
  const bySubdirectory = groupBy(files, ({ path }) => dirname(path).split('/')[depth])
  const queues = [...bySubdirectory]
    .slice(0, SAMPLE_SIZE)
    .map(([name, group]) => (name === undefined ? group : takeTurns(group, depth + 1)))
  const turns = Array.from({ length: SAMPLE_SIZE }, (_, turn) => queues.flatMap((queue) => queue[turn] ?? []))
  return turns.flat().slice(0, SAMPLE_SIZE)
}

/** A file that was recreated since the baseline may be recreated routinely, so it has to outlive a backup first. */
function formatSampled(file: File): string {
  const isLasting = file.hasSurvived || file.earlier === undefined
  return hash([file.path]) + hashIdentity(file) + (isLasting ? '+' : '?') + file.bytes.toString(SIZE_RADIX)
}

/** By the hash of the path. Only the words of database files have a size. */
function parseSample(text: string): Map<string, Sampled> {
  const sample = new Map<string, Sampled>()
  for (const word of text.split(' ')) {
    const [, name, identity, mark, size] = SAMPLE_FORMAT.exec(word) ?? []
    if (name && identity && size)
      sample.set(name, { identity, isLasting: mark === '+', bytes: Number.parseInt(size, SIZE_RADIX) })
  }
  return sample
}
