/** Builds Ingresses, and sends requests to a proxy. */
import { request as httpRequest, type IncomingHttpHeaders } from 'node:http'
import { request as httpsRequest, type RequestOptions } from 'node:https'
import { text } from 'node:stream/consumers'
import type { TLSSocket } from 'node:tls'
import type { Ingress } from '../../../lib/domain/ingress/class.ts'

type Spec = NonNullable<Ingress['spec']>

export const backendOf = (name: string, port: number | string = 80) => ({
  service: { name, port: typeof port === 'number' ? { number: port } : { name: port } },
})

export const pathTo = (service: string, path = '/', pathType = 'Prefix') => ({
  path,
  pathType,
  backend: backendOf(service),
})

/** An empty `host` is any host. */
export function ruleOf(host: string, ...paths: NonNullable<NonNullable<Spec['rules']>[number]['http']>['paths']) {
  return { ...(host && { host }), http: { paths } }
}

export interface HttpResponse {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: string
  /** The common name of the server's certificate. */
  readonly subject: string | undefined
}

/** Connects to `address`, whatever host the URL names, and sends its path unchanged. */
export function send(
  address: string,
  url: string,
  options: RequestOptions & { body?: string } = {},
): Promise<HttpResponse> {
  const { protocol, host, origin } = new URL(url)
  const request = protocol === 'https:' ? httpsRequest : httpRequest
  const target = { host: address, path: url.slice(origin.length) || '/', servername: host, rejectUnauthorized: false }
  return new Promise((resolve, reject) => {
    const settings = {
      agent: false,
      maxHeaderSize: 1_000_000,
      timeout: 30_000,
      ...target,
      ...options,
      headers: { host, ...options.headers },
    }
    const sent = request(settings, (response) => {
      const subject = (response.socket as TLSSocket).getPeerCertificate?.().subject?.CN?.toString()
      const { statusCode: status = 0, headers } = response
      text(response).then((body) => resolve({ status, headers, body, subject }), reject)
    })
    sent.on('timeout', () => sent.destroy(new Error(`${url}: no answer`))).on('error', reject)
    sent.end(options.body)
  })
}
