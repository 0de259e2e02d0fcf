/** The receiving rsync, and the comparison that follows its final pass. */
import { json } from 'node:stream/consumers'
import { isDeepStrictEqual } from 'node:util'
import { TerminalError } from '../../../lib/controller/controller.ts'
import type { Copy } from '../../../node-agent/volume-transfers/copy/passes.ts'
import { activeFleet } from '../fleet/active.ts'
import type { Files } from '../runtime/disk.ts'
import { elapse, kernel } from '../runtime/kernel.ts'

const PASS_MS = 400

async function readSource({ connect, signal }: Copy): Promise<Files> {
  const files = await json(await connect({ content: 'rsync' }))
  await elapse(PASS_MS)
  signal.throwIfAborted()
  return files as Files
}

export async function runLivePass(copy: Copy): Promise<void> {
  const files = await readSource(copy)
  kernel.current.disk.replaceFiles(copy.directory, files)
}

export async function runFinalPass(copy: Copy): Promise<void> {
  if (activeFleet.defects.has('no final pass')) return
  await runLivePass(copy)
  const copied = kernel.current.disk.readFiles(copy.directory)
  if (!isDeepStrictEqual(copied, await readSource(copy))) throw new TerminalError('the copy differs from the source')
}
