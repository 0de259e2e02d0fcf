/** An image registry on loopback, for an engine in the same network namespace. Every image only sleeps. */
import { createHash } from 'node:crypto'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { gzipSync } from 'node:zlib'
import { sandboxImage } from '../../../node-agent/pods/sandbox-image.ts'

export interface ImageRegistry extends AsyncDisposable {
  /** `127.0.0.1:PORT`. Requests for `…/silent` hang, and `…/missing` is not found. */
  readonly host: string
}

const digestOf = (bytes: Buffer) => `sha256:${createHash('sha256').update(bytes).digest('hex')}`
const TYPE = 'application/vnd.docker'

function imageNamed(name: string) {
  const { archive } = sandboxImage()
  const layer = gzipSync(archive)
  const config = Buffer.from(
    JSON.stringify({
      architecture: { x64: 'amd64' }[process.arch as string] ?? process.arch,
      os: 'linux',
      config: { Entrypoint: ['/pause'], Labels: { name } },
      rootfs: { type: 'layers', diff_ids: [digestOf(archive)] },
    }),
  )
  const blob = (kind: string, bytes: Buffer) => ({ mediaType: kind, size: bytes.length, digest: digestOf(bytes) })
  const manifest = {
    schemaVersion: 2,
    mediaType: `${TYPE}.distribution.manifest.v2+json`,
    config: blob(`${TYPE}.container.image.v1+json`, config),
    layers: [blob(`${TYPE}.image.rootfs.diff.tar.gzip`, layer)],
  }
  return { manifest: Buffer.from(JSON.stringify(manifest)), blobs: [config, layer] }
}

function respond(url: string, response: ServerResponse): void {
  const [, name = '', kind, reference] = /^\/v2\/(.+)\/(manifests|blobs)\/(.+)$/.exec(url) ?? []
  if (name === 'silent') return
  const { manifest, blobs } = imageNamed(name)
  const body = kind === 'manifests' ? manifest : blobs.find((blob) => digestOf(blob) === reference)
  if (kind !== undefined && (name === 'missing' || body === undefined)) return void response.writeHead(404).end('{}')
  const type = kind === 'manifests' ? `${TYPE}.distribution.manifest.v2+json` : 'application/octet-stream'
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
  const server = createServer(({ url = '', headers }, response) => {
    if (login === undefined || headers.authorization === `Basic ${btoa(login)}`) respond(url, response)
    else response.writeHead(401, { 'www-authenticate': 'Basic realm="test"' }).end('{}')
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  return {
    host: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.asyncDispose]: async () => {
      server.closeAllConnections()
      server.close()
    },
  }
}
