/** A raw fleet v1 API client that sends paths, methods and headers unmodified. */
import { request } from 'node:http'
import { text } from 'node:stream/consumers'
import { within } from '../within.ts'

export interface FleetV1Response {
  readonly status: number | undefined
  readonly type: string | undefined
  /** The parsed body, or undefined if it is empty. */
  readonly body: unknown
}

export interface FleetV1RequestOptions {
  /** Text is sent as it is, anything else as JSON. */
  readonly body?: unknown
  /** Default: `application/json` where there is a body; null sends none. */
  readonly type?: string | null | undefined
}

const TIMEOUT_MS = 10_000

/** `url` is `http://HOST:PORT` or `unix:///PATH`. */
export function requestFleetV1(
  url: string,
  method: string,
  path: string,
  options: FleetV1RequestOptions = {},
): Promise<FleetV1Response> {
  const { body, type = body === undefined ? null : 'application/json' } = options
  const where = url.startsWith('unix://')
    ? { socketPath: url.slice('unix://'.length) }
    : { host: new URL(url).hostname, port: new URL(url).port }
  const pending = new Promise<FleetV1Response>((resolve, reject) => {
    const outgoing = request({ ...where, method, path, headers: type === null ? {} : { 'Content-Type': type } })
    outgoing.on('error', reject)
    outgoing.on('response', (response) => {
      const { statusCode: status, headers } = response
      text(response).then(
        (responseText) =>
          resolve({
            status,
            type: headers['content-type'],
            body: responseText === '' ? undefined : JSON.parse(responseText),
          }),
        reject,
      )
    })
    outgoing.end(body === undefined || typeof body === 'string' ? body : JSON.stringify(body))
  })
  return within(TIMEOUT_MS, pending, `an answer to ${method} ${path}`)
}
