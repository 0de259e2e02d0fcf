/** Listens on a Unix socket in the file system. */
import { once } from 'node:events'
import { lstat, rm } from 'node:fs/promises'
import { createConnection, type Server } from 'node:net'

const PROBE_MS = 1_000

/** Replaces a socket that a killed process left behind. Rejects with the system error if the path is in use. */
export async function listenOnSocket(server: Server, path: string, mode: number): Promise<void> {
  const found = await lstat(path).catch(() => undefined) // missing or inaccessible; binding reports any error
  if (found?.isSocket() && (await probe(path)) === 'ECONNREFUSED') await rm(path, { force: true })
  // The umask gives the socket its final permissions from the moment it is created.
  const before = process.umask(0o777 & ~mode)
  try {
    server.listen(path)
  } finally {
    process.umask(before)
  }
  await once(server, 'listening')
}

/** Returns the connection error, or undefined if the connection succeeds or times out. */
function probe(path: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = createConnection(path)
    const end = (code: string | undefined) => {
      socket.destroy()
      resolve(code)
    }
    socket.setTimeout(PROBE_MS, () => end(undefined))
    socket.once('connect', () => end(undefined))
    socket.once('error', ({ code }: NodeJS.ErrnoException) => end(code))
  })
}
