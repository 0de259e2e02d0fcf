/**
 * The plain requests of which nearly all traffic consists, read without ceremony: whole, with a length, and with no
 * header that changes how HTTP works. This is not a parser of HTTP and need not be: whatever it does not take, for
 * being unusual, cut in two or wrong, is node:http's to read and to refuse (RFC 9112 is followed there).
 */

import type { IncomingHttpHeaders } from 'node:http'
import { trim } from '../../trim.ts'

export type Method = 'GET' | 'PUT' | 'POST' | 'PATCH' | 'DELETE'

export interface PlainRequest {
  readonly method: Method
  /** As it came: path and query. */
  readonly url: string
  readonly headers: IncomingHttpHeaders
  /** Lies in what was read. */
  readonly body: Buffer
  /** Where the next one begins. */
  readonly end: number
}

/**
 * Reads the request that begins at `at`. Undefined: this one is node:http's. A number: it may be plain, but is cut, and
 * has at least so many bytes.
 */
export type ReadRequest = (bytes: Buffer, text: string, at: number) => PlainRequest | number | undefined

const LINE = /(GET|PUT|POST|PATCH|DELETE) (\/[!"$-~]*) HTTP\/1\.1\r\n/y
const HEADER = /^([!#$%&'*+.^_`|~\w-]+):([\t -~\x80-\xff]*)$/
const LENGTH = /^\d{1,6}$/
const MAX_HEAD_BYTES = 64 * 1024

/**
 * One reader for each connection: clients repeat their headers from request to request, so those of the last one are
 * remembered. `text` is `bytes` as a byte string.
 */
export function createReader(): ReadRequest {
  let block = ''
  let headers: IncomingHttpHeaders | undefined
  return (bytes, text, at) => {
    LINE.lastIndex = at
    const line = LINE.exec(text)
    if (line === null) return isBegun(text, at) ? text.length - at + 1 : undefined
    const begin = LINE.lastIndex
    if (text.startsWith('\r\n', begin)) return undefined
    const end = text.indexOf('\r\n\r\n', begin)
    if ((end < 0 ? text.length : end) - at > MAX_HEAD_BYTES) return undefined
    if (end < 0) return text.length - at + 1
    if (end - begin !== block.length || !text.startsWith(block, begin)) {
      block = bytes.toString('latin1', begin, end)
      headers = readHeaders(block)
    }
    return headers && wholeRequest(bytes, { at, line, body: end + 4 }, headers)
  }
}

/** A line that lacks its end, of a method that may be plain. */
function isBegun(text: string, at: number): boolean {
  return (
    text.length - at < MAX_HEAD_BYTES && /^[A-Z]{1,7}(?: |$)/.test(text.slice(at, at + 8)) && !text.includes('\n', at)
  )
}

interface Place {
  readonly at: number
  readonly line: RegExpExecArray
  readonly body: number
}

function wholeRequest(bytes: Buffer, { at, line, body }: Place, headers: IncomingHttpHeaders): PlainRequest | number {
  const [, method = '', url = ''] = line
  const end = body + Number(headers['content-length'] ?? 0)
  if (end > bytes.length) return end - at
  const urlAt = at + method.length + 1
  return {
    method: method as Method,
    // Cut from the bytes, not from their text: one that is kept must not keep a whole chunk alive.
    url: bytes.toString('latin1', urlAt, urlAt + url.length),
    headers,
    body: bytes.subarray(body, end),
    end,
  }
}

/** They change where a message ends, what is answered, or to whom the connection belongs; `Origin` is a web page's. */
const NOT_PLAIN: ReadonlySet<string> = new Set([
  ...['transfer-encoding', 'expect', 'upgrade', 'te', 'trailer', 'proxy-connection', 'http2-settings', 'origin'],
])

/** Undefined: not plain. */
function readHeaders(block: string): IncomingHttpHeaders | undefined {
  const headers: IncomingHttpHeaders = Object.create(null)
  for (const line of block.split('\r\n')) {
    const [, name, spaced = ''] = HEADER.exec(line) ?? []
    if (name === undefined) return undefined
    const key = name.toLowerCase()
    const value = trim(spaced, ' \t')
    // What several of one name mean is different for each name.
    if (NOT_PLAIN.has(key) || headers[key] !== undefined) return undefined
    if (key === 'connection' && value.toLowerCase() !== 'keep-alive') return undefined
    headers[key] = value
  }
  return headers.host !== undefined && LENGTH.test(headers['content-length'] ?? '0') ? headers : undefined
}
