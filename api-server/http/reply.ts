/**
 * Content negotiation and response encoding: object, Table or metadata, as JSON or YAML. Small responses are sent in
 * one write, and large ones are streamed with backpressure.
 */

import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Writable } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { createGzip } from 'node:zlib'
import type { FastifyReply } from 'fastify'
import { drained } from '../../lib/async/drained.ts'
import { parseJson, toJson } from '../../lib/encoding/json.ts'
import { memoize } from '../../lib/util/memoize.ts'
import { badRequest, formatErrorValue, type Status, StatusError } from '../registry/errors.ts'
import type { IncludeObject } from '../registry/table.ts'
import { rendersAsYaml } from './body-limits.ts'

/** kubectl keeps an HTTP cache on disk; without this it would serve stale discovery from it. */
export const CACHE_CONTROL = 'no-cache, private'
export const JSON_TYPE = 'application/json'

type Headers = Record<string, string | string[]>

/** `body` is JSON unless `headers` set another type. It is converted to YAML or compressed if the client asks. */
export function sendBytes(reply: FastifyReply, code: number, body: Buffer | string, headers: Headers = {}): void {
  if ((headers['content-type'] ?? JSON_TYPE) !== JSON_TYPE || !wantsYaml(reply.raw.req.headers.accept)) {
    sendAsIs(reply, code, body, headers)
    return
  }
  asYaml(String(body)).then(
    (text) => sendAsIs(reply, code, text, { ...headers, 'content-type': YAML_TYPE }),
    () => reply.raw.destroy(),
  )
}

function sendAsIs(reply: FastifyReply, code: number, bytes: Buffer | string, headers: Headers): void {
  const isJson = (headers['content-type'] ?? JSON_TYPE) === JSON_TYPE
  const text = isJson && wantsIndent(reply.raw.req) ? indented(bytes) : bytes
  // fastify would append a charset to the content type of a string.
  const body = typeof text === 'string' ? Buffer.from(text) : text
  const all = { 'content-type': JSON_TYPE, 'cache-control': CACHE_CONTROL, ...headers }
  if (body.length >= GZIP_MIN_BYTES && acceptsGzip(reply.raw))
    createGzipStream(reply.hijack().raw.writeHead(code, { ...all, ...gzipHeaders(headers.vary) })).end(body)
  else reply.code(code).headers(all).send(body)
}

/** The same threshold as in kube-apiserver. Below it, compression costs more than it saves. */
const GZIP_MIN_BYTES = 128 * 1024

function acceptsGzip({ req }: ServerResponse): boolean {
  const codings = String(req.headers['accept-encoding'] ?? '').split(',')
  return (
    req.method !== 'HEAD' && codings.some((coding) => /^gzip(;q=(?!0(\.0*)?$).*)?$/.test(coding.replace(/\s/g, '')))
  )
}

function gzipHeaders(vary: string | string[] = []): Headers {
  return { 'content-encoding': 'gzip', vary: [vary, 'Accept-Encoding'].flat().join(', ') }
}

function createGzipStream(response: ServerResponse): Writable {
  const gzip = createGzip({ level: 1 })
  gzip.pipe(response)
  response.once('close', () => gzip.destroy())
  return gzip
}

async function asYaml(json: string): Promise<string> {
  if (!rendersAsYaml(json)) return json
  const { toYaml } = await import('../../lib/encoding/yaml.ts')
  return toYaml(parseJson(json))
}

/** As in Kubernetes: indents for `?pretty=true`, and by default for curl, wget and browsers. */
function wantsIndent({ url = '', headers }: IncomingMessage): boolean {
  const prettyParameter = url.includes('pretty=') ? new URLSearchParams(url.slice(url.indexOf('?'))).get('pretty') : ''
  return prettyParameter
    ? /^(1|t|true)$/i.test(prettyParameter)
    : /^(curl|Wget|Mozilla\/5\.0)/.test(headers['user-agent'] ?? '')
}

/** Indenting a larger body would block other requests. */
const MAX_INDENTED_BYTES = 256 * 1024

function indented(json: Buffer | string): Buffer | string {
  return json.length > MAX_INDENTED_BYTES ? json : `${toJson(parseJson(json.toString()), 2)}\n`
}

export function sendStatus(reply: FastifyReply, status: Status): void {
  const code = status.code ?? 200
  const retry = status.details?.retryAfterSeconds
  sendBytes(reply, code, JSON.stringify(status), retry === undefined ? {} : { 'retry-after': String(retry) })
}

const PIECE_BYTES = GZIP_MIN_BYTES

/** Disconnects a client that stops reading. */
const STALLED_MS = 60_000

/**
 * Sends `head`, which ends with `[`, then the comma-separated pieces, then `tail`. Buffers about PIECE_BYTES at most.
 */
export async function sendList(
  reply: FastifyReply,
  head: string,
  pieces: Iterable<Buffer | string>,
  tail: string,
): Promise<void> {
  const isYaml = wantsYaml(reply.raw.req.headers.accept)
  const parts = isYaml ? yamlParts(head, pieces, tail) : jsonParts(head, pieces, tail)
  const type = isYaml ? YAML_TYPE : JSON_TYPE
  let waiting: Uint8Array[] = []
  let bytes = 0
  let out: NodeJS.WritableStream | undefined
  for await (const part of parts) {
    waiting.push(part)
    bytes += part.length
    if (bytes < PIECE_BYTES) continue
    if (reply.raw.destroyed) return
    out ??= begin(reply.hijack().raw, type)
    if (!out.write(Buffer.concat(waiting))) await drained(out)
    waiting = []
    bytes = 0
  }
  const last = Buffer.concat(waiting)
  if (out) out.end(last)
  else sendAsIs(reply, 200, last, { 'content-type': type })
}

