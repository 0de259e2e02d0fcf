/**
 * Checks whether an nginx snippet only describes what the proxy does anyway. Such a snippet needs no configuration, so
 * no text of a snippet is ever rendered. Pure.
 */
import { quote } from '../problem.ts'
import { NGINX } from './option.ts'

/** Matches the annotations of ingress-nginx and of NGINX's own controller, and the plural that many charts use. */
const SNIPPET_KEY = /^(?:nginx\.ingress\.kubernetes\.io|nginx\.org)\/(?:configuration|server|location)-snippets?$/
const MAX_SNIPPET_LENGTH = 8_192

/** The values that the proxy sends to the backend, by the header's name in lowercase. */
const REQUEST_HEADERS: ReadonlyMap<string, readonly string[]> = new Map([
  ['upgrade', ['$http_upgrade', 'websocket']],
  ['connection', ['upgrade', '$connection_upgrade', '$http_connection', 'keep-alive', '']],
  ['host', ['$host', '$http_host', '$best_http_host']],
  ['x-forwarded-host', ['$host', '$http_host', '$best_http_host']],
  ['x-forwarded-for', ['$remote_addr', '$proxy_add_x_forwarded_for']],
  ['x-real-ip', ['$remote_addr']],
  ['x-forwarded-proto', ['$scheme', '$pass_access_scheme']],
  ['x-forwarded-port', ['$server_port', '$pass_port']],
  ['sec-websocket-key', ['$http_sec_websocket_key']],
  ['sec-websocket-version', ['$http_sec_websocket_version']],
  ['sec-websocket-protocol', ['$http_sec_websocket_protocol']],
  ['sec-websocket-extensions', ['$http_sec_websocket_extensions']],
])

/** The proxy speaks HTTP/1.1 to endpoints, streams bodies, and neither caches nor compresses them. */
const SETTINGS: ReadonlySet<string> = new Set([
  'proxy_http_version 1.1',
  'proxy_buffering off',
  'proxy_request_buffering off',
  'proxy_redirect off',
  'proxy_cache off',
  'proxy_cache_bypass $http_upgrade',
  'proxy_no_cache $http_upgrade',
  'gzip off',
])

/** The annotations that do the work of common directives. */
const REPLACEMENTS: ReadonlyMap<string, string> = new Map([
  ['proxy_connect_timeout', 'proxy-connect-timeout'],
  ['proxy_read_timeout', 'proxy-read-timeout'],
  ['proxy_send_timeout', 'proxy-send-timeout'],
  ['proxy_buffer_size', 'proxy-buffer-size'],
  ['client_max_body_size', 'proxy-body-size'],
  ['allow', 'whitelist-source-range'],
  ['rewrite', 'rewrite-target'],
])
const RESPONSE_HEADER_DIRECTIVES = ['add_header', 'more_set_headers']

export function isSnippetKey(key: string): boolean {
  return SNIPPET_KEY.test(key)
}

export interface UnsupportedPart {
  readonly description: string
  readonly fix: string
}

/** Returns the first part of the snippet that the proxy does not fulfill, if any. */
export function findUnsupportedPart(snippet: string): UnsupportedPart | undefined {
  const statements = snippet.length > MAX_SNIPPET_LENGTH ? undefined : parseStatements(snippet)
  if (statements === undefined)
    return { description: 'text that is too long or not valid nginx syntax', fix: 'correct or remove it' }
  const words = statements.find((statement) => !isFulfilled(statement))?.words
  if (words === undefined) return undefined
  return { description: `the unsupported directive ${quote(words.join(' '))}`, fix: suggestFix(words[0] ?? '') }
}

function suggestFix(directive: string): string {
  const replacement = REPLACEMENTS.get(directive)
  if (replacement) return `replace it with the annotation ${NGINX}${replacement}`
  if (RESPONSE_HEADER_DIRECTIVES.includes(directive))
    return 'remove it and set the header in the application; only CORS and HSTS headers have annotations'
  return 'remove it, or set spec.ingressClassName to a controller that supports it'
}

interface Statement {
  readonly words: readonly string[]
  /** The number of statements directly inside its block. Undefined for a simple directive. */
  children?: number
}

function isFulfilled({ words, children }: Statement): boolean {
  const [directive, header = '', value = ''] = words
  // An empty location hides its paths from the backend, which is a way to restrict access.
  if (children !== undefined) return directive === 'location' && children > 0
  if (directive !== 'proxy_set_header') return SETTINGS.has(words.join(' '))
  const sentValues = REQUEST_HEADERS.get(header.toLowerCase()) ?? []
  return words.length === 3 && sentValues.includes(value.toLowerCase())
}

/** Returns all statements in the order of the text, or undefined for invalid syntax. */
function parseStatements(snippet: string): Statement[] | undefined {
  const clauses = splitClauses(snippet)
  if (clauses === undefined) return undefined
  const statements: Statement[] = []
  const openBlocks: Statement[] = []
  for (const { words, terminator } of clauses) {
    if (terminator === '}') {
      if (words.length > 0 || openBlocks.pop() === undefined) return undefined
      continue
    }
    const statement: Statement = terminator === '{' ? { words, children: 0 } : { words }
    const parent = openBlocks.at(-1)
    if (parent) parent.children = (parent.children ?? 0) + 1
    if (terminator === '{') openBlocks.push(statement)
    statements.push(statement)
  }
  return openBlocks.length === 0 ? statements : undefined
}

interface Clause {
  readonly words: readonly string[]
  /** `;`, `{` or `}`. */
  readonly terminator: string
}

/** Whitespace, a comment, a terminator, or a word with or without quotes. nginx starts a comment only between words. */
const TOKEN = /[ \t\r\n]+|#[^\n]*|([;{}])|"([^"]*)"|'([^']*)'|([^ \t\r\n;{}"']+)/y
const WORD_END = /^[ \t\r\n;{]$/
/** An escape that changes how nginx splits words could hide a directive from this parser. */
const UNSUPPORTED_ESCAPE = /\\[^.\w/]/

/** Undefined for invalid syntax. */
function splitClauses(snippet: string): Clause[] | undefined {
  if (UNSUPPORTED_ESCAPE.test(snippet)) return undefined
  const clauses: Clause[] = []
  let words: string[] = []
  for (let offset = 0; offset < snippet.length; offset = TOKEN.lastIndex) {
    TOKEN.lastIndex = offset
    const match = TOKEN.exec(snippet)
    if (match === null) return undefined
    const [, terminator, doubleQuoted, singleQuoted, bare] = match
    const word = doubleQuoted ?? singleQuoted ?? bare
    if (word !== undefined) {
      if (!WORD_END.test(snippet.charAt(TOKEN.lastIndex))) return undefined
      words.push(word)
    } else if (terminator !== undefined) {
      clauses.push({ words, terminator })
      words = []
    }
  }
  return words.length === 0 ? clauses : undefined
}
