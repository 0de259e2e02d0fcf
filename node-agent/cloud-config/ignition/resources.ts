/** The contents of files: inline, in data URLs, or downloaded. */
import { createHash } from 'node:crypto'
import { gunzipSync } from 'node:zlib'
import { fetchSource } from '../sources.ts'
import type { Ignition, Resource } from './schema.ts'

/** By `keyOf`. */
export type Downloads = ReadonlyMap<string, Buffer>

/** Downloads stay in memory until the whole file has been checked. */
const MAX_BYTES = 512 * 1024 * 1024
const DOWNLOAD_TIMEOUT_MS = 600_000

const isRemote = ({ source = '' }: Resource): boolean => /^https?:/.test(source)
const keyOf = ({ source, http_headers }: Resource): string => JSON.stringify([source, http_headers])

export const hasContents = (resource: Resource | undefined): resource is Resource =>
  resource?.source !== undefined || resource?.inline !== undefined

export function remoteResources({ storage }: Ignition): Resource[] {
  return (storage?.files ?? []).flatMap(({ contents = {}, append = [] }) => [contents, ...append]).filter(isRemote)
}

/** Rejects with SourceUnavailableError if a retry may succeed. */
export async function download(
  resources: readonly Resource[],
  { note, signal }: { readonly note: (text: string) => void; readonly signal: AbortSignal },
): Promise<Downloads> {
  const downloads = new Map<string, Buffer>()
  let maxBytes = MAX_BYTES
  for (const resource of resources) {
    if (downloads.has(keyOf(resource))) continue
    const { source = '', http_headers: given = [] } = resource
    const { origin, pathname } = new URL(source)
    note(`downloading ${origin}${pathname}`)
    // A YAML block scalar ends with a newline, which is not valid in a header.
    const entries = given.flatMap(({ name, value }) => (name && value ? [[name, value.trim()]] : []))
    const headers = Object.fromEntries(entries)
    const { bytes } = await fetchSource(source, signal, { headers, maxBytes, timeoutMs: DOWNLOAD_TIMEOUT_MS })
    maxBytes -= bytes.length
    downloads.set(keyOf(resource), bytes)
  }
  return downloads
}

/** Undefined if it has not been downloaded. Throws if it cannot be decoded or does not match its hash. */
export function readResource(resource: Resource, downloads: Downloads | undefined): Buffer | undefined {
  const { source, inline, compression, verification: { hash } = {} } = resource
  if (source !== undefined && inline !== undefined) throw new Error('source and inline exclude each other: remove one')
  const local = () => (inline ? (inline.bytes ?? Buffer.from(inline.text)) : decodeDataUrl(source || 'data:,'))
  const raw = isRemote(resource) ? downloads?.get(keyOf(resource)) : local()
  if (raw === undefined) return undefined
  const bytes = compression === 'gzip' ? decompress(raw) : raw
  if (hash === undefined) return bytes
  const algorithm = hash.slice(0, hash.indexOf('-')).toLowerCase()
  const actual = `${algorithm}-${createHash(algorithm).update(bytes).digest('hex')}`
  if (actual !== hash.toLowerCase()) throw new Error(`the contents do not match verification.hash: they have ${actual}`)
  return bytes
}

/** RFC 2397. */
function decodeDataUrl(url: string): Buffer {
  const comma = url.indexOf(',')
  const data = Buffer.from(url.slice(comma + 1)).toString('latin1')
  if (comma < 0 || /%(?![\da-f]{2})/i.test(data))
    throw new Error('this is not a valid data URL: write data:,TEXT with % as %25, or data:;base64,BASE64')
  const text = data.replaceAll(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)))
  if (!url.slice(0, comma).endsWith(';base64')) return Buffer.from(text, 'latin1')
  const base64 = text.replaceAll(/\s/g, '')
  const bytes = Buffer.from(base64, 'base64')
  if (bytes.toString('base64') !== base64) throw new Error('this base64 is invalid or truncated: encode it again')
  return bytes
}

function decompress(bytes: Buffer): Buffer {
  try {
    return gunzipSync(bytes, { maxOutputLength: MAX_BYTES })
  } catch (cause) {
    throw new Error('the contents are not valid gzip data of at most 512 MiB: fix them, or remove compression', {
      cause,
    })
  }
}
