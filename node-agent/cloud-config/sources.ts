/** Finds the cloud-config at boot: on the kernel command line, on a config drive, or in a local file. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { withDeadline } from '../../lib/time/deadline.ts'
import { MAX_BYTES } from './format.ts'

export interface Source {
  /** The path or URL to show to the user. */
  readonly name: string
  readonly bytes: Buffer
  /** Platform metadata provided with the file. */
  readonly metadata?: Metadata | undefined
}

export interface Metadata {
  readonly hostname?: string | undefined
  readonly keys: readonly string[]
}

const CONFIG_DRIVE = '/media/configdrive'
const LOCAL_FILE = '/etc/flotilla/cloud-config.yaml'
const FETCH_TIMEOUT_MS = 10_000

/** The source is unreachable; a retry may succeed. */
export class SourceUnavailableError extends Error {}

/** Returns the first source that exists. Never queries a metadata service. */
export async function findSource(root: string, signal: AbortSignal): Promise<Source | undefined> {
  const url = urlFromKernelCommandLine((await read(join(root, 'proc/cmdline')))?.toString() ?? '')
  if (url !== undefined) return fetchSource(url, signal)
  const drive = join(root, CONFIG_DRIVE, 'openstack/latest')
  const userData = await read(join(drive, 'user_data'))
  const metadata = metadataOf((await read(join(drive, 'meta_data.json')))?.toString())
  if (userData || metadata)
    return { name: `${CONFIG_DRIVE}/openstack/latest/user_data`, bytes: userData ?? Buffer.alloc(0), metadata }
  const bytes = await read(join(root, LOCAL_FILE))
  return bytes && { name: LOCAL_FILE, bytes }
}

/** Reads the last `cloud-config-url=`, which may be spelled with underscores. */
export function urlFromKernelCommandLine(commandLine: string): string | undefined {
  const found = commandLine.split(/\s+/).flatMap((word) => /^cloud[-_]config[-_]url=(.+)$/.exec(word)?.[1] ?? [])
  return found.at(-1)
}

interface FetchOptions {
  readonly headers?: Readonly<Record<string, string>>
  readonly maxBytes?: number
  readonly timeoutMs?: number
}

/** Rejects with SourceUnavailableError if a retry may succeed. */
export async function fetchSource(url: string, signal: AbortSignal, options: FetchOptions = {}): Promise<Source> {
  const { headers = {}, maxBytes = MAX_BYTES, timeoutMs = FETCH_TIMEOUT_MS } = options
  if (!/^https?:\/\//.test(url) || !URL.canParse(url))
    throw new Error(`${url} is not a valid cloud-config URL: it must begin with http:// or https://`)
  const bytes = await withDeadline(signal, timeoutMs, async (deadline) => {
    const response = await fetch(url, { headers, signal: deadline })
    if (response.status >= 500) throw new Error(`the server returned ${response.status}`)
    if (!response.ok) throw new RangeError(`${url} returned ${response.status}: check that the file is at this URL`)
    return boundedBody(response, url, maxBytes)
  }).catch((cause: Error) => {
    if (signal.aborted || cause instanceof RangeError) throw cause
    const why = cause.cause instanceof Error ? cause.cause.message : cause.message
    throw new SourceUnavailableError(`${url} cannot be fetched: ${why}`, { cause })
  })
  return { name: url, bytes }
}

async function boundedBody({ body }: Response, url: string, maxBytes: number): Promise<Buffer> {
  const chunks: Uint8Array[] = []
  let size = 0
  for await (const chunk of body ?? []) {
    size += chunk.length
    if (size > maxBytes) throw new RangeError(`${url} sends more than ${Math.floor(maxBytes / 1024 / 1024)} MiB`)
    chunks.push(chunk)
  }
  return Buffer.concat(chunks)
}

/** Parses OpenStack's meta_data.json. */
function metadataOf(text: string | undefined): Metadata | undefined {
  if (text === undefined) return undefined
  const { hostname, public_keys: keys } = JSON.parse(text) as { hostname?: unknown; public_keys?: unknown }
  const all = typeof keys === 'object' && keys !== null ? Object.values(keys) : []
  return {
    hostname: typeof hostname === 'string' ? hostname : undefined,
    keys: all.filter((key) => typeof key === 'string').map((key) => key.trim()),
  }
}

async function read(path: string): Promise<Buffer | undefined> {
  return readFile(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return undefined
    throw error
  })
}
