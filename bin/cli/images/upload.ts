/** Streams an archive through the API server to the agents. */
import { Readable } from 'node:stream'
import { attachImageSession, IMAGE_LOAD_PATH, RECORDED_LOAD, RESEND_ARCHIVE } from '../../../lib/agent-api/images.ts'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { captureOutput } from '../../../lib/client/exec.ts'
import { MACHINES, objectPath } from '../../../lib/client/resources.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Session } from '../client/session.ts'
import type { ArchiveFile } from './archive-file.ts'

export interface Uploaded {
  readonly machine: string
  /** As the machine reports them. */
  readonly names: readonly string[]
}

export type UploadOutcome = Uploaded | { readonly machine: string; readonly error: unknown }

interface UploadOptions {
  readonly machines: readonly string[]
  /** Turns the file's bytes into the archive for a machine. */
  convert(chunks: AsyncIterable<Buffer>, machine: string): AsyncIterable<Buffer>
}

/** Each machine receives the whole archive. */
const CONCURRENCY = 4
const MAX_SENDS = 3
const TERMINAL_PROGRESS_MS = 200
const LOG_PROGRESS_MS = 10_000

/** The outcomes are in the order of `machines`. */
export async function uploadArchive(
  session: Session,
  file: ArchiveFile,
  options: UploadOptions,
): Promise<UploadOutcome[]> {
  const { machines, convert } = options
  const sentBytes = new Map<string, number>()
  const outcomes: UploadOutcome[] = []
  async function* readCounted(machine: string): AsyncGenerator<Buffer> {
    let total = 0
    for await (const chunk of file.read()) {
      total += chunk.length
      if (sentBytes.has(machine)) sentBytes.set(machine, total)
      yield chunk
    }
  }
  const stopProgress = showProgress(session, () => {
    const shares = [...sentBytes].map(([name, bytes]) => `${name} ${Math.floor((bytes / file.sizeBytes) * 100)} %`)
    return shares.join('  ')
  })
  await forEachConcurrently([...machines.entries()], CONCURRENCY, async ([index, machine]) => {
    sentBytes.set(machine, 0)
    const send = (): Promise<Uploaded> => upload(session, convert(readCounted(machine), machine), machine)
    outcomes[index] = await sendUntilIntact(send).catch((error: unknown) => ({ machine, error }))
    sentBytes.delete(machine)
  })
  stopProgress()
  session.signal.throwIfAborted()
  return outcomes
}

/**
 * A machine that finds its copy damaged removes it, and needs the archive again. It reports that as an error, or in a
 * result for which `needsResend` is true. After the last attempt, such a result is returned.
 */
export async function sendUntilIntact<T>(send: () => Promise<T>, needsResend?: (result: T) => boolean): Promise<T> {
  for (let count = 1; count <= MAX_SENDS; count++) {
    try {
      const result = await send()
      if (count === MAX_SENDS || !needsResend?.(result)) return result
    } catch (error) {
      if (!errorMessage(error).includes(RESEND_ARCHIVE)) throw error
    }
  }
  throw new Error(
    'its Docker does not release a damaged layer of the image; check its disk, restart its Docker, and load the image again',
  )
}

async function upload({ api, signal }: Session, chunks: AsyncIterable<Buffer>, machine: string): Promise<Uploaded> {
  const query = `?${RECORDED_LOAD}=true`
  const socket = await api.openSocket(objectPath(MACHINES, machine) + IMAGE_LOAD_PATH + query, signal)
  const stdin = Readable.from(chunks, { objectMode: false })
  try {
    const { stdout } = await captureOutput((output) => attachImageSession(socket, { ...output, stdin }, signal))
    return { machine, names: stdout.split('\n').filter(Boolean) }
  } finally {
    stdin.destroy()
  }
}

/** Updates one line on a terminal, and otherwise prints a line now and then. Returns a function that stops it. */
export function showProgress({ io: { stderr } }: Session, describe: () => string): () => void {
  const clear = stderr.isTTY ? '\r\u001b[K' : ''
  const print = (): void => void stderr.write(stderr.isTTY ? clear + describe() : `${describe()}\n`)
  const timer = setInterval(print, stderr.isTTY ? TERMINAL_PROGRESS_MS : LOG_PROGRESS_MS)
  return () => {
    clearInterval(timer)
    if (clear) stderr.write(clear)
  }
}
