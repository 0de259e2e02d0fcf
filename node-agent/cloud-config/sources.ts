/** Finds the cloud-config at boot: on the kernel command line, on a drive, in a local file or in a metadata service. */

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readResponseBody } from '../../lib/http/response-body.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { MAX_BYTES } from './format.ts'
import { type Metadata, type Request, readMetadataService, readNoCloud, readOpenStack } from './platforms.ts'

export type { Metadata }

export interface Source {
  /** The path or URL to show to the user. */
  readonly name: string
  readonly bytes: Buffer
  /** Platform metadata provided with the file. */
  readonly metadata?: Metadata | undefined
}

const CONFIG_DRIVE = '/media/configdrive'
const NOCLOUD_DRIVE = '/media/cidata'
const LOCAL_FILE = '/etc/flotilla/cloud-config.yaml'
const FETCH_TIMEOUT_MS = 10_000

/** The source is unreachable; a retry may succeed. */
export class SourceUnavailableError extends Error {}

/** Returns the first source that exists. Queries a metadata service only if the kernel command line names one. */
export async function findSource(root: string, signal: AbortSignal): Promise<Source | undefined> {
  const readInRoot = (path: string) => read(join(root, path))
  const commandLine = (await readInRoot('/proc/cmdline'))?.toString() ?? ''
  const url = urlFromKernelCommandLine(commandLine)
  if (url !== undefined) return fetchSource(url, signal)
  const drive = (await readOpenStack(CONFIG_DRIVE, readInRoot)) ?? (await readNoCloud(NOCLOUD_DRIVE, readInRoot))
  if (drive !== undefined) return drive
  const bytes = await readInRoot(LOCAL_FILE)
  if (bytes !== undefined) return { name: LOCAL_FILE, bytes }
  return readMetadataService(commandLine, (location, request) => download(location, signal, request))
}

/** Reads the last `cloud-config-url=`, which may be spelled with underscores. */
export function urlFromKernelCommandLine(commandLine: string): string | undefined {
  const found = commandLine.split(/\s+/).flatMap((word) => /^cloud[-_]config[-_]url=(.+)$/.exec(word)?.[1] ?? [])
  return found.at(-1)
}

interface FetchOptions extends Request {
  readonly maxBytes?: number
  readonly timeoutMs?: number
}

/** Rejects with SourceUnavailableError if a retry may succeed. */
export async function fetchSource(url: string, signal: AbortSignal, options: FetchOptions = {}): Promise<Source> {
  const bytes = await download(url, signal, options)
  if (bytes === undefined) throw new RangeError(`${url} returned 404: check that the file is at this URL`)
  return { name: url, bytes }
}

async function download(url: string, signal: AbortSignal, options: FetchOptions = {}): Promise<Buffer | undefined> {
  const { method = 'GET', headers = {}, absentOn = [], maxBytes = MAX_BYTES, timeoutMs = FETCH_TIMEOUT_MS } = options
  if (!/^https?:\/\//.test(url) || !URL.canParse(url))
    throw new Error(`${url} is not a valid cloud-config URL: it must begin with http:// or https://`)
  return withDeadline(signal, timeoutMs, async (deadline) => {
    const response = await fetch(url, { method, headers, signal: deadline })
    if (response.status === 404 || absentOn.includes(response.status)) return undefined
    if (response.status >= 500) throw new Error(`the server returned ${response.status}`)
    if (!response.ok) throw new RangeError(`${url} returned ${response.status}: check that the file is at this URL`)
    const tooLarge = () => new RangeError(`${url} sends more than ${Math.floor(maxBytes / 1024 / 1024)} MiB`)
    return readResponseBody(response.body ?? [], maxBytes, tooLarge)
  }).catch((cause: Error) => {
    if (signal.aborted || cause instanceof RangeError) throw cause
    const why = cause.cause instanceof Error ? cause.cause.message : cause.message
    throw new SourceUnavailableError(`${url} cannot be fetched: ${why}`, { cause })
  })
}

async function read(path: string): Promise<Buffer | undefined> {
  return readFile(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return undefined
    throw error
  })
}
