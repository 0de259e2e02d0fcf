/** Finds the proxy's connections whose packets an endpoint does not acknowledge. */
import { readFileSync } from 'node:fs'
import { listStalledSockets, type TcpSocket } from '../network/sockets.ts'
import { PROXY_UID } from './state.ts'

const EXCEPT_CLIENTS = 'sport != :80 and sport != :443'

/** The machine's TCP retransmission timeouts since boot. Much cheaper than listing its sockets. */
export function countTcpTimeouts(): number {
  const [names = '', values = ''] = readFileSync('/proc/net/netstat', 'latin1').split('\n')
  return Number(values.split(' ')[names.split(' ').indexOf('TCPTimeouts')])
}

export function listStalledConnections(): Promise<TcpSocket[]> {
  return listStalledSockets(PROXY_UID, EXCEPT_CLIENTS)
}
