/**
 * Decides whether the files of a volume were replaced since its last good backup: none has survived, and entries that a
 * program does not recreate in normal use have been recreated. Pure. docs/design/backup.md explains the rule.
 */

import type { Baseline } from '../../crds/backup/volume-backup.ts'
import { NEARLY_EMPTY_RATIO } from '../../lib/domain/backups/empty-backups.ts'
import { hash, hashIdentity, predates, wasUpdated } from './file-history.ts'
import type { PagedFile } from './paged-files.ts'
import { compareDatabases } from './replaced-databases.ts'
import type { Entry, TopFiles } from './top-files.ts'

export interface Comparison {
  readonly isReplaced: boolean
  /** For the comparison with the next backup. */
  readonly fileSample: string
}

/** What a backup remembers of one entry. */
interface Sampled {
  readonly identity: string
  /** Whether the entry can be expected to outlive the next backup. */
  readonly isLasting: boolean
}

/** An entry, with what the baseline knows about it. */
interface Compared {
  readonly entry: Entry
  readonly earlier: Sampled | undefined
  readonly hasSurvived: boolean
}

const SAMPLE_SIZE = 32
const SAMPLE_FORMAT = /^([\w-]{5})([\w-]{5})([+?])$/
/** Databases update files in place, in pages that are a multiple of this size. Snapshots and logs have any length. */
const PAGE_BYTES = 512
/** Programs save up to three ordinary files by replacing them, such as a snapshot, a log and an index. */
const MANY_FILES = 4
/** Fewer surviving bytes may be a stray file, such as one that a shell's `*` has skipped. */
const SURVIVING_BYTES = 2 ** 20
/** Entries that have not proven to last count only if the backup has shrunk to this share. */
const SHRUNK_RATIO = 0.5

/** `totalBytes` is the size of the new backup. */
export function compareFiles(
  files: TopFiles,
  pagedFiles: readonly PagedFile[],
  totalBytes: number,
  baseline: Baseline | undefined,
): Comparison {
  const volume = compareVolume(files, totalBytes, baseline)
  const databases = compareDatabases(pagedFiles, baseline)
  const fileSample = [volume.fileSample, ...databases.sample].join(' ')
  return { isReplaced: volume.isReplaced || databases.isReplaced, fileSample }
}

function compareVolume(files: TopFiles, totalBytes: number, baseline: Baseline | undefined): Comparison {
  const sample = parseSample(baseline?.fileSample ?? '')
  const compare = (entry: Entry): Compared => {
    const earlier = sample.get(hashName(entry))
    const isSame = earlier?.identity === hashIdentity(entry)
    return { entry, earlier, hasSurvived: baseline !== undefined && (isSame || predates(entry, baseline)) }
  }
  const entries = files.entries.map(compare)
  const fileSample = entries.slice(0, SAMPLE_SIZE).map(formatSampled).join(' ')
  if (baseline === undefined) return { isReplaced: false, fileSample }

  const mayHideSurvivors = files.unlisted.map(compare).some(({ entry, hasSurvived }) => hasSurvived || !entry.birthMs)
  const isAllNew = !mayHideSurvivors && !hasSurvivingData(entries, baseline)
  return { isReplaced: isAllNew && wasRecreated(entries, totalBytes, baseline), fileSample }
}

/** The size of the files other than logs, whose compaction loses nothing. Undefined unless there are files of both kinds. */
export function measureWithoutLogs({ entries, unlisted }: TopFiles): number | undefined {
  const isLog = (entry: Entry): boolean => isOrdinaryFile(entry) && wasUpdated(entry)
  if (unlisted.length > 0 || !entries.some(isLog)) return undefined
  return sumBytes(entries.filter((entry) => !isLog(entry))) || undefined
}

/** A directory does not count, because emptying a volume often leaves some. */
function hasSurvivingData(entries: readonly Compared[], { totalBytes = Number.POSITIVE_INFINITY }: Baseline): boolean {
  const survivors = entries.filter(({ hasSurvived }) => hasSurvived).map(({ entry }) => entry)
  const requiredBytes = Math.min(SURVIVING_BYTES, totalBytes * NEARLY_EMPTY_RATIO)
  return survivors.some(isPaged) || sumBytes(survivors) >= requiredBytes
}

function wasRecreated(entries: readonly Compared[], totalBytes: number, baseline: Baseline): boolean {
  const created = entries.filter(({ hasSurvived }) => !hasSurvived)
  const earlierBytes = baseline.totalBytes ?? 0
  // The backups of release 0.5.0 and earlier have no sample, which leaves only the birth times.
  if (baseline.fileSample === undefined)
    return totalBytes <= earlierBytes && created.some(({ entry }) => entry.birthMs && !isOrdinaryFile(entry))
  const hasShrunk = totalBytes < earlierBytes * SHRUNK_RATIO
  const recreated = created.filter(({ earlier }) => earlier !== undefined && (earlier.isLasting || hasShrunk))
  return recreated.length >= MANY_FILES || recreated.some(({ entry }) => !isOrdinaryFile(entry))
}

/** An entry that was recreated since the baseline may be recreated routinely, so it has to outlive a backup first. */
function isLasting({ entry, earlier, hasSurvived }: Compared): boolean {
  if (hasSurvived) return true
  return earlier === undefined && (entry.isDirectory || (isPaged(entry) && wasUpdated(entry)))
}

function isPaged({ bytes }: Entry): boolean {
  return bytes > 0 && bytes % PAGE_BYTES === 0
}

function isOrdinaryFile(entry: Entry): boolean {
  return !entry.isDirectory && !isPaged(entry)
}

function sumBytes(entries: readonly Entry[]): number {
  return entries.reduce((sum, { bytes }) => sum + bytes, 0)
}

function formatSampled(compared: Compared): string {
  return hashName(compared.entry) + hashIdentity(compared.entry) + (isLasting(compared) ? '+' : '?')
}

/** By the hash of the name. */
function parseSample(text: string): Map<string, Sampled> {
  const sample = new Map<string, Sampled>()
  for (const word of text.split(' ')) {
    const [, name, identity, mark] = SAMPLE_FORMAT.exec(word) ?? []
    if (name && identity) sample.set(name, { identity, isLasting: mark === '+' })
  }
  return sample
}

/** Includes the kind, so that a snapshot whose length is a multiple of a page by chance matches nothing. */
function hashName(entry: Entry): string {
  return hash([entry.path, entry.isDirectory, isPaged(entry)])
}
