/**
 * Serves the page built by `npm run build`. @fastify/static is not used because its dependencies require Node.js 22.
 */
import type { Dirent } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { extname, join } from 'node:path'
import { promisify } from 'node:util'
import { brotliCompress, constants, gzip } from 'node:zlib'
import type { FastifyInstance, FastifyRequest } from 'fastify'
import { HttpError, INLINE_STYLE_HEADERS } from './responses.ts'

const TYPES: Readonly<Record<string, string>> = {
  '.css': 'text/css; charset=utf-8',
  '.ico': 'image/x-icon',
  '.js': 'text/javascript; charset=utf-8',
  '.json': 'application/json',
  '.map': 'application/json',
  '.png': 'image/png',
  '.svg': 'image/svg+xml',
  '.txt': 'text/plain; charset=utf-8',
  '.woff2': 'font/woff2',
}
const HTML = { 'content-type': 'text/html; charset=utf-8' }
const ALREADY_COMPRESSED = /\.(?:png|woff2)$/
/** Asset names contain a content hash. */
const CACHE_IMMUTABLE = 'public, max-age=31536000, immutable'

type ContentEncoding = 'br' | 'gzip' | 'identity'

const COMPRESSORS: Readonly<Record<ContentEncoding, (bytes: Buffer) => Promise<Buffer>>> = {
  // Nearly as small as the highest quality, in a tenth of the time.
  br: (bytes) => promisify(brotliCompress)(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: 9 } }),
  gzip: promisify(gzip),
  identity: async (bytes) => bytes,
}

export const PAGE_DIR = join(import.meta.dirname, 'console')

/** `directory` contains index.html, terminal.html and assets/. */
export function addAssetRoutes(app: FastifyInstance, directory: string): void {
  /** Keyed by encoding and name. Only existing files are cached, which bounds the size. */
  const packed = new Map<string, Promise<Buffer>>()
  const assetIn = async (name: string, coding: ContentEncoding): Promise<Buffer> => {
    const key = `${coding} ${name}`
    const known = packed.get(key)
    if (known !== undefined) return known
    const files = await readdir(join(directory, 'assets'), { withFileTypes: true }).catch((): Dirent[] => [])
    if (!files.some((file) => file.isFile() && file.name === name))
      throw new HttpError(404, 'File not found. Reload the page.')
    const packing = readFile(join(directory, 'assets', name)).then(COMPRESSORS[coding])
    packed.set(key, packing)
    packing.catch(() => packed.delete(key))
    return packing
  }
  const documentIn = (name: string): Promise<Buffer> =>
    readFile(join(directory, name)).catch(() => {
      throw new HttpError(503, 'This build of flotilla does not include the console page. Run "npm run build".')
    })
  app.get<{ Params: { name: string } }>('/assets/:name', async (request, reply) => {
    const { name } = request.params
    const coding = ALREADY_COMPRESSED.test(name) ? 'identity' : negotiateEncoding(request)
    const body = await assetIn(name, coding)
    if (coding !== 'identity') reply.header('content-encoding', coding)
    reply.type(TYPES[extname(name)] ?? 'application/octet-stream')
    return reply.headers({ 'cache-control': CACHE_IMMUTABLE, vary: 'accept-encoding' }).send(body)
  })
  for (const path of ['/terminal.html', '/terminal/*'])
    app.get(path, async (_, reply) =>
      reply.headers({ ...HTML, ...INLINE_STYLE_HEADERS }).send(await documentIn('terminal.html')),
    )
  // The page routes all other paths on the client.
  app.get('/*', async (_, reply) => reply.headers(HTML).send(await documentIn('index.html')))
}

function negotiateEncoding({ headers }: FastifyRequest): ContentEncoding {
  const taken = String(headers['accept-encoding'] ?? '')
    .split(',')
    .map((one) => one.trim())
  return (['br', 'gzip'] as const).find((coding) => taken.includes(coding)) ?? 'identity'
}
