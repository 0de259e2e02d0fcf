/** Fills a staging directory from the machine that has the data. */

import { TRANSFER_STREAM, VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import { TerminalError } from '../../lib/controller/controller.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { pull } from './rsync.ts'
import { type Work, withRetries } from './work.ts'

/** After a pass that took longer, a second one reduces what is left to copy while the application is stopped. */
const LONG_PASS_MS = 5_000

export async function copyVolume(data: string, isFinal: boolean, work: Work): Promise<void> {
  const { client, transfer, onProgress, signal } = work
  const { name, namespace = '' } = transfer.metadata
  const connect = () =>
    client.upgrade(VolumeTransfer, name, { ...TRANSFER_STREAM, namespace, signal }).catch((error: unknown) => {
      const message = `cannot read from ${transfer.status?.sourceMachine}: ${errorMessage(error)}`
      throw isApiError(error, 400) ? new TerminalError(message) : new Error(message)
    })
  const pass = () => withRetries(work, async () => pull(await connect(), data, { isFinal, onProgress, signal }))
  const begunMs = performance.now()
  await pass()
  if (!isFinal && performance.now() - begunMs > LONG_PASS_MS) await pass()
}
