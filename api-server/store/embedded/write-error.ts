/** Maps a failed disk write to the store's errors. */
import { statfs } from 'node:fs/promises'
import { StoreFullError, UnavailableError, UnknownOutcomeError } from '../store.ts'

const FULL_DISK_BYTES = 1024 * 1024

async function isFull(cause: Error, directory: string): Promise<boolean> {
  if ('code' in cause && cause.code === 'ENOSPC') return true
  try {
    const { bavail, bsize } = await statfs(directory)
    return bavail * bsize < FULL_DISK_BYTES
  } catch {
    return false // statfs failed too, so report the write's own error.
  }
}

/** `isUndone`: it is certain that nothing was written. */
export async function toWriteError(cause: Error, directory: string, isUndone = true): Promise<UnavailableError> {
  const hasNoSpace = await isFull(cause, directory)
  const reason = hasNoSpace ? 'the disk of the store is full' : `the store cannot write to its disk (${cause.message})`
  const Rejected = hasNoSpace ? StoreFullError : UnavailableError
  return isUndone
    ? new Rejected(`${reason}; nothing was written, reads still work`, { cause })
    : new UnknownOutcomeError(`${reason}, reads still work`, { cause })
}
