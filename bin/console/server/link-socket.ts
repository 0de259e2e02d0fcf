/**
 * How `flotilla console` gets a link to the console that `flotilla up` serves already: it connects to a socket in the data
 * directory, which only its owner may, and is sent one.
 */
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { connect, createServer } from 'node:net'
import { basename, dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { withDeadline } from '../../../lib/deadline.ts'
import { scaledTimeout } from '../../../lib/timeouts.ts'

const NAME = 'console.sock'
/** The kernel's bound for the path of a socket; Node would cut off what is longer. */
const MAX_PATH_BYTES = 107
const DEADLINE_MS = 2_000

/** Returns how to end it. Only one process holds a data directory, so a socket that is there was left by a crash. */
export async function offerLinks(dataDir: string, createLink: () => string): Promise<() => Promise<void>> {
  const path = join(dataDir, NAME)
  if (Buffer.byteLength(path) > MAX_PATH_BYTES) return async () => {}
  await rm(path, { force: true })
  const server = createServer((socket) => {
    socket.on('error', () => socket.destroy())
    socket.end(createLink())
  })
  // The file is made within listen(): nobody else can connect for a moment either.
  const before = process.umask(0o177)
  try {
    server.listen(path)
  } finally {
    process.umask(before)
  }
  await once(server, 'listening')
  return async () => void server.close()
}

/** Undefined where no console is served beside this kubeconfig. */
export async function askForLink(kubeconfigPath: string): Promise<string | undefined> {
  const path = join(dirname(kubeconfigPath), NAME)
  if (basename(kubeconfigPath) !== 'kubeconfig' || Buffer.byteLength(path) > MAX_PATH_BYTES) return undefined
  const socket = connect(path)
  const link = await withDeadline(undefined, scaledTimeout(DEADLINE_MS), () => text(socket)).catch(() => undefined)
  socket.destroy()
  return link || undefined
}
