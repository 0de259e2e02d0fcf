/** The operator's certificates for the etcd v2 listener, which are reloaded when their files change. */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { DONE, type Result } from '../lib/controller/controller.ts'
import { runLoop } from '../lib/controller/loop.ts'
import type { ListenerTls } from './legacy/etcd-v2/listen.ts'

/** The fields follow the files while `watch` runs. */
export interface TlsFiles extends ListenerTls {
  /** Keeps the last valid content while the files are unreadable or do not match, as during their replacement. */
  watch(onChange: (tls: ListenerTls) => void, log: Logger, signal: AbortSignal): Promise<void>
}

const POLL_MS = 5_000
const RETRY_BACKOFF = { firstMs: POLL_MS, maxMs: 60_000 }

/** `read` must reject invalid content. */
export async function openTlsFiles(read: () => Promise<ListenerTls>): Promise<TlsFiles> {
  let current = await read()
  return {
    get cert() {
      return current.cert
    },
    get key() {
      return current.key
    },
    get ca() {
      return current.ca
    },
    watch(onChange, log, signal) {
      const sync = async (): Promise<Result> => {
        const next = await read()
        if (isDeepStrictEqual(next, current)) return DONE
        // Node.js accepts an empty file, and then serves no certificate or trusts the public CAs.
        if (Object.values(next).includes('')) throw new Error('a file is empty')
        onChange(next)
        current = next
        log.info('reloaded the --legacy-tls files')
        return DONE
      }
      const onError = (err: unknown): void => log.warn({ err }, 'failed to reload the --legacy-tls files, will retry')
      return runLoop({ sync, resyncMs: POLL_MS, retry: { delayMs: RETRY_BACKOFF, onError } }, signal)
    },
  }
}
