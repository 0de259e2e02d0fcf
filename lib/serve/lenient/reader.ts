/**
 * The bytes of one connection, message by message: heads are rewritten for node:http, bodies pass. It sees nothing that was
 * not understood here, so both always agree where a message ends.
 */

import { trim } from '../../trim.ts'

/** As in Go's servers. */
const MAX_HEAD_BYTES = 1024 * 1024 + 4096
/** Heads up to this size are everybody's right; what larger ones hold is bounded for all connections together. */
const SMALL_BYTES = 64 * 1024
const MAX_SIZE_LINE_BYTES = 4096
const MAX_TOGETHER_BYTES = 128 * 1024 * 1024
let heldTogether = 0

const NONE = Buffer.alloc(0)
/** For node:http: a byte beyond ASCII becomes three. */
export const MAX_REWRITTEN_BYTES = 3 * MAX_HEAD_BYTES
/** node:http answers 400 to the one and 431 to the other, and ends the connection. */
const WRONG = Buffer.from('\0')
const tooLong = () => Buffer.concat([Buffer.from('GET /'), Buffer.alloc(MAX_REWRITTEN_BYTES, 'x')])

type Next = 'head' | 'size' | 'end of chunk' | 'trailers' | 'nothing'

export class RequestReader {
  #next: Next = 'head'
  /** Bytes of a body that pass as they are. */
  #passing = 0
  /** What is not whole yet. It grows by doubling: bytes that come one by one are not copied over and over. */
  #room = NONE
  #held = 0

  /** Whether a message has begun whose head or chunk is not whole. */
  get isHolding(): boolean {
    return this.#held > 0
  }

  /** What node:http is to read next; empty while a head goes on. */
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

