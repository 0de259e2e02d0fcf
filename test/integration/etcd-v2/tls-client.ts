/** A client for the etcd v2 API on the server's TLS port. */
import { Agent, request } from 'node:https'
import { text } from 'node:stream/consumers'
import type { Endpoint } from '../../support/api/idle-clients.ts'
import { within } from '../../support/within.ts'

const TIMEOUT_MS = 10_000
/** Reuses connections to avoid handshakes. Idle connections do not keep the test running. */
const agent = new Agent({ keepAlive: true, maxSockets: 16 })

export interface TlsResponse {
  readonly status: number | undefined
  readonly body: string
}

export function requestWithCertificate(api: Endpoint, method: string, path: string): Promise<TlsResponse> {
  const pending = new Promise<TlsResponse>((resolve, reject) => {
    const outgoing = request({ ...api, agent, method, path })
    outgoing.on('error', reject)
    outgoing.on('response', (response) =>
      text(response).then((body) => resolve({ status: response.statusCode, body }), reject),
    )
    outgoing.end()
  })
  return within(TIMEOUT_MS, pending, `an answer to ${method} ${path}`)
}
