/** Explains failures that a full disk causes. The system's own error often names no file. */
import { constants } from 'node:os'
import { isStoreDiskFull } from '../../lib/client/message-compat.ts'

/** lmdb reports the number, Node.js the name. */
const CODES: readonly unknown[] = ['ENOSPC', 'EDQUOT', constants.errno.ENOSPC, constants.errno.EDQUOT]

export function isDiskFull(error: unknown): boolean {
  if (!(error instanceof Error)) return false
  const { code } = error as NodeJS.ErrnoException
  return CODES.includes(code) || isStoreDiskFull(error) || isDiskFull(error.cause)
}

/** Rethrows a server's startup error, with the directory and the next step if the disk is full. */
export function explainStartFailure(error: unknown, dataDir: string): never {
  if (!isDiskFull(error)) throw error
  throw new Error(
    `the server cannot start because the disk that holds ${dataDir} is full (ENOSPC): free some space, but delete nothing in ${dataDir}/store or ${dataDir}/etcd, and start again. To save the data first, run "flotilla backup FILE --data-dir ${dataDir}" with FILE on another disk`,
    { cause: error },
  )
}