function begin(response: ServerResponse, type: string): NodeJS.WritableStream {
  const isPacked = acceptsGzip(response)
  const headers = { 'content-type': type, 'cache-control': CACHE_CONTROL, ...(isPacked && gzipHeaders()) }
  response.writeHead(200, headers)
  response.setTimeout(STALLED_MS, () => response.destroy())
  return isPacked ? createGzipStream(response) : response
}

const COMMA = Buffer.from(',')

function* jsonParts(head: string, pieces: Iterable<Buffer | string>, tail: string): Generator<Buffer> {
  yield Buffer.from(head)
  let isFirst = true
  for (const piece of pieces) {
    if (!isFirst) yield COMMA
    isFirst = false
    yield typeof piece === 'string' ? Buffer.from(piece) : piece
  }
  yield Buffer.from(tail)
}

/** Yields to the event loop after each item. */
async function* yamlParts(head: string, pieces: Iterable<Buffer | string>, tail: string): AsyncGenerator<Buffer> {
  const whole = await asYaml(head + tail)
  let isEmpty = true
  for (const piece of pieces) {
    if (isEmpty) yield Buffer.from(whole.replace(/ \[\]\n$/, '\n'))
    isEmpty = false
    const json = `[${piece}]`
    yield Buffer.from(rendersAsYaml(json) ? await asYaml(json) : `- ${piece}\n`)
    await nextTurn()
  }
  if (isEmpty) yield Buffer.from(whole)
}

type Form = 'object' | 'table' | 'partial'

const AS: ReadonlyMap<string, Form> = new Map([
  ['table', 'table'],
  ['partialobjectmetadata', 'partial'],
  ['partialobjectmetadatalist', 'partial'],
])

/** Throws 406 if no accepted media type is supported. */
export function negotiate(accept: string | undefined): Form {
  const chosen = choose(accept)
  if (chosen === undefined) throw notAcceptable()
  return chosen.form
}

export function notAcceptable(): StatusError {
  return new StatusError(
    406,
    'NotAcceptable',
    'only the following media types are accepted: application/json, application/yaml, application/json;stream=watch',
  )
}

const YAML_TYPE = 'application/yaml'

export function wantsYaml(accept: string | undefined): boolean {
  return accept !== undefined && /yaml/i.test(accept) && choose(accept)?.type === YAML_TYPE
}

export function dropsManagedFields(accept: string | undefined): boolean {
  return accept?.includes('drop=') ? choose(accept)?.parameters.includes('drop=metadata.managedfields') === true : false
}

interface NegotiatedFormat extends MediaRange {
  readonly form: Form
}

const DEFAULT_FORMAT: NegotiatedFormat = { type: 'application/json', parameters: [], form: 'object' }
const SERVED = ['application/json', YAML_TYPE, '*/*', 'application/*']

/** Selects the client's most preferred supported media range. A request for protobuf gets JSON. */
function choose(accept: string | undefined): NegotiatedFormat | undefined {
  return accept ? parseAccept(accept) : DEFAULT_FORMAT
}

const parseAccept = memoize((accept): NegotiatedFormat | undefined => {
  for (const { type, parameters } of mediaRanges(accept)) {
    if (!SERVED.includes(type)) continue
    const as = parameters.find((parameter) => parameter.startsWith('as='))?.slice(3)
    if (as === undefined) return { type, parameters, form: 'object' }
    const form = AS.get(as)
    if (form && !parameters.includes('v=v1beta1')) return { type, parameters, form }
  }
  return accept.includes('protobuf') ? DEFAULT_FORMAT : undefined
})

interface MediaRange {
  readonly type: string
  readonly parameters: readonly string[]
}

/** Parses an Accept header into lowercase ranges, most preferred first. */
export function mediaRanges(accept: string): MediaRange[] {
  const ranges = accept.toLowerCase().split(',').map(mediaRange)
  if (!accept.includes('q=')) return ranges
  const rated = ranges.map((range) => ({ range, quality: qualityOf(range) }))
  return rated.sort((a, b) => b.quality - a.quality).map(({ range }) => range)
}

function mediaRange(text: string): MediaRange {
  const [type = '', ...parameters] = text.split(';').map((part) => part.trim())
  return { type, parameters }
}

function qualityOf({ parameters }: MediaRange): number {
  const quality = parameters.find((parameter) => parameter.startsWith('q='))?.slice(2)
  return quality === undefined ? 1 : Number(quality) || 0
}

export function parseInclude(text: string | null): IncludeObject {
  if (text === null || text === '' || text === 'Metadata') return 'Metadata'
  if (text === 'None' || text === 'Object') return text
  throw badRequest(
    `Unable to convert to Table as requested: includeObject: Invalid value: ${formatErrorValue(text)}: must be 'Metadata', 'Object', 'None', or empty`,
  )
}
