/** Tests whether an address responds to a TCP connection attempt. */
import { connect } from 'node:net'

/** `unknown` means that this host lacked the resources to try, or that the probe was canceled. */
export type TcpProbeResult = 'accepted' | 'refused' | 'unreachable' | 'unknown'

const LOCAL_ERRORS = new Set(['EMFILE', 'ENFILE', 'ENOMEM', 'ENOBUFS', 'EADDRNOTAVAIL', 'EAGAIN'])

export function probeTcp(host: string, port: number, timeoutMs: number, signal?: AbortSignal): Promise<TcpProbeResult> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve('unknown')
    const socket = connect({ host, port, timeout: timeoutMs })
    const finish = (result: TcpProbeResult): void => {
      signal?.removeEventListener('abort', cancel)
      socket.destroy()
      resolve(result)
    }
    const cancel = (): void => finish('unknown')
    signal?.addEventListener('abort', cancel)
    socket.once('connect', () => finish('accepted'))
    socket.once('error', (error) => finish(classifyError(error)))
    // If this process was stalled, the timer fires before a response that has already arrived is read.
    socket.once('timeout', () => setImmediate(finish, 'unreachable'))
  })
}

function classifyError({ code = '' }: NodeJS.ErrnoException): TcpProbeResult {
  if (code === 'ECONNREFUSED') return 'refused'
  if (code === 'ECONNRESET') return 'accepted'
  return LOCAL_ERRORS.has(code) ? 'unknown' : 'unreachable'
}
