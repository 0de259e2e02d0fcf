/**
 * The Unix socket through which a server reaches its own member. It has no authentication, so it is created in a
 * directory that only the owner of etcd's data can enter.
 */
import { once } from 'node:events'
import { mkdir, rm } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import type { Logger } from 'pino'

export interface ClientSocket {
  /** etcd's working directory. */
  readonly directory: string
  /** For etcd, relative to `directory`. */
  readonly listenUrl: string
  /** For its client. */
  readonly url: string
  /** Call before each start. A killed etcd leaves its socket behind, and the next one could not bind it. */
  reset(): Promise<void>
}

/** etcd 3.4 accepts only HOST:PORT in a `unix://` URL, and uses that as the file name. */
const SOCKET_NAME = 'client:0'
/** The size of `sun_path`, without its terminator. Node.js 20 silently truncates a longer path. */
const MAX_PATH_BYTES = 107

/** Creates the socket's directory. Returns undefined if no socket can be bound there, because etcd would not start. */
export async function prepareClientSocket(
  dataDir: string,
  log: Pick<Logger, 'info'>,
): Promise<ClientSocket | undefined> {
  const directory = join(dataDir, 'etcd.socket')
  const path = join(directory, SOCKET_NAME)
  const reset = async (): Promise<void> => {
    await mkdir(directory, { recursive: true, mode: 0o700 })
    await rm(path, { force: true })
  }
  try {
    if (Buffer.byteLength(path) > MAX_PATH_BYTES) throw new Error(`the path is longer than ${MAX_PATH_BYTES} bytes`)
    // A copied data directory may have lost its permissions.
    await rm(directory, { recursive: true, force: true })
    await mkdir(directory, { mode: 0o700 })
    const probe = createServer().listen(path)
    await once(probe, 'listening')
    await once(probe.close(), 'close')
    return { directory, listenUrl: `unix://${SOCKET_NAME}`, url: `unix://${path}`, reset }
  } catch (error) {
    log.info({ path, reason: String(error) }, 'cannot create a Unix socket for etcd, using TLS instead')
    return undefined
  }
}
