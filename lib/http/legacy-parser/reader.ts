/**
 * Rewrites request heads for node:http and passes bodies through. node:http receives only what was parsed here, so both
 * parsers agree on message boundaries.
 *
 * Go's servers, including etcd, accept raw UTF-8 in the request line, LF line endings, folded headers and repeated
 * lengths, all of which node:http rejects. These are normalized here. Ambiguous framing is still rejected.
 */

import { trim } from '../../encoding/trim.ts'

/** As in Go's servers. */
const MAX_HEAD_BYTES = 1024 * 1024 + 4096
/** Heads up to this size are always accepted; larger ones share a global memory limit. */
const SMALL_BYTES = 64 * 1024
const MAX_SIZE_LINE_BYTES = 4096
const MAX_TOTAL_BYTES = 128 * 1024 * 1024
let totalBuffered = 0

const NONE = Buffer.alloc(0)
/** Percent-encoding triples each non-ASCII byte. */
export const MAX_REWRITTEN_BYTES = 3 * MAX_HEAD_BYTES
/** Inputs that make node:http respond with 400 and 431 and close the connection. */
const MALFORMED = Buffer.from('\0')
const tooLong = () => Buffer.concat([Buffer.from('GET /'), Buffer.alloc(MAX_REWRITTEN_BYTES, 'x')])

type Next = 'head' | 'size' | 'end of chunk' | 'trailers' | 'nothing'

export class RequestReader {
  #next: Next = 'head'
  /** Body bytes to pass through unchanged. */
  #passThroughBytes = 0
  /** Buffers incomplete input. Grows by doubling, so that trickled bytes are not copied repeatedly. */
  #buffer = NONE
  #held = 0

  /** Whether an incomplete head or chunk is buffered. */
  get hasBufferedInput(): boolean {
    return this.#held > 0
  }

  /** Returns the bytes for node:http; empty while a head is incomplete. */
  push(chunk: Buffer): Buffer {
    const out: Buffer[] = []
    const searched = this.#held
    const all = searched === 0 ? chunk : this.#hold(chunk)
    let at = 0
    while (at < all.length && this.#next !== 'nothing') {
      const used = this.#step(all.subarray(at), at === 0 ? searched : 0, out)
      if (used === 0) break
      at += used
    }
    if (this.#next === 'nothing' || at === all.length) this.close()
    else if (at > 0 || searched === 0) {
      this.close()
      this.#hold(all.subarray(at))
    }
    return out.length === 1 ? (out[0] ?? NONE) : Buffer.concat(out)
  }

  /** Releases the buffer. It is never reused, because emitted slices still reference it. */
  close(): void {
    totalBuffered -= Math.max(0, this.#buffer.length - SMALL_BYTES)
    this.#buffer = NONE
    this.#held = 0
  }

  #hold(chunk: Buffer): Buffer {
    const held = this.#held + chunk.length
    if (held > this.#buffer.length) {
      const room = Buffer.allocUnsafeSlow(Math.max(512, held * 2))
      this.#buffer.copy(room, 0, 0, this.#held)
      totalBuffered += Math.max(0, room.length - SMALL_BYTES) - Math.max(0, this.#buffer.length - SMALL_BYTES)
      this.#buffer = room
    }
    chunk.copy(this.#buffer, this.#held)
    this.#held = held
    return this.#buffer.subarray(0, held)
  }

  /** Returns the bytes consumed, or 0 if more input is needed. The first `searched` bytes hold no terminator. */
  #step(bytes: Buffer, searched: number, out: Buffer[]): number {
    if (this.#passThroughBytes > 0) {
      const passed = bytes.subarray(0, this.#passThroughBytes)
      this.#passThroughBytes -= passed.length
      out.push(passed)
      return passed.length
    }
    if (this.#next === 'size') return this.#size(bytes, out)
    if (this.#next === 'end of chunk') return this.#endOfChunk(bytes, out)
    const end = endOfBlock(bytes, searched)
    const length = end < 0 ? bytes.length : end
    const isOverMemoryLimit = end < 0 && length > SMALL_BYTES && totalBuffered > MAX_TOTAL_BYTES
    if (length > MAX_HEAD_BYTES || isOverMemoryLimit) return this.#refuse(tooLong(), out)
    if (end < 0) return 0
    return this.#next === 'head' ? this.#head(bytes, end, out) : this.#trailers(bytes, end, out)
  }

  #head(bytes: Buffer, end: number, out: Buffer[]): number {
    // Some clients send an empty line after a body.
    if (end <= 2) return end
    const head = readHead(bytes.toString('latin1', 0, end))
    if (head === undefined) return this.#refuse(MALFORMED, out)
    out.push(Buffer.from(head.text, 'latin1'))
    if (head.body === 'chunks') this.#next = 'size'
    else this.#passThroughBytes = head.body
    return end
  }

  #size(bytes: Buffer, out: Buffer[]): number {
    const end = bytes.indexOf(LF) + 1
    if (end === 0 && bytes.length <= MAX_SIZE_LINE_BYTES) return 0
    const [, digits] = /^([\da-f]{1,8})[\t ]*(?:;[^\r\n]*)?\r\n$/i.exec(bytes.toString('latin1', 0, end)) ?? []
    if (digits === undefined) return this.#refuse(MALFORMED, out)
    out.push(Buffer.from(`${digits}\r\n`))
    this.#passThroughBytes = Number.parseInt(digits, 16)
    this.#next = this.#passThroughBytes === 0 ? 'trailers' : 'end of chunk'
    return end
  }

  #endOfChunk(bytes: Buffer, out: Buffer[]): number {
    if (bytes.length < 2) return 0
    if (bytes[0] !== CR || bytes[1] !== LF) return this.#refuse(MALFORMED, out)
    out.push(bytes.subarray(0, 2))
    this.#next = 'size'
    return 2
  }

  /** Trailers are validated and discarded. */
  #trailers(bytes: Buffer, end: number, out: Buffer[]): number {
    const text = bytes.toString('latin1', 0, end)
    if (text !== '\r\n' && !(text.endsWith('\r\n') && linesOf(text))) return this.#refuse(MALFORMED, out)
    out.push(Buffer.from('\r\n'))
    this.#next = 'head'
    return end
  }

  #refuse(how: Buffer, out: Buffer[]): number {
    out.push(how)
    this.#next = 'nothing'
    return 0
  }
}

