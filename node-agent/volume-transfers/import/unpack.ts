/**
 * Extracts an untrusted archive into a new directory, with GNU tar. tar skips or renames members that would leave the
 * directory, and creates the symbolic links that could do so last. It only warns of some, so every warning is an error.
 */
import type { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { describeTarFailure, startTar, type TarResult } from '../../../lib/archive/tar-process.ts'
import { EXTRACT_FLAGS } from '../../../lib/archive/volume-archive.ts'
import { childController } from '../../../lib/async/abort.ts'
import { lineBatches } from '../../../lib/encoding/lines.ts'
import { run } from '../../../lib/os/command.ts'
import { DISK_FULL } from '../copy/rsync.ts'
import { type Contents, LEAVES_VOLUME, LISTING_FLAGS, ListingCheck, TRUNCATED } from './listing.ts'

export interface UnpackOptions {
  readonly isGzipped: boolean
  readonly allowLive: boolean
  readonly signal: AbortSignal
}

const WITHOUT_SYMLINKS =
  'mount -n --bind "$0" "$0" && mount -n -o remount,bind,nosymfollow "$0" && cd "$0" && exec "$@"'
/** Two paths of 4096 bytes, with every byte escaped. */
const MAX_LINE_BYTES = 64 * 1024
/** tar also prints this for a root directory that is named "/". `ListingCheck` refuses other absolute names. */
const ABSOLUTE_NAME_WARNING = "tar: Removing leading `/' from member names\n"
/** By a part of tar's or gzip's message. */
const EXPLANATIONS: readonly (readonly [RegExp, string])[] = [
  [/: (No space left on device|Disk quota exceeded)$|: Wrote only \d/, DISK_FULL],
  [/^tar: Unexpected EOF|^gzip: stdin: unexpected end of file/, TRUNCATED],
  [
    /^tar: Removing leading|: Member name contains|: (Not a directory|Too many levels of symbolic links)$/,
    LEAVES_VOLUME,
  ],
  [/^tar: (This does not look like|Skipping to next header)|^gzip: /, 'the input is damaged or not a tar archive'],
  [/: Cannot change ownership to /, 'the agent cannot keep the owners of the files; run it as root'],
]

/** Reads `archive` to its end. If it rejects, tar has exited, and `directory` may have some of the files. */
export async function unpackArchive(archive: Readable, directory: string, options: UnpackOptions): Promise<Contents> {
  const { isGzipped, allowLive, signal } = options
  const confinement = await findConfinement(directory, signal)
  const flags = [...EXTRACT_FLAGS, '--same-owner', ...LISTING_FLAGS, ...(isGzipped ? ['--gzip'] : [])]
  const stop = childController(signal)
  const tar = startTar([...confinement, 'tar', ...flags], {
    cwd: directory,
    stopsAtDiagnostic: true,
    ignoredWarning: ABSOLUTE_NAME_WARNING,
    signal: stop.signal,
  })
  const check = new ListingCheck(allowLive)
  const checkListing = async (): Promise<void> => {
    const onTooLong = (): void => stop.abort(new Error('the archive has a path that is too long'))
    for await (const lines of lineBatches(tar.stdout, MAX_LINE_BYTES, onTooLong)) {
      try {
        for (const line of lines) check.add(line)
      } catch (refusal) {
        return stop.abort(refusal)
      }
    }
  }
  try {
    const outcomes = await Promise.allSettled([pipeline(archive, tar.stdin), checkListing()])
    const result = await tar.ended
    stop.signal.throwIfAborted()
    if (result.code !== 0 || result.diagnostic) throw new Error(explainFailure(result))
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
    return check.finish()
  } finally {
    stop.abort()
  }
}

/** A second barrier, for an agent that may mount: the kernel follows no symbolic link in the directory. */
async function findConfinement(directory: string, signal: AbortSignal): Promise<string[]> {
  const args = ['--mount', '--propagation', 'slave', 'sh', '-c', WITHOUT_SYMLINKS, directory]
  const { code } = await run('unshare', [...args, 'true'], { signal })
  return code === 0 ? ['unshare', ...args] : []
}

function explainFailure(result: TarResult): string {
  const failure = describeTarFailure(result)
  const explanation = EXPLANATIONS.find(([pattern]) => pattern.test(failure))?.[1]
  return explanation ? `${explanation} (${failure})` : `cannot extract the archive: ${failure}`
}
