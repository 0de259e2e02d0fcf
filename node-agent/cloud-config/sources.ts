/** Finds the cloud-config at boot: on the kernel command line, on a drive, in a local file or in a metadata service. */

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { retry } from '../../lib/async/retry.ts'
import { type HttpResponse, httpRequest, WEB_HEADERS } from '../../lib/http/request.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { MAX_BYTES } from './format.ts'
import { type PlatformData, type Request, readMetadataService, readNoCloud, readOpenStack } from './platforms.ts'

export type Source = PlatformData

const CONFIG_DRIVE = '/media/configdrive'
const NOCLOUD_DRIVE = '/media/cidata'
const LOCAL_FILE = '/etc/flotilla/cloud-config.yaml'
const FETCH_TIMEOUT_MS = 10_000

/** The source is unreachable; a retry may succeed. */
export class SourceUnavailableError extends Error {}

/** Returns the first source that exists. Queries a metadata service only if the kernel command line names one. */
export async function findSource(root: string, signal: AbortSignal): Promise<Source | undefined> {
  const commandLine = await readCommandLine(root)
  const url = urlFromKernelCommandLine(commandLine)
  if (url !== undefined) return fetchSource(url, signal)
  const drive = await findDrive(root)
  if (drive !== undefined) return drive
  const bytes = await read(join(root, LOCAL_FILE))
  if (bytes !== undefined) return { name: LOCAL_FILE, bytes }
  return readMetadataService(commandLine, (location, request) => download(location, signal, request))
}

/** Needs no network. */
export async function findDrive(root: string): Promise<Source | undefined> {
  const readInRoot = (path: string) => read(join(root, path))
  return (await readOpenStack(CONFIG_DRIVE, readInRoot)) ?? readNoCloud(NOCLOUD_DRIVE, readInRoot)
}

/** Does not request the user data, so that it works when that request fails. */
export async function findServiceMetadata(root: string, signal: AbortSignal): Promise<Source | undefined> {
  return readMetadataService(await readCommandLine(root), async (location, request) =>
    /\/user[-_]?data$/.test(location) ? undefined : download(location, signal, request),
  )
}

const readCommandLine = async (root: string): Promise<string> =>
  (await read(join(root, 'proc/cmdline')))?.toString() ?? ''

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
  const {
    method = 'GET',
    headers = {},
    notFoundStatuses = [],
    maxBytes = MAX_BYTES,
    timeoutMs = FETCH_TIMEOUT_MS,
  } = options
  if (!/^https?:\/\//.test(url) || !URL.canParse(url))
    throw new Error(`${url} is not a valid cloud-config URL: it must begin with http:// or https://`)
  const readBody = async (response: HttpResponse): Promise<Buffer | undefined> => {
    if (response.status === 404 || notFoundStatuses.includes(response.status)) return undefined
    if (response.status === 429) throw new ThrottledError(response.headers['retry-after'])
    if (response.status >= 500 || response.status === 408) throw new Error(`the server returned ${response.status}`)
    if (!response.ok) throw new RangeError(`${url} returned ${response.status}: check that the file is at this URL`)
    const tooLarge = () => new RangeError(`${url} sends more than ${Math.floor(maxBytes / 1024 / 1024)} MiB`)
    return await response.read(maxBytes, tooLarge)
  }
  const request = {
    method,
    headers: { ...WEB_HEADERS, ...headers },
    timeoutMs,
    followRedirects: true,
    decompress: true,
  }
  // The timeout also limits all attempts together.
  return withDeadline(signal, timeoutMs, (deadline) =>
    retryThrottled(() => httpRequest(url, { ...request, signal: deadline }, readBody), deadline),
  ).catch((cause: Error) => {
    if (signal.aborted || cause instanceof RangeError) throw cause
    throw new SourceUnavailableError(`${url} cannot be fetched: ${cause.message}`, { cause })
  })
}

const THROTTLED_ATTEMPTS = 4
const MAX_RETRY_AFTER_MS = 5_000

class ThrottledError extends Error {
  /** Undefined unless the Retry-After header is a number of seconds. */
  readonly retryAfterMs: number | undefined

  constructor(retryAfter: string | undefined) {
    super('the server returned 429')
    const seconds = Number(retryAfter)
    this.retryAfterMs = seconds >= 0 ? seconds * 1_000 : undefined
  }
}

/** Repeats a throttled request, because starting over would repeat the burst of requests that caused it. */
function retryThrottled<T>(request: () => Promise<T>, signal: AbortSignal): Promise<T> {
  return retry(request, {
    attempts: THROTTLED_ATTEMPTS,
    isRetryable: (error) => error instanceof ThrottledError && (error.retryAfterMs ?? 0) <= MAX_RETRY_AFTER_MS,
    delayMs: (attempt, error) => (error as ThrottledError).retryAfterMs ?? attempt * 500,
    signal,
  })
}

async function read(path: string): Promise<Buffer | undefined> {
  return readFile(path).catch(ignoreErrno('ENOENT', 'ENOTDIR'))
}