const [CR, LF] = [13, 10]

/** The offset after the first empty line, with either line ending; -1 if there is none. */
function endOfBlock(bytes: Buffer, from: number): number {
  for (let at = bytes.indexOf(LF, from); at >= 0; at = bytes.indexOf(LF, at + 1)) {
    const before = bytes[at - 1] === CR ? at - 2 : at - 1
    if (before < 0 || bytes[before] === LF) return at + 1
  }
  return -1
}

interface Head {
  /** A byte string, in HTTP's strict form. */
  readonly text: string
  /** The body length, or chunked encoding. */
  readonly body: number | 'chunks'
}

const LINE = /^([!#$%&'*+.^_`|~\w-]+) ([!-~\x80-\xff]+) HTTP\/1\.(\d)$/
const HEADER = /^([!#$%&'*+.^_`|~\w-]*):([\t -~\x80-\xff]*)$/
const METHODS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'PUT', 'POST', 'DELETE', 'OPTIONS', 'PATCH'])
/** Framing and routing headers. A proxy that does not unfold lines would misread them. */
const NEVER_FOLDED = /^(?:content-length|transfer-encoding|host):/i
const LENGTH = /^\d{1,15}$/

/** `block` is a byte string including the final empty line. Undefined if the request is invalid. */
function readHead(block: string): Head | undefined {
  const lines = linesOf(block)
  const [, method = '', target = '', minor] = LINE.exec(lines?.[0] ?? '') ?? []
  const headers = lines && readHeaders(lines.slice(1))
  const body = headers && bodyOf(headers, minor)
  if (minor === undefined || headers === undefined || body === undefined) return undefined
  // node:http rejects unknown methods, so map them to one that the API also rejects.
  const line = `${METHODS.has(method) ? method : 'PATCH'} ${escapeRaw(target)} HTTP/1.${minor === '0' ? 0 : 1}`
  const length = typeof body === 'number' && body > 0 ? [`Content-Length: ${body}`] : []
  const rest = headers.filter(([name]) => !REPLACED.has(name.toLowerCase())).map(([name, value]) => `${name}: ${value}`)
  return { text: `${[line, ...rest, ...length].join('\r\n')}\r\n\r\n`, body }
}

/** Content-Length is regenerated, and protocol upgrades are not supported. */
const REPLACED: ReadonlySet<string> = new Set(['content-length', 'upgrade', 'http2-settings'])

/** Undefined for mixed line endings, which enable request smuggling. */
function linesOf(block: string): string[] | undefined {
  const end = block.includes('\r') ? '\r\n' : '\n'
  const lines = block.slice(0, -2 * end.length).split(end)
  return lines.some((line) => /[\r\n]/.test(line)) || !block.endsWith(end + end) ? undefined : lines
}

type Header = readonly [name: string, value: string]

function readHeaders(lines: readonly string[]): Header[] | undefined {
  // Continuation lines are joined once: matching a growing string would copy it for every line.
  const folded: string[][] = []
  for (const line of lines) {
    const last = folded.at(-1)
    if (!/^[\t ]/.test(line)) folded.push([line])
    else if (last === undefined || NEVER_FOLDED.test(last[0] ?? '')) return undefined
    else last.push(trimmed(line))
  }
  const headers: Header[] = []
  for (const parts of folded) {
    const [, name, value = ''] = HEADER.exec(parts.join(' ')) ?? []
    if (name === undefined) return undefined
    if (name !== '') headers.push([name, trimmed(value)])
  }
  return headers
}

/** `String.trim` would strip some UTF-8 bytes as whitespace. */
const trimmed = (text: string) => trim(text, '\t ')

function bodyOf(headers: readonly Header[], minor: string | undefined): Head['body'] | undefined {
  const all = (wanted: string) => headers.filter(([name]) => name.toLowerCase() === wanted).map(([, value]) => value)
  const [length = '', ...more] = all('content-length')
  const encodings = all('transfer-encoding')
  if (all('host').length > 1 || more.some((other) => other !== length)) return undefined
  if (encodings.length === 0) return length === '' ? 0 : LENGTH.test(length) ? Number(length) : undefined
  const isChunked = encodings.length === 1 && encodings[0]?.toLowerCase() === 'chunked'
  return isChunked && minor !== '0' && all('content-length').length === 0 ? 'chunks' : undefined
}

function escapeRaw(target: string): string {
  return target.replace(/[#\x80-\xff]/g, (unit) => `%${unit.charCodeAt(0).toString(16).toUpperCase()}`)
}
