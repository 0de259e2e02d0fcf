/** Shared setup for long-running processes: stop signal, logger and data directory. */
import { setMaxListeners } from 'node:events'
import { constants } from 'node:fs'
import { access } from 'node:fs/promises'
import { resolve } from 'node:path'
import pino, { type Logger } from 'pino'
import { createDirectory } from '../../lib/os/directory.ts'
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

/** Logs go to stderr, so that a command's output can be piped. */
export function createLog(level: string, name: string): Logger {
  const destination = pino.destination({ dest: 2, sync: true })
  return pino({ level, name, base: { name }, timestamp: pino.stdTimeFunctions.isoTime }, destination)
}

/** Creates the data directory with mode 0700 if it is missing. Rejects if it is not writable. */
export async function openDataDir(dataDir: string): Promise<void> {
  try {
    await createDirectory(resolve(dataDir))
    await access(dataDir, constants.W_OK | constants.X_OK)
  } catch (cause) {
    const isMissing = (cause as NodeJS.ErrnoException).code === 'ENOENT'
    const why = isMissing ? 'a directory cannot be created there' : describeFileError(cause)
    throw new Error(`cannot use data directory ${dataDir}: ${why}; fix it or choose another --data-dir`, { cause })
  }
}
