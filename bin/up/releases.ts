/**
 * Serves the bundles and channel indexes in `<data-dir>/releases` to the machines of `up` at up.flotilla.internal. The releases for
 * manifests/examples/update are built on first request.
 */
import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import type { Logger } from 'pino'
import { createPlaintextServer } from '../../lib/http/serve.ts'
import { HOST_NAME } from '../lab/index.ts'
import { EXAMPLES, exampleBundle } from '../os/host/example.ts'

/** Must match the example manifests. */
export const RELEASES_PORT = 8484

interface Options {
  readonly directory: string
  /** The host's address on the lab network. */
  readonly host: string
  readonly port?: number
  readonly log: Pick<Logger, 'error'>
}

/** Resolves with a function that stops the server. */
export async function serveReleases({
  directory,
  host,
  port = RELEASES_PORT,
  log,
}: Options): Promise<() => Promise<void>> {
  const examples = new Map<string, Promise<unknown>>()
  const makeExample = (version: string): Promise<unknown> => {
    const pendingBundle = examples.get(version) ?? exampleBundle(directory, version)
    examples.set(version, pendingBundle)
    pendingBundle.catch(() => examples.delete(version)) // the next request retries
    return pendingBundle
  }
  const serve = (request: IncomingMessage, response: ServerResponse): void => {
    answer(directory, makeExample, request, response).catch((error: unknown) => {
      log.error({ err: error, url: request.url }, 'failed to serve a release')
      response.destroy()
    })
  }
  const refuse = (response: ServerResponse, why: string): void => void response.writeHead(403).end(`${why}\n`)
  const server = createPlaintextServer({}, { allowedHosts: [HOST_NAME], serve, refuse })
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject)
    server.listen(port, host, resolve)
  })
  return async () => {
    const closed = new Promise((resolve) => server.close(resolve))
    server.closeAllConnections()
    await closed
  }
}

async function answer(
  directory: string,
  makeExample: (version: string) => Promise<unknown>,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const [, name, extension] = /^\/(\w[\w.+~-]*)\.(raucb|json)$/.exec(request.url ?? '') ?? []
  const isBundle = extension === 'raucb'
  if (name !== undefined && isBundle && Object.hasOwn(EXAMPLES, name)) await makeExample(name)
  const path = join(directory, `${name}.${extension}`)
  const size = name === undefined ? undefined : await sizeOf(path)
  if (size === undefined) {
    response.writeHead(404).end(`release not found in ${directory}\n`)
    return
  }
  response.writeHead(200, {
    'content-type': isBundle ? 'application/vnd.rauc.bundle' : 'application/json',
    'content-length': size,
  })
  await pipeline(request.method === 'HEAD' ? [] : createReadStream(path), response)
}

async function sizeOf(path: string): Promise<number | undefined> {
  return stat(path).then(
    ({ size }) => size,
    () => undefined,
  )
}
