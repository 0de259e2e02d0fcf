/** Protects against DNS rebinding and cross-site requests by checking the `Host` and `Origin` headers. */
import type { IncomingMessage } from 'node:http'
import { HttpError } from './responses.ts'

/** Returns the console's origin as the browser sees it, or throws a `HttpError`. */
export type Guard = (request: IncomingMessage) => string

export interface OriginPolicy {
  /** Maps a `Host` header to the console's origin. Returns undefined for an unknown host. */
  originOf(host: string): string | undefined
  /** Advice shown when the `Host` header is rejected. */
  remedyFor(host: string): string
  /** Advice shown when the `Origin` header is rejected. */
  readonly remedyForPage: (origin: string) => string
}

export function createGuard({ originOf, remedyFor, remedyForPage }: OriginPolicy): Guard {
  return ({ headers: { host = '', origin, upgrade }, method }) => {
    const own = originOf(host)
    if (own === undefined)
      throw new HttpError(421, `The console does not serve the host ${quoteTruncated(host)}. ${remedyFor(host)}`)
    // Non-browser clients send no Origin and may read. Browsers always send it with writes and WebSocket handshakes.
    const isPlain = origin === undefined && upgrade === undefined && (method === 'GET' || method === 'HEAD')
    if (isPlain || origin === own) return own
    const from = `The request has ${origin === undefined ? 'no origin' : `the origin ${quoteTruncated(origin)}`}; only ${own} is allowed.`
    throw new HttpError(403, origin === undefined ? from : `${from} ${remedyForPage(origin)}`.trimEnd())
  }
}

const quoteTruncated = (text: string): string => JSON.stringify(text.slice(0, 100))
