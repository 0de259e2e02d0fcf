/** Parses request targets, forms, JSON and bodies as etcd's Go server does. */
import type { IncomingMessage } from 'node:http'
import { posix } from 'node:path'
import type { Identity } from '../../../crds/access/identity.ts'

/** Information about the client that the listener provides. */
export interface Caller {
  /** Set unless the request came through the dedicated listener: the scheme that the client used to reach `Host`. */
  readonly from?: 'http' | 'https'
  /** The common name of the client certificate on the dedicated listener. */
  readonly certificateName?: string
  /** A Flotilla administrator, who is exempt from etcd users and roles. */
  readonly isAdministrator?: boolean
  /** The identity for RBAC checks on projected keys. On the dedicated listener it is `flotilla:legacy-v2`. */
  readonly identity?: Identity
}

/** The path and query as Go's mux sees them: decoded once and cleaned, with a redirect if cleaning changes the path. */
export interface Target {
  /** Decoded and clean, a byte string; a trailing slash is kept. */
  readonly path: string
  readonly query: string
}

/** Undefined for an invalid request target. */
type ParsedTarget = Target | { readonly moved: string } | undefined

/** A path without escapes, empty components or dot components. */
const CLEAN = /^(?:\/[\w~-][\w.~!$&'()*+,;=:@-]*)+\/?$/

export function parseTarget(url: string): ParsedTarget {
  const at = url.indexOf('?')
  const raw = at < 0 ? url : url.slice(0, at)
  const query = at < 0 ? '' : url.slice(at + 1)
  if (CLEAN.test(raw)) return { path: raw, query }
  const decoded = percentDecode(pathOf(raw), 'path')
  if (decoded.ok === false) return undefined
  const path = posix.normalize(decoded.text.startsWith('/') ? decoded.text : `/${decoded.text}`)
  if (path === decoded.text) return { path, query }
  return { moved: escapePath(path) + (query === '' ? '' : `?${query}`) }
}

/** Proxies send the whole URL. */
function pathOf(raw: string): string {
  return raw.startsWith('/') ? raw : raw.replace(/^https?:\/\/[^/]*/i, '')
}

type Unescaped = { readonly ok: true; readonly text: string } | { readonly ok: false; readonly at: string }

/** Percent-decodes as Go's net/url does. `at` is the invalid escape. In a query, a plus sign is a space. */
function percentDecode(text: string, where: 'path' | 'query'): Unescaped {
  const spaced = where === 'query' && text.includes('+') ? text.replaceAll('+', ' ') : text
  if (!text.includes('%')) return { ok: true, text: spaced }
  const bad = /%(?![0-9a-fA-F]{2}).{0,2}/s.exec(text)
  if (bad) return { ok: false, at: bad[0] }
  const decode = (hex: string) => String.fromCharCode(Number.parseInt(hex.slice(1), 16))
  return { ok: true, text: spaced.replace(/%[0-9a-fA-F]{2}/g, decode) }
}

/** Escapes a path as Go's net/url does. */
function escapePath(path: string): string {
  return path.replace(
    /[^\w.~$&+,/:;=@-]/g,
    (unit) => `%${unit.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`,
  )
}

/** The first value of each name. The body takes precedence over the query. */
export type Form = ReadonlyMap<string, string>

type ParsedForm = { readonly form: Form; readonly fault: string | undefined }

const MAX_FORM_BYTES = 10 * 1024 * 1024
const EMPTY: ParsedForm = { form: new Map(), fault: undefined }

/**
 * Parameters from query and body, read as Go's `Request.ParseForm` reads them (net/http and mime of Go 1.19). `body` is
 * undefined unless the request has a form body.
 */
export function parseForm(query: string, body: string | undefined, mediaError: string | undefined): ParsedForm {
  if (query === '' && !body && mediaError === undefined) return EMPTY
  const form = new Map<string, string>()
  const bodyError = body === undefined ? undefined : readPairs(body, form)
  const queryError = readPairs(query, form)
  return { form, fault: mediaError ?? bodyError ?? queryError }
}

function readPairs(text: string, into: Map<string, string>): string | undefined {
  let problem: string | undefined
  for (const pair of text === '' ? [] : text.split('&')) {
    if (pair.includes(';')) {
      problem = 'invalid semicolon separator in query'
      continue
    }
    if (pair === '') continue
    const bad = readPair(pair, into)
    if (bad !== undefined) problem ??= invalidEscapeMessage(bad)
  }
  return problem
}

/** Returns the invalid escape, if any. */
function readPair(pair: string, into: Map<string, string>): string | undefined {
  const at = pair.indexOf('=')
  const name = percentDecode(at < 0 ? pair : pair.slice(0, at), 'query')
  if (!name.ok) return name.at
  const value = percentDecode(at < 0 ? '' : pair.slice(at + 1), 'query')
  if (!value.ok) return value.at
  if (!into.has(name.text)) into.set(name.text, value.text)
  return undefined
}

function invalidEscapeMessage(bad: string): string {
  return `invalid URL escape ${goQuote(bad)}`
}

/** The subset of Go's strconv.Quote that a three-byte escape needs. */
function goQuote(bytes: string): string {
  const text = Buffer.from(bytes, 'latin1').toString('utf8')
  if (!text.includes('\ufffd')) return Buffer.from(JSON.stringify(text), 'utf8').toString('latin1')
  const hex = (unit: string) => `\\x${unit.charCodeAt(0).toString(16)}`
  return JSON.stringify(bytes).replace(/[\u0080-\u00ff]/g, hex)
}

export interface Media {
  readonly isForm: boolean
  readonly fault: string | undefined
}

const TOKEN = "[!#$%&'*+.^_`|~0-9A-Za-z-]"
const PARAMETER = new RegExp(`^\\s*;\\s*(${TOKEN}+)\\s*=\\s*(?:${TOKEN}+|"(?:[^"\\\\]|\\\\.)*")`)
const PLAIN_FORM = 'application/x-www-form-urlencoded'

/** Parses a Content-Type. A malformed one is an error even without a body. */
export function readMedia(contentType: string | undefined): Media {
  if (contentType === PLAIN_FORM) return { isForm: true, fault: undefined }
  if (!contentType) return { isForm: false, fault: undefined }
  const end = contentType.indexOf(';')
  const type = (end < 0 ? contentType : contentType.slice(0, end)).trim().toLowerCase()
  const problem = checkMediaType(type) ?? (end < 0 ? undefined : checkMediaParameters(contentType.slice(end)))
  const isUsable = problem === undefined || problem === INVALID_PARAMETER
  return { isForm: isUsable && type === PLAIN_FORM, fault: problem }
}

const INVALID_PARAMETER = 'mime: invalid media parameter'

function checkMediaType(type: string): string | undefined {
  const [, main = '', rest = ''] = new RegExp(`^(${TOKEN}*)(.*)$`, 's').exec(type) ?? []
  if (main === '') return 'mime: no media type'
  if (rest === '') return undefined
  if (!rest.startsWith('/')) return 'mime: expected slash after first token'
  const [, sub = '', more = ''] = new RegExp(`^/(${TOKEN}*)(.*)$`, 's').exec(rest) ?? []
  if (sub === '') return 'mime: expected token after slash'
  return more === '' ? undefined : 'mime: unexpected content after media subtype'
}

function checkMediaParameters(text: string): string | undefined {
  const seen = new Set<string>()
  for (let rest = text; rest.trim() !== '' && rest.trim() !== ';'; ) {
    const match = PARAMETER.exec(rest)
    const name = match?.[1]?.toLowerCase()
    if (!match || name === undefined) return INVALID_PARAMETER
    if (seen.has(name)) return 'mime: duplicate parameter name'
    seen.add(name)
    rest = rest.slice(match[0].length)
  }
  return undefined
}

/**
 * Decodes an object as Go's encoding/json does, and throws `TypeError` where Go reports an error. Names are case
 * insensitive, and null means absent.
 */
export function fieldsOf(value: unknown): Record<string, unknown> {
  const sent: Record<string, unknown> = Object.create(null)
  if (value == null) return sent
  if (typeof value !== 'object' || Array.isArray(value)) throw new TypeError('expected an object')
  for (const [name, field] of Object.entries(value)) sent[name.toLowerCase()] = field
  return sent
}

export function stringOf(value: unknown): string {
  if (value == null) return ''
  if (typeof value !== 'string') throw new TypeError('expected a string')
  return value
}

export function stringsOf(value: unknown): readonly string[] | null {
  if (value == null) return null
  if (!Array.isArray(value)) throw new TypeError('expected an array')
  return value.map(stringOf)
}

const MAX_TOTAL_BYTES = 256 * 1024 * 1024

type Body = { readonly ok: true; readonly text: string } | { readonly ok: false; readonly why: 'large' | 'busy' }

export interface BodyReader {
  /** `done` is not called if the client disconnects first. */
  read(request: IncomingMessage, done: (body: Body) => void): void
}

/** Reads bodies up to the form size limit. Their total size is also bounded, to prevent memory exhaustion. */
export function createBodyReader(): BodyReader {
  let held = 0
  return {
    read: (request, done) => {
      const chunks: Buffer[] = []
      let bytes = 0
      let ended = false
      const end = (body: Body | undefined) => {
        if (ended) return
        ended = true
        held -= bytes
        request.off('data', take)
        if (body) done(body)
      }
      const take = (chunk: Buffer) => {
        chunks.push(chunk)
        bytes += chunk.length
        held += chunk.length
        if (bytes > MAX_FORM_BYTES) end({ ok: false, why: 'large' })
        else if (held > MAX_TOTAL_BYTES) end({ ok: false, why: 'busy' })
      }
      request.on('data', take)
      request.once('end', () => end({ ok: true, text: textOf(chunks) }))
      request.once('close', () => end(undefined))
    },
  }
}

function textOf(chunks: readonly Buffer[]): string {
  const [first] = chunks
  if (first === undefined) return ''
  return (chunks.length === 1 ? first : Buffer.concat(chunks)).toString('latin1')
}
