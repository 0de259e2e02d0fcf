/**
 * Downloads a release. Resumes interrupted transfers, enforces the limits and verifies the digest. At most one file is
 * kept, and only while it is needed.
 */
import { createHash, type Hash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { type FileHandle, mkdir, open, readdir, rename, rm, stat, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
// biome-ignore lint/style/noRestrictedImports: streams to disk, with a stall timeout instead of a deadline
import { type Dispatcher, request } from 'undici'
import { retry } from '../../lib/async/retry.ts'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { type Clock, sleep, systemClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import type { Release } from './journal.ts'

export interface Downloads {
  /** Returns the path of the complete file, reusing an earlier download. Rejects with DownloadError. */
  fetch(release: Release, options: DownloadOptions): Promise<string>
  /** Deletes all downloads. */
  clear(): Promise<void>
}

export interface DownloadOptions {
  readonly bytesPerSecond: number | undefined
  /** CPU and I/O weight. Applies only to a download in its own process. */
  readonly weight?: number
  readonly onPercent: (percent: number) => void
  readonly signal: AbortSignal
}

type Reason =
  | 'BadAddress'
  | 'BadRedirect'
  | 'Unreachable'
  | 'NotFound'
  | 'NotGiven'
  | 'Stalled'
  | 'Incomplete'
  | 'TooBig'
  | 'WrongDigest'
  | 'NoSpace'

export class DownloadError extends Error {
  readonly reason: Reason

  constructor(reason: Reason, message: string, options?: ErrorOptions) {
    super(message, options)
    this.reason = reason
  }
}

interface Limits {
  /** Maximum time without data. */
  readonly stallMs?: number
  readonly maxBytes?: number
}

const RESPONSE_TIMEOUT_MS = 30_000
const STALL_MS = 30_000
const MAX_BYTES = 16 * 2 ** 30
const MAX_REDIRECTS = 5
/** Per call; each resumption requires progress since the previous one. */
const MAX_RESUMPTIONS = 10
/** Disk space to leave free: this much, or 5% of a small disk. */
const RESERVED_BYTES = 256 * 2 ** 20

export function openDownloads(directory: string, { stallMs = STALL_MS, maxBytes = MAX_BYTES }: Limits = {}): Downloads {
  return {
    fetch: async (release, options) => {
      const url = parseReleaseUrl(release)
      const name = release.sha256 ?? createHash('sha256').update(url.href).digest('hex')
      await mkdir(directory, { recursive: true, mode: 0o700 })
      await removeAllBut(directory, [name, `${name}.part`])
      const whole = join(directory, name)
      if (release.sha256 !== undefined && (await hashOf(whole))?.digest('hex') === release.sha256) return whole
      await fetchAndVerify({ ...options, url, release, partialPath: `${whole}.part`, stallMs, maxBytes })
      await rename(`${whole}.part`, whole)
      await syncDirectory(directory)
      return whole
    },
    clear: () => rm(directory, { recursive: true, force: true }),
  }
}

function parseReleaseUrl({ url = '' }: Release): URL {
  const parsed = URL.canParse(url) ? new URL(url) : undefined
  if (parsed?.protocol === 'https:' || parsed?.protocol === 'http:') return parsed
  throw new DownloadError('BadAddress', `"${url}" is not an HTTP or HTTPS URL`)
}

async function removeAllBut(directory: string, kept: readonly string[]): Promise<void> {
  for (const name of await readdir(directory))
    if (!kept.includes(name)) await rm(join(directory, name), { recursive: true })
}

/** Undefined when there is no such file. */
async function hashOf(path: string): Promise<Hash | undefined> {
  const hash = createHash('sha256')
  try {
    for await (const chunk of createReadStream(path)) hash.update(chunk as Buffer)
    return hash
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
}

interface DownloadContext extends DownloadOptions, Required<Limits> {
  readonly url: URL
  readonly release: Release
  readonly partialPath: string
}

async function fetchAndVerify(fetching: DownloadContext): Promise<void> {
  const { release, partialPath, url } = fetching
  // Without a digest, a resumed download cannot be verified.
  if (release.sha256 === undefined) await rm(partialPath, { force: true })
  // With one, a partial file from an earlier call may still belong to a different file.
  const isMixed = (await sizeOf(partialPath)) > 0
  for (const isLast of isMixed ? [false, true] : [true]) {
    await fetchInParts(fetching)
    const digest = (await hashOf(partialPath))?.digest('hex')
    if (release.sha256 === undefined || digest === release.sha256) return
    await rm(partialPath, { force: true })
    const message = `the digest of ${url.href} is ${digest}, not ${release.sha256}`
    if (isLast) throw new DownloadError('WrongDigest', message)
  }
}

/** Resumes after each interruption, as long as the transfer makes progress. */
async function fetchInParts(fetching: DownloadContext): Promise<void> {
  const { release, partialPath, bytesPerSecond, signal } = fetching
  const throttle = createThrottle(bytesPerSecond)
  let sizeBefore = 0
  const resume = async (): Promise<void> => {
    sizeBefore = await sizeOf(partialPath)
    await fetchRest(fetching, throttle, sizeBefore)
  }
  const isRetryable = async (error: unknown): Promise<boolean> => {
    const isInterrupted = error instanceof DownloadError && error.reason === 'Incomplete'
    return isInterrupted && release.sha256 !== undefined && (await sizeOf(partialPath)) !== sizeBefore
  }
  await retry(resume, { attempts: MAX_RESUMPTIONS + 1, isRetryable, signal }).catch((error: unknown) => {
    throw signal.aborted ? signal.reason : error
  })
}

async function sizeOf(path: string): Promise<number> {
  return await stat(path).then(
    ({ size }) => size,
    () => 0, // no partial file yet
  )
}

async function fetchRest(fetching: DownloadContext, throttle: Throttle, have: number): Promise<void> {
  const { url, partialPath, signal } = fetching
  const response = await requestWithRedirects(url, have, signal)
  const from = have > 0 && response.statusCode === 206 ? startOf(response) : 0
  try {
    // 416: the partial file is already complete. The digest check decides whether it is the release.
    if (response.statusCode === 416 && have > 0) return
    checkStatus(url, response.statusCode)
    if (from !== have && from !== 0)
      throw new DownloadError('NotGiven', `${url.href} returned a different range than requested`)
    const length = Number(response.headers['content-length'] ?? Number.NaN)
    await checkFreeSpace(fetching, from, length)
    const file = await open(partialPath, from === 0 ? 'w' : 'a', 0o600)
    try {
      await receive(fetching, throttle, { response, file, from, total: from + length })
      await file.sync()
    } finally {
      await file.close()
    }
  } catch (error) {
    throw await cleanUpIfDiskFull(error, partialPath)
  } finally {
    response.body.on('error', () => {}).destroy()
  }
}

function checkStatus({ href }: URL, status: number): void {
  if (status === 200 || status === 206) return
  if (status === 404 || status === 410) throw new DownloadError('NotFound', `${href} was not found`)
  throw new DownloadError(status >= 500 ? 'Unreachable' : 'NotGiven', `${href} returned status ${status}`)
}

/** NaN if Content-Range is missing. */
function startOf({ headers }: Dispatcher.ResponseData): number {
  return Number(/^bytes (\d+)-/.exec(String(headers['content-range']))?.[1] ?? Number.NaN)
}

async function requestWithRedirects(first: URL, have: number, signal: AbortSignal): Promise<Dispatcher.ResponseData> {
  let url = first
  for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
    const answer = await requestOnce(url, have, signal)
    const { location } = answer.headers
    if (answer.statusCode < 300 || answer.statusCode >= 400 || location === undefined) return answer
    answer.body.on('error', () => {}).destroy()
    url = resolveRedirect(url, String(location))
  }
  throw new DownloadError('BadRedirect', `${first.href} redirects too many times`)
}

/** Throws on a redirect to another scheme, except from HTTP to HTTPS. */
export function resolveRedirect(from: URL, location: string): URL {
  const to = URL.canParse(location, from.href) ? new URL(location, from.href) : undefined
  const isWeb = to?.protocol === 'https:' || (to?.protocol === 'http:' && from.protocol === 'http:')
  if (to && isWeb) return to
  throw new DownloadError(
    'BadRedirect',
    `${from.href} redirects to ${location}, which is not followed: it must use HTTPS`,
  )
}

async function requestOnce(url: URL, have: number, signal: AbortSignal): Promise<Dispatcher.ResponseData> {
  const range = have > 0 ? { range: `bytes=${have}-` } : {}
  const headers = { 'accept-encoding': 'identity', ...range }
  try {
    // The deadline covers only the response headers. The caller's signal also aborts the body.
    return await withDeadline(signal, RESPONSE_TIMEOUT_MS, () =>
      request(url, { headers, signal, headersTimeout: RESPONSE_TIMEOUT_MS, bodyTimeout: 0 }),
    )
  } catch (cause) {
    signal.throwIfAborted()
    throw new DownloadError('Unreachable', `${url.href} is unreachable: ${errorText(cause)}`, { cause })
  }
}

function errorText(error: unknown): string {
  const { message, code } = error as NodeJS.ErrnoException
  return message || String(code)
}

async function checkFreeSpace(
  { partialPath, url, maxBytes }: DownloadContext,
  from: number,
  length: number,
): Promise<void> {
  if (from + length > maxBytes) throw new DownloadError('TooBig', `${url.href} is too large: ${from + length} bytes`)
  // A restarted download frees the partial file.
  const free = (await freeBytes(partialPath)) + (from === 0 ? await sizeOf(partialPath) : 0)
  if (length > free)
    throw new DownloadError('NoSpace', `not enough disk space for ${length} bytes: ${Math.max(0, free)} are free`)
}

async function freeBytes(part: string): Promise<number> {
  const { bavail, blocks, bsize } = await statfs(join(part, '..'))
  return bavail * bsize - Math.min(RESERVED_BYTES, (blocks * bsize) / 20)
}

async function cleanUpIfDiskFull(error: unknown, part: string): Promise<unknown> {
  const isFull = ['ENOSPC', 'EDQUOT'].includes((error as NodeJS.ErrnoException).code ?? '')
  if (!isFull && !(error instanceof DownloadError && (error.reason === 'NoSpace' || error.reason === 'TooBig')))
    return error
  await rm(part, { force: true })
  return isFull ? new DownloadError('NoSpace', 'the disk is full', { cause: error }) : error
}

interface DownloadResponse {
  readonly response: Dispatcher.ResponseData
  readonly file: FileHandle
  readonly from: number
  /** NaN if Content-Length is missing. */
  readonly total: number
}

const SPACE_CHECK_INTERVAL_BYTES = 64 * 2 ** 20

async function receive(
  fetching: DownloadContext,
  throttle: Throttle,
  { response, file, from, total }: DownloadResponse,
): Promise<void> {
  const { url, partialPath, maxBytes, stallMs, onPercent, signal } = fetching
  let size = from
  let checkedAt = from
  for await (const chunk of withStallTimeout(response.body, stallMs, url)) {
    size += chunk.length
    if (size > maxBytes) throw new DownloadError('TooBig', `${url.href} exceeds the limit of ${maxBytes} bytes`)
    if (size - checkedAt > SPACE_CHECK_INTERVAL_BYTES) {
      checkedAt = size
      if ((await freeBytes(partialPath)) < 0)
        throw new DownloadError('NoSpace', `not enough disk space for more than ${size} bytes`)
    }
    await file.writeFile(chunk)
    if (total > 0) onPercent(Math.floor((size / total) * 100))
    await throttle.take(chunk.length, signal)
    signal.throwIfAborted()
  }
  if (size < total) throw new DownloadError('Incomplete', `${url.href} ended after ${size} of ${total} bytes`)
}

/** Yields the chunks of a body, and throws if it stalls. */
async function* withStallTimeout(body: Readable, stallMs: number, { href }: URL): AsyncGenerator<Buffer> {
  const chunks = body[Symbol.asyncIterator]() as AsyncIterator<Buffer>
  for (;;) {
    const next = await withDeadline(undefined, stallMs, () => chunks.next()).catch((cause: unknown) => {
      if ((cause as Error).name === 'DeadlineError')
        throw new DownloadError('Stalled', `no data received from ${href} for ${stallMs} ms`, { cause })
      throw new DownloadError('Incomplete', `${href} was interrupted: ${errorText(cause)}`, { cause })
    })
    if (next.done) return
    yield next.value
  }
}

interface Throttle {
  /** Resolves when the bytes are within the limit or `signal` aborts. */
  take(bytes: number, signal: AbortSignal): Promise<void>
}

const BURST_MS = 1_000

/**
 * Limits the byte rate of a stream with a token bucket that allows a one-second burst. No limit when `bytesPerSecond`
 * is undefined.
 */
export function createThrottle(bytesPerSecond: number | undefined, clock: Clock = systemClock): Throttle {
  if (bytesPerSecond === undefined) return { take: async () => {} }
  /** The time at which all bytes taken so far are within the limit. */
  let paidMs = clock.monotonicMs()
  return {
    take: async (bytes, signal) => {
      const nowMs = clock.monotonicMs()
      paidMs = Math.max(paidMs, nowMs - BURST_MS) + (bytes / bytesPerSecond) * 1_000
      if (paidMs > nowMs) await sleep(clock, paidMs - nowMs, signal)
    },
  }
}
