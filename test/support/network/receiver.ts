/** A webhook, by default on loopback, that records its requests. */
import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders, type RequestListener, type ServerResponse } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import * as assert from 'uvu/assert'
import type { Message } from '../../../api-server/notifications/message.ts'
import type { KeyPair } from '../../../lib/pki/certificates.ts'
import { runCommand } from '../clients/cli.ts'

/** The secret part of every receiver's URL. */
export const TOKEN = 'T0K3N-of-the-webhook'
export type Receiver = Awaited<ReturnType<typeof startReceiver>>

export async function startReceiver(host = '127.0.0.1', tls?: KeyPair) {
  const requests: { method: string; headers: IncomingHttpHeaders; body: string; isAccepted: boolean }[] = []
  const listener: RequestListener = (request, response) => {
    const record = (body: string) => {
      receiver.respond(response, body)
      const isAccepted = response.writableEnded && response.statusCode < 300
      requests.push({ method: request.method ?? '', headers: request.headers, body, isAccepted })
    }
    text(request).then(record, () => undefined)
  }
  const server = tls ? createTlsServer({ cert: tls.certificate, key: tls.key }, listener) : createServer(listener)
  await once(server.listen(0, host), 'listening')
  const url = `${tls ? 'https' : 'http'}://${host}:${(server.address() as AddressInfo).port}/${TOKEN}`
  const close = async () => {
    server.close().closeAllConnections()
    await once(server, 'close')
  }
  const messages = () =>
    requests.flatMap(({ body, isAccepted }) =>
      body && isAccepted ? [JSON.parse(body) as Message & { text: string }] : [],
    )
  const receiver = {
    url,
    requests,
    respond: (response: ServerResponse, _body: string): unknown => response.end(),
    /** The accepted messages of the json format. */
    messages,
    /** The types of the messages whose subject is the object. */
    about: (object: string) => messages().flatMap((message) => (message.object === object ? [message.type] : [])),
    addTo: async ({ kubeconfig }: { readonly kubeconfig: string }, name: string, ...flags: string[]) => {
      const env = { FLOTILLA_NOTIFY_URL: `${url}\r\n` }
      const { code, stderr } = await runCommand(['notify', 'add', name, ...flags], { kubeconfig, env })
      assert.is(code, 0, stderr)
    },
    close,
    [Symbol.asyncDispose]: close,
  }
  return receiver
}
