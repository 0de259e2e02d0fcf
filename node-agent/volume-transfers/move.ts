/** Fills a staging directory from the machine that has the data. */
import { mkdir, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Duplex } from 'node:stream'
import { TRANSFER_STREAM, VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import { TerminalError } from '../../lib/controller/controller.ts'
import { type SourceContent, STATE_ABSENT_CODE } from '../../lib/domain/agent-api/move-source.ts'
import { STATE_ROOT } from '../../lib/domain/backups/state-directories.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { flatten, receiveListing } from './copy/listing.ts'
import { type Copy, runFinalPass, runLivePass } from './copy/passes.ts'
import { DISK_FULL } from './copy/rsync.ts'
import { retryStep, type Work } from './work.ts'

/** After a pass that took longer, a second one reduces what is left to copy while the application is stopped. */
const LONG_PASS_MS = 5_000

/**
 * For a Unit, `data` gets each state directory that exists on the source, named after its URL-encoded path. A final
 * pass resolves only if the copy is identical to the source.
 */
export async function copyVolume(data: string, isFinal: boolean, work: Work): Promise<void> {
  await mkdir(data, { recursive: true })
  const runPass = async (): Promise<void> => {
    for (const copy of listCopies(data, work)) await retryStep(work, () => copyDirectory(copy, isFinal))
  }
  const startMs = performance.now()
  await runPass()
  if (!isFinal && performance.now() - startMs > LONG_PASS_MS) await runPass()
}

/** The mount point of the second disk that has the data on the source. Undefined if it has none, or does not report it. */
export async function findSourceDisk(data: string, work: Work): Promise<string | undefined> {
  for (const copy of listCopies(data, work)) {
    try {
      const listing = receiveListing<string>(await copy.connect({ content: 'second-disk' }), work.signal)
      for await (const mountPoint of flatten(listing)) return mountPoint
    } catch (error) {
      // Release 0.4.0 refuses the request, and a state directory may not exist.
      work.log.debug({ err: error }, 'the source has not reported its disk')
    }
  }
  return undefined
}

function listCopies(data: string, work: Work): Copy[] {
  const { transfer, onProgress, signal } = work
  const common = { scratch: dirname(data), onProgress, signal }
  if (transfer.spec.unitName === undefined)
    return [{ ...common, directory: data, connect: (read) => connect(work, read) }]
  return (transfer.status?.stateDirectories ?? []).map((stateDirectory) => ({
    ...common,
    directory: join(data, encodeURIComponent(join(STATE_ROOT, stateDirectory))),
    connect: (read) => connect(work, read, stateDirectory),
  }))
}

async function copyDirectory(copy: Copy, isFinal: boolean): Promise<void> {
  try {
    await (isFinal ? runFinalPass(copy) : runLivePass(copy))
  } catch (error) {
    if (isApiError(error, STATE_ABSENT_CODE)) return rm(copy.directory, { recursive: true, force: true })
    throw (error as NodeJS.ErrnoException).code === 'ENOSPC' ? new TerminalError(DISK_FULL) : error
  }
}

async function connect(
  { client, transfer, signal }: Work,
  read: SourceContent,
  stateDirectory?: string,
): Promise<Duplex> {
  const { name, namespace = '' } = transfer.metadata
  const query = { ...read, stateDirectory }
  try {
    return await client.upgrade(VolumeTransfer, name, { ...TRANSFER_STREAM, namespace, query, signal })
  } catch (error) {
    if (stateDirectory !== undefined && isApiError(error, STATE_ABSENT_CODE)) throw error
    const message = `cannot read from ${transfer.status?.sourceMachine}: ${errorMessage(error)}`
    throw isApiError(error, 400) ? new TerminalError(message) : new Error(message)
  }
}
