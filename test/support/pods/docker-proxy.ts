/** A proxy in front of a test's own dockerd that delays or drops chosen requests, as an overloaded Docker does. */
import { once } from 'node:events'
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import { join } from 'node:path'
import { tempDir } from '../temp-dir.ts'

/**
 * Awaited before the request is forwarded. With `drop`, it takes effect and the client's connection is cut. With `fail`,
 * it has no effect and gets a server error.
 */
export type Interceptor = (method: string, path: string) => Promise<'drop' | 'fail' | undefined>

export interface DockerProxy extends Disposable {
  readonly socket: string
  intercept: Interceptor | undefined
}

export async function startDockerProxy(socketPath: string): Promise<DockerProxy> {
  const forward = async (incoming: IncomingMessage, response: ServerResponse) => {
    const { method = '', url: path = '', headers } = incoming
    const verdict = await proxy.intercept?.(method, path)
    if (verdict === 'fail') return void response.writeHead(500).end('{"message":"injected failure"}')
    const outgoing = request({ socketPath, method, path, headers, agent: false }, (reply) => {
      if (verdict === 'drop') return void response.destroy()
      response.writeHead(reply.statusCode ?? 502, reply.headers).flushHeaders()
      reply.on('error', () => response.destroy()).pipe(response)
    })
    outgoing.on('error', () => response.destroy())
    response.on('close', () => outgoing.destroy())
    incoming.pipe(outgoing)
  }
  const server = createServer((incoming, response) => void forward(incoming, response))
  const proxy: DockerProxy = {
    socket: join(tempDir(), 'proxy.sock'),
    intercept: undefined,
    [Symbol.dispose]: () => {
      server.close()
      server.closeAllConnections()
    },
  }
  await once(server.listen(proxy.socket), 'listening')
  return proxy
}
