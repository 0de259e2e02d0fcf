/**
 * The part of the registry API that `docker push` uses, on a loopback port. Every local user can connect, so it returns
 * no content, and identifies what it receives only by digests that it has computed itself.
 */
import { createHash, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http'
import type { AddressInfo } from 'node:net'
import { createPlaintextServer, type PlaintextApi } from '../../../lib/http/serve.ts'
import type { Content, Spool } from './content.ts'

export interface PushEndpoint extends Disposable {
  /** With host and port. */
  readonly repository: string
  /** Layers, configurations and manifests, by digest. */
  readonly received: ReadonlyMap<string, Content>
  readonly manifestDigests: ReadonlySet<string>
  wasReached(): boolean
}

interface PushOptions {
  readonly spool: Spool
  /** Docker is told that any other blob exists. Only the containerd image store sends the media type. */
  wants(digest: string, mediaType: string): boolean
  /** Docker would repeat the failed request for a minute. */
  onError(error: unknown): void
}

interface Reply {
  readonly status: number
  readonly headers?: OutgoingHttpHeaders
  readonly body?: string
}

const LOOPBACK = '127.0.0.1'
const DIGEST_HEADER = 'docker-content-digest'
const NOT_FOUND: Reply = { status: 404 }
/** After a successful push, Docker would record that the image is from a registry, and Compose would not send it again. */
const TAG_REFUSAL: Reply = {
  status: 403,
  headers: { 'content-type': 'application/json' },
  body: JSON.stringify({ errors: [{ code: 'DENIED', message: 'flotilla has read the image, and stores no tag' }] }),
}

export async function openPushEndpoint({ spool, wants, onError }: PushOptions): Promise<PushEndpoint> {
  const name = `flotilla-${randomUUID()}`
  const prefix = `/v2/${name}/`
  const received = new Map<string, Content>()
  const manifestDigests = new Set<string>()
  let wasReached = false

  async function store(request: IncomingMessage): Promise<{ digest: string; sizeBytes: number }> {
    const hash = createHash('sha256')
    async function* readHashed(): AsyncGenerator<Buffer> {
      for await (const chunk of request) {
        hash.update(chunk)
        yield chunk
      }
    }
    const content = await spool.add(readHashed())
    const digest = `sha256:${hash.digest('hex')}`
    received.set(digest, content)
    return { digest, sizeBytes: content.sizeBytes }
  }

  async function respond(request: IncomingMessage): Promise<Reply> {
    const [path = '', query] = (request.url ?? '').split('?')
    if (path === '/v2/') return { status: 200, headers: { 'docker-distribution-api-version': 'registry/2.0' } }
    if (!path.startsWith(prefix)) return NOT_FOUND
    wasReached = true
    const [collection, reference = ''] = path.slice(prefix.length).split('/')
    // Docker sends a blob in a single request, so an upload has no state.
    const upload = { location: `${prefix}blobs/uploads/blob`, 'docker-upload-uuid': 'blob' }
    switch (`${request.method} ${collection}`) {
      case 'HEAD blobs': {
        const blob = received.get(reference)
        if (blob === undefined && wants(reference, request.headers.accept ?? '')) return NOT_FOUND
        return { status: 200, headers: { [DIGEST_HEADER]: reference, 'content-length': blob?.sizeBytes ?? 0 } }
      }
      case 'POST blobs':
        return { status: 202, headers: upload }
      case 'PATCH blobs':
        return { status: 202, headers: { ...upload, range: `0-${(await store(request)).sizeBytes - 1}` } }
      case 'PUT blobs':
        if (request.headers['content-length'] !== '0') await store(request)
        return { status: 201, headers: { [DIGEST_HEADER]: new URLSearchParams(query).get('digest') ?? '' } }
      case 'PUT manifests': {
        const { digest } = await store(request)
        manifestDigests.add(digest)
        return reference === digest ? { status: 201, headers: { [DIGEST_HEADER]: digest } } : TAG_REFUSAL
      }
      default:
        return NOT_FOUND
    }
  }

  const api: PlaintextApi = {
    allowedHosts: [],
    refuse: (response, why) => response.writeHead(403, { 'content-type': 'text/plain' }).end(why),
    serve: (request, response) => {
      respond(request)
        .then(({ status, headers, body }) => response.writeHead(status, headers).end(body))
        .catch(onError)
    },
  }
  // The `docker` command has the timeout.
  const server = createPlaintextServer({ requestTimeout: 0 }, api)
  await once(server.listen(0, LOOPBACK), 'listening')
  return {
    repository: `${LOOPBACK}:${(server.address() as AddressInfo).port}/${name}`,
    received,
    manifestDigests,
    wasReached: () => wasReached,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}
