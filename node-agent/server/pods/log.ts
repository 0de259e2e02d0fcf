/** Streams a container's log from Docker for `kubectl logs`. */
import { once } from 'node:events'
import { access, constants } from 'node:fs/promises'
import type { ServerResponse } from 'node:http'
import { dirname } from 'node:path'
import type { Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import type Dockerode from 'dockerode'
import { isTrue } from '../../../lib/http/query.ts'
import { followLog } from '../../logs/follow.ts'
import { isRefusal } from '../../pods/engine.ts'
import { createDemultiplexer } from './output-frames.ts'

export interface LogRequest {
  readonly follow: boolean
  readonly timestamps: boolean
  readonly tail: number | undefined
  readonly limitBytes: number
  /** Seconds since the epoch. Docker requires a fraction to have nine digits. */
  readonly since: string | undefined
}

interface LoggedContainer {
  readonly container: Dockerode.Container
  readonly config: { readonly Tty: boolean }
  /** Empty until the container has started, and if only Docker can decode the files. */
  readonly logPath: string
}

/** Returns the request, or an error message. */
export function parseLog(query: URLSearchParams, nowMs: number): LogRequest | string {
  const [tail, limitBytes, sinceSeconds] = ['tailLines', 'limitBytes', 'sinceSeconds'].map((name) => query.get(name))
  for (const [name, text, least] of [
    ['tailLines', tail, 0],
    ['limitBytes', limitBytes, 1],
    ['sinceSeconds', sinceSeconds, 1],
  ] as const)
    if (text && !(/^\d{1,15}$/.test(text) && Number(text) >= least))
      return `${name} must be an integer of at least ${least}`
  const sinceTime = query.get('sinceTime')
  if (sinceTime && sinceSeconds) return 'at most one of `sinceTime` or `sinceSeconds` may be specified'
  const since = sinceTime ? secondsOf(sinceTime) : sinceSeconds && String(nowMs / 1_000 - Number(sinceSeconds))
  if (sinceTime && since === undefined) return 'sinceTime must be an RFC 3339 timestamp'
  return {
    follow: isTrue(query.get('follow')),
    timestamps: isTrue(query.get('timestamps')),
    tail: tail ? Number(tail) : undefined,
    limitBytes: limitBytes ? Number(limitBytes) : Number.POSITIVE_INFINITY,
    since: since || undefined,
  }
}

function secondsOf(time: string): string | undefined {
  const [, whole = '', fraction = '', zone = ''] = /^([\d-]+T[\d:]+)(?:\.(\d+))?(Z|[+-]\d\d:\d\d)$/i.exec(time) ?? []
  const ms = Date.parse(`${whole}${zone}`)
  return Number.isNaN(ms) ? undefined : `${ms / 1_000}.${fraction.slice(0, 9).padEnd(9, '0')}`
}

/** Streams with backpressure until the log ends or the client disconnects (`signal`). */
export async function sendLog(
  { container, config, logPath }: LoggedContainer,
  request: LogRequest,
  response: ServerResponse,
  signal: AbortSignal,
): Promise<void> {
  const readsFiles = request.follow && (await isReadable(logPath))
  const log = readsFiles
    ? followLog(logPath, request, (stopped) => waitForExit(container, stopped), signal)
    : await openLog(container, request, signal)
  const isRaw = readsFiles || config.Tty
  const framed = createDemultiplexer()
  let left = request.limitBytes
  // With tailLines=0, a client that has received the headers must get every later line.
  if ('next' in log) await log.next()
  response.writeHead(200, { 'content-type': 'text/plain' })
  response.flushHeaders()
  for await (const chunk of log) {
    const pieces = isRaw ? [chunk as Buffer] : framed(chunk as Buffer).map(({ bytes }) => bytes)
    const bytes = Buffer.concat(pieces).subarray(0, left)
    left -= bytes.length
    if (bytes.length > 0 && !response.write(bytes)) await once(response, 'drain', { signal })
    if (left === 0) break
  }
  response.end()
}

/** An agent without root can use only Docker's API. Checks the directory, as the file is absent during a rotation. */
async function isReadable(logPath: string): Promise<boolean> {
  if (logPath === '') return false
  return access(dirname(logPath), constants.R_OK).then(
    () => true,
    () => false,
  )
}

/** Bypasses dockerode, whose `wait` never settles if Docker stops after it has sent the headers. */
async function waitForExit(container: Dockerode.Container, signal: AbortSignal): Promise<void> {
  try {
    const body = await openStream(container, 'POST', 'wait?', signal)
    await finished(body.resume())
  } catch (error) {
    // The container may have been removed already.
    if (!isRefusal(error)) throw error
  }
}

/** Bypasses dockerode, which would buffer the whole log unless it is followed. */
function openLog(
  container: Dockerode.Container,
  { follow, timestamps, tail, since }: LogRequest,
  signal: AbortSignal,
): Promise<Readable> {
  const query = new URLSearchParams({ stdout: 'true', stderr: 'true' })
  if (follow) query.set('follow', 'true')
  if (timestamps) query.set('timestamps', 'true')
  if (tail !== undefined) query.set('tail', String(tail))
  if (since !== undefined) query.set('since', since)
  return openStream(container, 'GET', `logs?${query}&`, signal)
}

function openStream(
  { id, modem }: Dockerode.Container,
  method: string,
  path: string,
  signal: AbortSignal,
): Promise<Readable> {
  return new Promise((resolve, reject) => {
    const options = {
      path: `/containers/${id}/${path}`,
      method,
      isStream: true,
      abortSignal: signal,
      statusCodes: { 200: true, 404: 'no such container', 409: 'container is being removed', 500: 'server error' },
    }
    modem.dial(options, (error: unknown, stream: unknown) => (error ? reject(error) : resolve(stream as Readable)))
  })
}
