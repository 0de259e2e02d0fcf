/** An image registry on loopback, for an engine in the same network namespace. Every image only sleeps. */
import { createHash } from 'node:crypto'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { gzipSync } from 'node:zlib'
import { sandboxImage } from '../../../node-agent/pods/sandbox-image.ts'

export interface ImageRegistry extends AsyncDisposable {
  /** `127.0.0.1:PORT`. Requests for `…/silent` hang, and `…/missing` is not found. */
  readonly host: string
  /** Moves all tags of the repository to a new image, and returns its digest. */
  push(name: string, architecture?: string): string
  /** Like `push`, with an index of one image per architecture. */
  pushIndex(name: string, architectures: readonly string[]): string
  /** Stores a manifest that names this configuration and gzipped layer, but of the blobs only those in `served`. */
  pushManifest(name: string, config: Buffer, layer: Buffer, served: readonly Buffer[]): void
}

const digestOf = (bytes: Buffer) => `sha256:${createHash('sha256').update(bytes).digest('hex')}`
const TYPE = 'application/vnd.docker'

interface Image {
  readonly manifest: Buffer
  readonly blobs: readonly Buffer[]
}

function imageNamed(name: string, architecture = process.arch === 'x64' ? 'amd64' : (process.arch as string)) {
  const { archive } = sandboxImage()
  const layer = gzipSync(archive)
  const config = Buffer.from(
    JSON.stringify({
      architecture,
      os: 'linux',
      config: { Entrypoint: ['/pause'], Labels: { name } },
      rootfs: { type: 'layers', diff_ids: [digestOf(archive)] },
    }),
  )
  return { manifest: buildManifest(config, layer), blobs: [config, layer] }
}

function buildManifest(config: Buffer, layer: Buffer): Buffer {
  const blob = (kind: string, bytes: Buffer) => ({ mediaType: kind, size: bytes.length, digest: digestOf(bytes) })
  const manifest = {
    schemaVersion: 2,
    mediaType: `${TYPE}.distribution.manifest.v2+json`,
    config: blob(`${TYPE}.container.image.v1+json`, config),
    layers: [blob(`${TYPE}.image.rootfs.diff.tar.gzip`, layer)],
  }
  return Buffer.from(JSON.stringify(manifest))
}

function buildIndex(byArchitecture: ReadonlyMap<string, Image>): Image {
  const manifests = [...byArchitecture].map(([architecture, { manifest }]) => ({
    mediaType: `${TYPE}.distribution.manifest.v2+json`,
    size: manifest.length,
    digest: digestOf(manifest),
    platform: { os: 'linux', architecture },
  }))
  const index = { schemaVersion: 2, mediaType: `${TYPE}.distribution.manifest.list.v2+json`, manifests }
  return { manifest: Buffer.from(JSON.stringify(index)), blobs: [] }
}

function respond(url: string, pushed: ReadonlyMap<string, readonly Image[]>, response: ServerResponse): void {
  const [, name = '', kind, reference] = /^\/v2\/(.+)\/(manifests|blobs)\/(.+)$/.exec(url) ?? []
  if (name === 'silent') return
  const images = [...(pushed.get(name) ?? []), imageNamed(name)]
  const manifest = (images.find((image) => digestOf(image.manifest) === reference) ?? images[0])?.manifest
  const blobs = images.flatMap((image) => image.blobs)
  const body = kind === 'manifests' ? manifest : blobs.find((blob) => digestOf(blob) === reference)
  if (kind !== undefined && (name === 'missing' || body === undefined)) return void response.writeHead(404).end('{}')
  const type = kind === 'manifests' ? JSON.parse(String(manifest)).mediaType : 'application/octet-stream'
  const content = body ?? Buffer.from('{}')
  response
    .writeHead(200, {
      'content-type': type,
      'content-length': content.length,
      'docker-content-digest': digestOf(content),
      'docker-distribution-api-version': 'registry/2.0',
    })
    .end(content)
}

/** With `login` (`username:password`), the registry requires basic authentication. */
export async function startImageRegistry(login?: string): Promise<ImageRegistry> {
  /** By repository, newest first. */
  const pushed = new Map<string, readonly Image[]>()
  const server = createServer(({ url = '', headers }, response) => {
    if (login === undefined || headers.authorization === `Basic ${btoa(login)}`) respond(url, pushed, response)
    else response.writeHead(401, { 'www-authenticate': 'Basic realm="test"' }).end('{}')
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  return {
    host: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    push: (name, architecture) => {
      const earlier = pushed.get(name) ?? []
      const image = imageNamed(`${name}-${earlier.length}`, architecture)
      pushed.set(name, [image, ...earlier])
      return digestOf(image.manifest)
    },
    pushIndex: (name, architectures) => {
      const images = new Map(architectures.map((architecture) => [architecture, imageNamed(name, architecture)]))
      const index = buildIndex(images)
      pushed.set(name, [index, ...images.values(), ...(pushed.get(name) ?? [])])
      return digestOf(index.manifest)
    },
    pushManifest: (name, config, layer, served) => {
      pushed.set(name, [{ manifest: buildManifest(config, layer), blobs: served }])
    },
    [Symbol.asyncDispose]: async () => {
      server.closeAllConnections()
      server.close()
    },
  }
}
