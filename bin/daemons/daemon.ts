/** Shared setup for long-running processes: stop signal, logger and data directory. */
import { setMaxListeners } from 'node:events'
import { constants } from 'node:fs'
import { access } from 'node:fs/promises'
import { resolve } from 'node:path'
import pino, { type DestinationStream, type Logger } from 'pino'
import { createDirectory } from '../../lib/os/directory.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { describeFileError } from '../cli/terminal/failure.ts'

/** Aborts on the first SIGINT, SIGTERM or SIGHUP. A second signal exits immediately. */
export function stopSignal(): AbortSignal {
  const controller = new AbortController()
  setMaxListeners(0, controller.signal) // every long-lived part of the process listens to this one signal
  const stop = (name: NodeJS.Signals) => {
    if (controller.signal.aborted) process.exit(130)
    controller.abort(new Error(name))
  }
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(name, stop)
  return controller.signal
}

/** Lets a process that waits for its server load the large packages of an API client meanwhile. */
export async function preloadClient(): Promise<void> {
  await Promise.all([import('@kubernetes/client-node'), import('zod'), import('pino')])
}

/** Logs go to stderr, so that a command's output can be piped. */
export function createLog(level: string, name: string, { mayDropLines = false } = {}): Logger {
  const isLossy = mayDropLines && process.env.JOURNAL_STREAM !== undefined
  const destination = isLossy ? openNonblockingStderr() : pino.destination({ dest: 2, sync: true })
  return pino({ level, name, base: { name }, timestamp: pino.stdTimeFunctions.isoTime }, destination)
}

const MAX_QUEUED_LOG_BYTES = 1024 * 1024

/** journald stops reading while its disk hangs, and a blocking write would then stop the whole process. */
function openNonblockingStderr(): DestinationStream {
  const { stderr } = process
  stderr.on('error', () => {}) // there is nowhere else to report it
  return {
    write: (line) => {
      if (stderr.writableLength < MAX_QUEUED_LOG_BYTES) stderr.write(line)
    },
  }
}

/** Creates the data directory with mode 0700 if it is missing. Rejects if it is not writable. */
export async function openDataDir(dataDir: string, { mayBeReadOnly = false } = {}): Promise<void> {
  const toleratedErrors = mayBeReadOnly ? ['EROFS'] : []
  try {
    await createDirectory(resolve(dataDir))
    await access(dataDir, constants.W_OK | constants.X_OK).catch(ignoreErrno(...toleratedErrors))
  } catch (cause) {
    const isMissing = (cause as NodeJS.ErrnoException).code === 'ENOENT'
    const why = isMissing ? 'a directory cannot be created there' : describeFileError(cause)
    throw new Error(`cannot use data directory ${dataDir}: ${why}; fix it or choose another --data-dir`, { cause })
  }
}
