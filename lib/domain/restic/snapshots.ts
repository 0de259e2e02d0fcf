/**
 * The snapshots in the repository. Their tags describe them completely, so they can be found without the fleet's objects.
 * They contain absolute paths, because restic would otherwise lose the owner and mode of the top directory.
 */

import * as z from 'zod'
import { parseResult } from './output.ts'
import type { Repository } from './repository.ts'
import { type ResticOptions, restic } from './run.ts'

/** The `source` tag of a backup of the control plane, and the name of its only file. */
export const SERVER_SOURCE = 'server'
/** The `method` tag of a first pass, which only speeds up the final one and is never restored. */
export const FIRST_PASS = 'FirstPass'
export const DUMP_FILE = 'dump'
/** restic 0.14 reports no more digits of a new snapshot's ID. */
export const SNAPSHOT_ID_LENGTH = 8

const TAG_PREFIX = 'flotilla.'

const Tags = z.object({
  /** A `sourceKey`, or `SERVER_SOURCE`. */
  source: z.string().optional(),
  /** A `BackupMethod`, or `FIRST_PASS`. */
  method: z.string().optional(),
  /** An encoded `ClaimTemplate`. */
  claim: z.string().optional(),
  /** An encoded `CopyReference`. Release 0.4.0 neither writes nor reads it. */
  copy: z.string().optional(),
  /** Identifies the data, and changes when a volume is recreated. Snapshots of release 0.3.0 have none. */
  series: z.string().optional(),
  /** Shared by the snapshots of one instant. A snapshot with this tag is valid only if a verdict confirms it. */
  set: z.string().optional(),
  /** An encoded `Verdict`. Such a snapshot has no other tag and no data. */
  verdict: z.string().optional(),
  /** The ID of the loaded image that the snapshot contains. */
  image: z.string().optional(),
  /** One of that image's names, for users of restic. */
  imageName: z.string().optional(),
  /** When that name was first loaded. */
  imageSince: z.string().optional(),
  /** The loaded images that a server's backup has records of. Release 0.4.0 does not write it. */
  images: z.string().optional(),
  /** `IMAGE_TRIGGER` if only the upload of an image caused this backup of the server. */
  trigger: z.string().optional(),
})
export type SnapshotTags = Readonly<z.output<typeof Tags>>

export interface Snapshot extends SnapshotTags {
  /** The first `SNAPSHOT_ID_LENGTH` digits. */
  readonly id: string
  /** The ID before a command such as `restic copy` or `restic tag` changed it. */
  readonly originalID?: string | undefined
  /** Whether `restic repair` or `restic rewrite` has removed data from it. */
  readonly isRewritten?: boolean | undefined
  readonly timeMs: number
  readonly hostname: string
  readonly paths: readonly string[]
}

const Listing = z.array(
  z.object({
    id: z.string(),
    original: z.string().nullish(),
    time: z.string(),
    hostname: z.string().default(''),
    paths: z.array(z.string()).nullish(),
    tags: z.array(z.string()).nullish(),
  }),
)

export function tagOptions(tags: SnapshotTags): string[] {
  return Object.entries(tags).flatMap(([name, value]) => (value ? ['--tag', `${TAG_PREFIX}${name}=${value}`] : []))
}

/** JSON in base64url, because tags cannot contain commas. */
export function encodeTag(value: object): string {
  return Buffer.from(JSON.stringify(value)).toString('base64url')
}

/** Undefined if the tag is absent or does not match the schema. */
export function decodeTag<T>(schema: z.ZodType<T>, tag: string | undefined): T | undefined {
  if (tag === undefined) return undefined
  try {
    return schema.parse(JSON.parse(Buffer.from(tag, 'base64url').toString()))
  } catch {
    return undefined // any client of the repository can write tags
  }
}

/** Newest first. Takes no lock, so it works on a locked, full or read-only repository. */
export function listSnapshots(repository: Repository, options: ResticOptions): Promise<Snapshot[]> {
  return querySnapshots(repository, [], options)
}

/** Downloads only this snapshot's description. Undefined if it does not exist. */
export async function readSnapshot(
  repository: Repository,
  id: string,
  options: ResticOptions,
): Promise<Snapshot | undefined> {
  if (!/^[0-9a-f]+$/.test(id)) return undefined
  const [snapshot] = await querySnapshots(repository, [id], options)
  return snapshot
}

async function querySnapshots(
  repository: Repository,
  ids: readonly string[],
  options: ResticOptions,
): Promise<Snapshot[]> {
  const output = await restic(repository, ['snapshots', '--json', '--no-lock', ...ids], options)
  const snapshots = Listing.parse(parseResult(output) ?? []).map(({ id, original, time, hostname, paths, tags }) => ({
    id: id.slice(0, SNAPSHOT_ID_LENGTH),
    originalID: original?.slice(0, SNAPSHOT_ID_LENGTH),
    isRewritten: tags?.some((tag) => tag === 'repaired' || tag === 'rewrite'),
    timeMs: Date.parse(time),
    hostname,
    paths: paths ?? [],
    ...parseTags(tags ?? []),
  }))
  return snapshots.sort((a, b) => b.timeMs - a.timeMs)
}

function parseTags(tags: readonly string[]): SnapshotTags {
  const entries = tags.filter((tag) => tag.startsWith(TAG_PREFIX)).map((tag) => tag.slice(TAG_PREFIX.length).split('='))
  return Tags.parse(Object.fromEntries(entries))
}
