/** An HTTPS webhook on loopback, whose behavior each test sets per path. */
import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import type { Pki } from '../../../api-server/pki/files.ts'
import type { Json } from '../../support/api/raw-api.ts'

export const REGISTRATION = '/apis/admissionregistration.k8s.io/v1'

/** Returns the review's `response`, or undefined if it answers, or fails to answer, through `raw`. */
export type Handler = (request: Json, raw: ServerResponse) => Json

export interface WebhookServer {
  readonly port: number
  readonly caBundle: string
  /** The `request` of each review, by path. */
  readonly received: Map<string, Json[]>
  /** Returns a `clientConfig` that leads to the handler. */
  serve(name: string, handler: Handler): { url: string; caBundle: string }
  close(): void
}

export async function startWebhookServer(pki: Pki, names = ['localhost']): Promise<WebhookServer> {
  const { certificate: cert, key } = await pki.issueClient({ commonName: 'webhook', dnsNames: names })
  const handlers = new Map<string, Handler>()
  const received = new Map<string, Json[]>()
  const server = createServer({ cert, key }, async (incoming, raw) => {
    const name = new URL(incoming.url ?? '', 'https://localhost').pathname.slice(1)
    const { request, ...type }: Json = await json(incoming)
    received.get(name)?.push(request)
    const response = handlers.get(name)?.(request, raw)
    if (response) raw.end(JSON.stringify({ ...type, response: { uid: request.uid, ...response } }))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo
  const caBundle = Buffer.from(pki.caCertificate).toString('base64')
  return {
    port,
    caBundle,
    received,
    serve: (name, handler) => {
      handlers.set(name, handler)
      received.set(name, [])
      return { url: `https://localhost:${port}/${name}`, caBundle }
    },
    close: () => server.close().closeAllConnections(),
  }
}

export function patched(...operations: object[]): Json {
  return { allowed: true, patchType: 'JSONPatch', patch: Buffer.from(JSON.stringify(operations)).toString('base64') }
}

export function denied(message: string): Json {
  return { allowed: false, status: { code: 403, message } }
}

export function ruleFor(resources: string, operations = '*', apiGroups = '*', apiVersions = '*'): Json {
  return {
    resources: resources.split(','),
    operations: [operations],
    apiGroups: [apiGroups],
    apiVersions: [apiVersions],
  }
}

export function webhookOf(name: string, clientConfig: object, rule: Json, more: object = {}): Json {
  return {
    name: `${name}.example.com`,
    clientConfig,
    rules: [rule],
    sideEffects: 'None',
    admissionReviewVersions: ['v1'],
    ...more,
  }
}
