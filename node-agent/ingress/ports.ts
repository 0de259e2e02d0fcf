/** Keeps the proxy off a port that another program has held, so that the program can restart. */
import { once } from 'node:events'
import { createServer } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { TAKE_PORTS_ANNOTATION } from '../../crds/keys/ingress.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { createCheckpoint } from '../last-known.ts'
import type { Listeners } from './render.ts'
import { ProxyUnavailable } from './state.ts'

interface Reservation {
  readonly port: number
  /** The value of the machine's annotation when the port was seen in use. */
  readonly handover: string | undefined
}

/** Both methods reject with `PortInUse`. */
export interface PortGuard {
  requireUnreserved(): Promise<void>
  /** Reserves a port that is in use. The proxy must be stopped. */
  requireFree(listeners: Listeners): Promise<void>
}

/** The workers of a proxy that was just stopped may still be exiting. */
const CONFIRM_AFTER_MS = 500

export function createPortGuard(dataDir: string, { metadata }: Readonly<Machine>): PortGuard {
  const checkpoint = createCheckpoint<Reservation>(dataDir, 'ingress-port', systemClock.monotonicMs)
  const handover = metadata.annotations?.[TAKE_PORTS_ANNOTATION]
  return {
    requireUnreserved: async () => {
      const reservation = await checkpoint.read()
      if (reservation && reservation.handover === handover) throw portInUse(reservation.port, metadata.name)
    },
    requireFree: async (listeners) => {
      let port = await findPortInUse(listeners)
      if (port !== undefined) {
        await delay(CONFIRM_AFTER_MS)
        port = await findPortInUse(listeners)
      }
      if (port === undefined) return await checkpoint.remove()
      await checkpoint.save({ port, handover }, true)
      throw portInUse(port, metadata.name)
    },
  }
}

function portInUse(port: number, machineName: string): ProxyUnavailable {
  const sentences = [
    `port ${port} is in use by another program ("ss -ltnp sport = :${port}"), or was and stays reserved for it`,
    `to keep the Ingress off this machine, run "flotilla ingress exclude ${machineName}"`,
    `to hand the port over, stop the program and then run "flotilla ingress include ${machineName}"`,
  ]
  return new ProxyUnavailable('PortInUse', sentences.join('; '))
}

async function findPortInUse({ tlsAddresses, hasIpv6 }: Listeners): Promise<number | undefined> {
  const sockets = [
    { port: 80 },
    ...tlsAddresses.map((host) => ({ port: 443, host })),
    ...(hasIpv6 ? [{ port: 443, host: '::', ipv6Only: true }] : []),
  ]
  for (const socket of sockets) {
    const server = createServer((connection) => connection.destroy()).listen(socket)
    try {
      await once(server, 'listening')
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') return socket.port
      throw error
    }
    await once(server.close(), 'close')
  }
  return undefined
}
