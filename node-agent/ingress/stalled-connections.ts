/** Finds and aborts the proxy's connections whose packets an endpoint does not acknowledge. */
import { readFileSync } from 'node:fs'
import { runOrThrow } from '../../lib/os/command.ts'
import { PROXY_UID } from './state.ts'

export interface StalledConnection {
  /** Both are `ADDRESS:PORT`. */
  readonly source: string
  readonly endpoint: string
  readonly isEstablished: boolean
  readonly retransmissions: number
}

const EXCEPT_CLIENTS = 'sport != :80 and sport != :443'
const MAX_LIST_BYTES = 32 * 1024 * 1024
/** The kernel limits the size of a filter. */
const MAX_ABORTS_PER_CALL = 200

/** The machine's TCP retransmission timeouts since boot. Much cheaper than listing its sockets. */
export function countTcpTimeouts(): number {
  const [names = '', values = ''] = readFileSync('/proc/net/netstat', 'latin1').split('\n')
  return Number(values.split(' ')[names.split(' ').indexOf('TCPTimeouts')])
}

/** The kernel of a slow application still acknowledges packets, so its connections are not listed. */
export async function listStalledConnections(signal: AbortSignal): Promise<StalledConnection[]> {
  const states = ['state', 'syn-sent', 'state', 'established']
  const output = await runOrThrow('ss', ['-4Htnoe', ...states, EXCEPT_CLIENTS], {
    signal,
    maxOutputBytes: MAX_LIST_BYTES,
  })
  return output.split('\n').flatMap((line) => {
    const [state, , , source = '', endpoint = '', timer = '', owner] = line.split(/ +/)
    if (!timer.startsWith('timer:(on,') || owner !== `uid:${PROXY_UID}`) return []
    const isEstablished = state === 'ESTAB'
    const retransmissions = Number.parseInt(timer.split(',')[2] ?? '', 10)
    return isEstablished && retransmissions === 0 ? [] : { source, endpoint, isEstablished, retransmissions }
  })
}

/** HAProxy then retries the idempotent requests. Has no effect on a kernel without CONFIG_INET_DIAG_DESTROY. */
export async function abortConnections(connections: readonly StalledConnection[], signal: AbortSignal): Promise<void> {
  const filters = connections.map(({ source, endpoint }) => `( src ${source} and dst ${endpoint} )`)
  while (filters.length > 0) {
    const filter = filters.splice(0, MAX_ABORTS_PER_CALL).join(' or ')
    await runOrThrow('ss', ['-4Htn', '--kill', filter], { signal })
  }
}
