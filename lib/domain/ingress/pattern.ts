/**
 * Translates users' regular expressions for HAProxy's PCRE2. An expression that it cannot compile would stop all
 * changes of the shared proxy, so only the syntax that PCRE2 and JavaScript have in common is accepted. Pure.
 */

export interface Pattern {
  /** ASCII without quotes or spaces. */
  readonly source: string
  /** The text, in lower case, with which every match begins. */
  readonly prefix: string
  /** The pattern is nothing but its prefix. */
  readonly isLiteral: boolean
}

export const PATTERN_SYNTAX =
  'a regular expression without backreferences, lookbehind, named groups, POSIX classes or large repeats of groups'

const MAX_BYTES = 2_048
const MAX_GROUPS = 50
/** PCRE2 copies a group for each counted repeat, and limits the size of the result. */
const MAX_COPIES = 100
const MAX_EXPANDED_BYTES = 4_096
/** Bounds the backtracking for one request. */
export const MAX_STEPS = 10_000

// bounded input: at most MAX_BYTES, and the sticky flag ends the search at the first failure
const TOKEN =
  /\\[\W_dDwWsSbB]|\[(?!\^\])(?:\\[\W_dDwWsS]|[^\\[\]])+\]|\((?:\?[:=!]|(?!\?))|\{\d{1,3}(?:,\d{0,3})?\}|[^\\[(]/gy
const isShorthand = (token = '') => /^\\[a-z]$/i.test(token)
const isOperator = (token: string) => isShorthand(token) || /^[[().*+?|^$]|^\{./.test(token)
const bytesOf = (text: string) => Buffer.from(text).toString('latin1')
const escapeBytes = (bytes: string) =>
  bytes.replace(/[^\w/]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`)

export const literalPattern = (text: string): Pattern => ({
  source: escapeBytes(bytesOf(text)),
  prefix: bytesOf(text).toLowerCase(),
  isLiteral: true,
})

/** Undefined if the expression is invalid or unsupported. */
export function compilePattern(text: string): Pattern | undefined {
  const ignoresCase = text.startsWith('(?i)')
  const bytes = bytesOf(ignoresCase ? text.slice(4) : text)
  const tokens: string[] = (bytes.length <= MAX_BYTES && bytes.match(TOKEN)) || []
  const copies = tokens.reduce((product, token, at) => {
    const counts = tokens[at - 1] === ')' && /^\{./.test(token) ? token.slice(1, -1).split(',').map(Number) : []
    return product * Math.max(1, ...counts)
  }, 1)
  const isSmall = copies <= MAX_COPIES && copies * bytes.length <= MAX_EXPANDED_BYTES
  if (tokens.join('') !== bytes || !isSmall || tokens.filter((token) => token === ')').length > MAX_GROUPS)
    return undefined
  const source = tokens.map(translate).join('')
  try {
    new RegExp(source)
  } catch {
    return undefined
  }
  return {
    source: ignoresCase ? `(?i:${source})` : source,
    prefix: prefixOf(tokens),
    isLiteral: !tokens.some(isOperator),
  }
}

function translate(token: string): string {
  if (!isOperator(token)) return escapeBytes(token.slice(-1))
  if (!token.startsWith('[')) return token
  const items = token.slice(1, -1).match(/\\?./gs) ?? []
  const translated = items.map((item, at) => {
    const isRange = item === '-' && !isShorthand(items[at - 1]) && !isShorthand(items[at + 1])
    return isRange || isShorthand(item) || (item === '^' && at === 0) ? item : escapeBytes(item.slice(-1))
  })
  return `[${translated.join('')}]`
}

function prefixOf(tokens: readonly string[]): string {
  let depth = 0
  for (const token of tokens) {
    depth += token.startsWith('(') ? 1 : token === ')' ? -1 : 0
    if (token === '|' && depth === 0) return ''
  }
  const end = tokens.findIndex((token, at) => isOperator(token) || /^[*?]|^\{./.test(tokens[at + 1] ?? ''))
  const literals = end < 0 ? tokens : tokens.slice(0, end)
  return literals.map((token) => token.slice(-1).toLowerCase()).join('')
}

/** Matches at the start of the subject. A match that exceeds `steps` fails. */
export const anchored = (source: string, steps = 2 * MAX_STEPS): string => `(*LIMIT_MATCH=${steps})(?s)^(?:${source})`
