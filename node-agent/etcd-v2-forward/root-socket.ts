/** The etcd v2 API on a Unix socket that only root can open. Unlike loopback, it is out of reach of hostNetwork pods. */
import { existsSync } from 'node:fs'
import type { Logger } from 'pino'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { listenOnSocket } from '../../lib/os/unix-socket.ts'
import { isExpectedListenError } from '../listen-errors.ts'
import { createWarnOnce } from '../warn-once.ts'
import { createRelayServer, ETCD_V2, type Upstream } from './forward.ts'

interface RootSocketOptions extends Upstream {
  readonly path: string
  readonly log: Logger
}

const RESYNC_MS = 10_000

export function rootSocket({ path, log, ...upstream }: RootSocketOptions): Runnable {
  const start = async (signal: AbortSignal): Promise<void> => {
    const { server, close } = createRelayServer({ ...ETCD_V2, isRootOnly: true }, { ...upstream, allowedHosts: 'any' })
    const sync = async (): Promise<Result> => {
      if (server.listening && !existsSync(path)) await close()
      if (!server.listening) await listenOnSocket(server, path, 0o600)
      return DONE
    }
    const warnOnce = createWarnOnce(log)
    const onError = (error: unknown): void => warnOnce(`cannot serve etcd v2 on ${path}; retrying`, error)
    const retry = { delayMs: RESYNC_MS, onError }
    await createLoop().run({ sync, resyncMs: RESYNC_MS, retry, isHandled: isExpectedListenError }, signal)
    await close()
  }
  return { name: 'etcd v2 socket', start }
}
