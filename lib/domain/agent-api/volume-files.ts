/** The WebSocket request that lists or deletes the files of a claim. The agent writes a `FileReport` to stdout. */
import * as z from 'zod'
import { tryParseObject } from '../../encoding/json.ts'
import { BoundClaim } from './volume-streams.ts'

export const VOLUME_FILES_PATH = '/volume-files'
/** The subresource of a claim. Its query parameters are `path`, and `do`, which is `list` or `delete`. */
export const FILES_SUBRESOURCE = 'files'
export const MAX_FILE_ENTRIES = 1_000

const MAX_PATH_LENGTH = 4_096

const FilesRequest = BoundClaim.extend({
  /** Relative to the claim. Its last component may contain `*`. */
  path: z.string(),
  deletes: z.boolean(),
}).refine(({ path, deletes }) => checkClaimPath(path, deletes) === undefined)
export type FilesRequest = z.infer<typeof FilesRequest>

/** The amounts of a directory include its contents. */
export interface FileEntry {
  readonly path: string
  readonly isDirectory: boolean
  /** Allocated on the disk. */
  readonly bytes: number
  /** Directories count too, as they do for the disk's inodes. */
  readonly files: number
  readonly modified: string
}

export interface FileReport extends Pick<FileEntry, 'bytes' | 'files'> {
  /** The largest `MAX_FILE_ENTRIES`, largest first. */
  readonly entries: readonly FileEntry[]
  /** The number of all entries. The amounts cover them all too. */
  readonly count: number
}

export function splitClaimPath(path: string): string[] {
  return path.split('/').filter((name) => name !== '' && name !== '.')
}

/** Returns why the path is invalid, or undefined if it is valid. */
export function checkClaimPath(path: string, deletes: boolean): string | undefined {
  const names = splitClaimPath(path)
  if (path.length > MAX_PATH_LENGTH || path.includes('\0')) return 'the path is too long or contains a null character'
  if (names.includes('..')) return 'the path is relative to the top of the claim, and must not contain ".."'
  if (deletes && names.length === 0)
    return 'name a file or a directory; to empty the claim, run "flotilla volume reset"'
  return undefined
}

export function filesQuery(request: FilesRequest): URLSearchParams {
  return new URLSearchParams({ request: JSON.stringify(request) })
}

/** Returns undefined for an invalid query. */
export function parseFilesQuery(query: URLSearchParams): FilesRequest | undefined {
  return FilesRequest.safeParse(tryParseObject(query.get('request') ?? '')).data
}
