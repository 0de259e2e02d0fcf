/** The sending rsync, which writes the files of a directory as JSON. */
import type { Duplex } from 'node:stream'
import type { Files } from '../runtime/disk.ts'
import { kernel } from '../runtime/kernel.ts'

export async function startDaemon(root: string): Promise<Files> {
  return kernel.current.disk.readFiles(root)
}

export function relayDaemon(files: Files, socket: Duplex): void {
  socket.end(JSON.stringify(files))
}