  /** Lets go of what is held. What was passed on still lies in the old room, which is never written to again. */
  close(): void {
    heldTogether -= Math.max(0, this.#room.length - SMALL_BYTES)
    this.#room = NONE
    this.#held = 0
  }

  #hold(chunk: Buffer): Buffer {
    const held = this.#held + chunk.length
    if (held > this.#room.length) {
      const room = Buffer.allocUnsafeSlow(Math.max(512, held * 2))
      this.#room.copy(room, 0, 0, this.#held)
      heldTogether += Math.max(0, room.length - SMALL_BYTES) - Math.max(0, this.#room.length - SMALL_BYTES)
      this.#room = room
    }
    chunk.copy(this.#room, this.#held)
    this.#held = held
    return this.#room.subarray(0, held)
  }

  /** How many bytes were used; 0: more must come. Nothing ends before `searched`. */
  #step(bytes: Buffer, searched: number, out: Buffer[]): number {
    if (this.#passing > 0) {
      const passed = bytes.subarray(0, this.#passing)
      this.#passing -= passed.length
      out.push(passed)
      return passed.length
    }
    if (this.#next === 'size') return this.#size(bytes, out)
    if (this.#next === 'end of chunk') return this.#endOfChunk(bytes, out)
    const end = endOfBlock(bytes, searched)
    const length = end < 0 ? bytes.length : end
    const isCrowded = end < 0 && length > SMALL_BYTES && heldTogether > MAX_TOGETHER_BYTES
    if (length > MAX_HEAD_BYTES || isCrowded) return this.#refuse(tooLong(), out)
    if (end < 0) return 0
    return this.#next === 'head' ? this.#head(bytes, end, out) : this.#trailers(bytes, end, out)
  }

  #head(bytes: Buffer, end: number, out: Buffer[]): number {
    // Old browsers, and people, send an empty line behind a body.
    if (end <= 2) return end
    const head = readHead(bytes.toString('latin1', 0, end))
    if (head === undefined) return this.#refuse(WRONG, out)
    out.push(Buffer.from(head.text, 'latin1'))
    if (head.body === 'chunks') this.#next = 'size'
    else this.#passing = head.body
    return end
  }

  #size(bytes: Buffer, out: Buffer[]): number {
    const end = bytes.indexOf(LF) + 1
    if (end === 0 && bytes.length <= MAX_SIZE_LINE_BYTES) return 0
    const [, digits] = /^([\da-f]{1,8})[\t ]*(?:;[^\r\n]*)?\r\n$/i.exec(bytes.toString('latin1', 0, end)) ?? []
    if (digits === undefined) return this.#refuse(WRONG, out)
    out.push(Buffer.from(`${digits}\r\n`))
    this.#passing = Number.parseInt(digits, 16)
    this.#next = this.#passing === 0 ? 'trailers' : 'end of chunk'
    return end
  }

  #endOfChunk(bytes: Buffer, out: Buffer[]): number {
    if (bytes.length < 2) return 0
    if (bytes[0] !== CR || bytes[1] !== LF) return this.#refuse(WRONG, out)
    out.push(bytes.subarray(0, 2))
    this.#next = 'size'
    return 2
  }

  /** Nobody reads them. */
  #trailers(bytes: Buffer, end: number, out: Buffer[]): number {
    const text = bytes.toString('latin1', 0, end)
    if (text !== '\r\n' && !(text.endsWith('\r\n') && linesOf(text))) return this.#refuse(WRONG, out)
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

/** Behind the first empty line, whichever way lines end; -1: there is none yet. */
function endOfBlock(bytes: Buffer, from: number): number {
  for (let at = bytes.indexOf(LF, from); at >= 0; at = bytes.indexOf(LF, at + 1)) {
    const before = bytes[at - 1] === CR ? at - 2 : at - 1
    if (before < 0 || bytes[before] === LF) return at + 1
  }
  return -1
}

/**
 * The head of a request as small clients write it, turned into the one that node:http reads: Go's servers, etcd's among
 * them, take raw UTF-8 in the request line, lines that end in LF, folded headers and a length said twice; node:http
 * refuses them before any handler runs. What two readers could take for different requests is refused here as well.
 */

interface Head {
  /** A byte string, in HTTP's strict form. */
  readonly text: string
  /** Bytes that follow it, or that they come in chunks. */
  readonly body: number | 'chunks'
}

const LINE = /^([!#$%&'*+.^_`|~\w-]+) ([!-~\x80-\xff]+) HTTP\/1\.(\d)$/
const HEADER = /^([!#$%&'*+.^_`|~\w-]*):([\t -~\x80-\xff]*)$/
const METHODS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'PUT', 'POST', 'DELETE', 'OPTIONS', 'PATCH'])
/** They say where the message ends and whom it is for. A proxy that does not unfold lines would miss them. */
const NEVER_FOLDED = /^(?:content-length|transfer-encoding|host):/i
const LENGTH = /^\d{1,15}$/

/** `block` is a byte string with its empty last line. Undefined: it is to be refused. */
function readHead(block: string): Head | undefined {
  const lines = linesOf(block)
  const [, method = '', target = '', minor] = LINE.exec(lines?.[0] ?? '') ?? []
  const headers = lines && readHeaders(lines.slice(1))
  const body = headers && bodyOf(headers, minor)
  if (minor === undefined || headers === undefined || body === undefined) return undefined
  // node:http knows some methods only; to an API that has no use for them all others are alike.
  const line = `${METHODS.has(method) ? method : 'PATCH'} ${escapeRaw(target)} HTTP/1.${minor === '0' ? 0 : 1}`
  const length = typeof body === 'number' && body > 0 ? [`Content-Length: ${body}`] : []
  const rest = headers.filter(([name]) => !REPLACED.has(name.toLowerCase())).map(([name, value]) => `${name}: ${value}`)
  return { text: `${[line, ...rest, ...length].join('\r\n')}\r\n\r\n`, body }
}

/** Nobody here speaks another protocol on the same connection. */
const REPLACED: ReadonlySet<string> = new Set(['content-length', 'upgrade', 'http2-settings'])

/** Undefined where line ends are mixed: what one reader takes for a header's value is a new request to another. */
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

/** `trim` would take a byte of UTF-8 for a space. */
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
