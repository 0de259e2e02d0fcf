/**
 * The Unix socket that fleetctl uses by default. It forwards the fleet API to the servers with the machine's
 * certificate, which they accept only if an administrator has enabled that. Only root and the user `core` can connect.
 */
import { chown, lstat, readFile } from 'node:fs/promises'
import type { ServerResponse } from 'node:http'
import { basename } from 'node:path'
import type { Logger } from 'pino'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { listenOnSocket } from '../../lib/os/unix-socket.ts'
import { isExpectedListenError } from '../listen-errors.ts'
import { createWarnOnce } from '../warn-once.ts'
import { createRelayServer, isBelow, type RelayedApi, type Upstream } from './forward.ts'
import { send } from './relay.ts'
import { readServerSettings, watchFile } from './server-settings.ts'

interface FleetSocketOptions extends Upstream {
  readonly path: string
  readonly serverSettings?: string
  readonly log: Logger
}

const USER = 'core'
const PASSWD = '/etc/passwd'
const RESYNC_MS = 10_000
const RETRY_MS = 2_000

const sendError = (response: ServerResponse, code: number, message: string): void =>
  send(response, code, 'application/json', JSON.stringify({ error: { code, message } }))

const FLEET_V1: RelayedApi = {
  name: 'fleet-v1',
  isForwarded: (target) => ['/fleet/v1', '/v1-alpha'].some((base) => isBelow(base, target)),
  refuse: (response, cause) => sendError(response, 403, cause),
  sendNotFound: (response) => sendError(response, 404, ''),
  sendUnavailable: (response, _, cause) => sendError(response, 503, `cannot reach an API server: ${cause}`),
}

export function fleetSocket(options: FleetSocketOptions): Runnable {
  const { path, serverSettings, log } = options
  const start = async (signal: AbortSignal): Promise<void> => {
    const loop = createLoop()
    const { server, close } = createRelayServer(FLEET_V1, { ...options, allowedHosts: 'any' })
    watchFile(serverSettings, loop.wake, signal)
    // A cloud-config may create the user after the agent has started.
    watchFile(PASSWD, loop.wake, signal)
    const sync = async (): Promise<Result> => {
      const { FLOTILLA_FLEET_LISTEN: serverListen = '' } = await readServerSettings(serverSettings)
      const isWanted = !serverListen.includes(`/${basename(path)}`)
      if (server.listening && !(isWanted && (await lstat(path).catch(() => undefined)))) await close()
      if (!isWanted) return DONE
      if (!server.listening) await listenOnSocket(server, path, 0o600)
      const uid = (await uidOf(USER)) ?? process.getuid?.() ?? 0
      if ((await lstat(path)).uid !== uid) await chown(path, uid, -1)
      return DONE
    }
    const warnOnce = createWarnOnce(log)
    const onError = (error: unknown): void => warnOnce(`cannot serve fleetctl on ${path}; retrying`, error)
    const retry = { delayMs: RETRY_MS, onError }
    await loop.run({ sync, resyncMs: RESYNC_MS, retry, isHandled: isExpectedListenError }, signal)
    await close()
  }
  return { name: 'fleet socket', start }
}

async function uidOf(name: string): Promise<number | undefined> {
  const entry = (await readFile(PASSWD, 'utf8')).split('\n').find((line) => line.startsWith(`${name}:`))
  return entry === undefined ? undefined : Number(entry.split(':')[2])
}
