/**
 * JSON with Kubernetes' 64-bit integers. Integers beyond 2^53 become bigints and all other numbers stay numbers, so
 * each value has one representation and equality works.
 *
 * Use `parseJson` and `toJson` for anything that may contain users' numbers. Without such integers they behave like
 * JSON.parse and JSON.stringify.
 */

/** Every integer beyond 2^53 has at least this many digits. */
const LONG = 16
const INTEGER = new RegExp(String.raw`(?<![\w.+-])-?[1-9]\d{${LONG - 1},}(?![\w.+]|\s*:)`, 'g')

/** An unguessable prefix that marks an integer while it passes through JSON as a string. */
const MARK = `int64 ${crypto.randomUUID()} `
const MARKED = new RegExp(`"${MARK}(-?\\d+)"`, 'g')

/** Throws the SyntaxError of JSON.parse. */
export function parseJson(text: string): unknown {
  const marked = hasLongNumber(text) ? markIntegers(text) : text
  if (marked === text) return JSON.parse(text)
  try {
    return unmarked(JSON.parse(marked))
  } catch {
    return JSON.parse(text) // throws with the position in the original text
  }
}

/** Checks every `LONG`th character, since any run of `LONG` digits must include one. */
function hasLongNumber(text: string): boolean {
  for (let at = 0; at < text.length; at += LONG) {
    if (!isDigit(text, at)) continue
    let [from, to] = [at, at + 1]
    while (isDigit(text, from - 1)) from--
    while (isDigit(text, to)) to++
    if (to - from >= LONG) return true
  }
  return false
}

function isDigit(text: string, at: number): boolean {
  const code = text.charCodeAt(at)
  return code >= 0x30 && code <= 0x39
}

function markIntegers(text: string): string {
  const pieces: string[] = []
  let done = 0
  let [nextString, lastEnd] = [text.indexOf('"'), -1]
  for (const { 0: digits, index } of text.matchAll(INTEGER)) {
    while (nextString >= 0 && nextString < index) {
      lastEnd = endOfString(text, nextString)
      nextString = text.indexOf('"', lastEnd + 1)
    }
    if (index < lastEnd || typeof parseNumber(digits) === 'number') continue
    pieces.push(text.slice(done, index), `"${MARK}${digits}"`)
    done = index + digits.length
  }
  return pieces.join('') + text.slice(done)
}

/** The index of the closing quote of the string at `start`, or the text's length if unterminated. */
export function endOfString(text: string, start: number): number {
  let end = text.indexOf('"', start + 1)
  while (end > 0 && isEscaped(text, end)) end = text.indexOf('"', end + 1)
  return end < 0 ? text.length : end
}

function isEscaped(text: string, at: number): boolean {
  let backslashes = 0
  while (text[at - 1 - backslashes] === '\\') backslashes++
  return backslashes % 2 === 1
}

/** Mutates the parsed value in place, which is much faster than a reviver. */
function unmarked(value: unknown): unknown {
  if (typeof value === 'string') return value.startsWith(MARK) ? BigInt(value.slice(MARK.length)) : value
  if (value === null || typeof value !== 'object') return value
  const members = value as Record<string, unknown>
  for (const key of Object.keys(members)) {
    const inside = members[key]
    const plain = unmarked(inside)
    if (plain !== inside) members[key] = plain
  }
  return value
}

export function parseNumber(text: string): number | bigint {
  const value = Number(text)
  if (Number.isSafeInteger(value) || !/^-?\d{16,19}$/.test(text)) return value
  const integer = BigInt(text)
  return BigInt.asIntN(64, integer) === integer ? integer : value
}

/** JSON.stringify with bigint support. */
export function toJson(value: unknown, indent?: number): string {
  try {
    return JSON.stringify(value, undefined, indent)
  } catch (error) {
    // A bigint causes a TypeError. Any other cause throws again below.
    if (!(error instanceof TypeError)) throw error
    const mark = (_: string, inside: unknown) => (typeof inside === 'bigint' ? `${MARK}${inside}` : inside)
    return JSON.stringify(value, mark, indent).replace(MARKED, '$1')
  }
}

/** Serializes with sorted keys, so that equal values give equal text. */
export function canonicalJson(value: unknown): string {
  return toJson(inOrder(value))
}

function inOrder(value: unknown): unknown {
  if (value === null || typeof value !== 'object') return value
  if (Array.isArray(value)) return value.map(inOrder)
  const entries = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))
  return Object.fromEntries(entries.map(([key, inside]) => [key, inOrder(inside)]))
}

/** Whether a value is a 64-bit integer. Exact doubles qualify: `1.0` and `1e3`, but not `1e17`. */
export function isInteger(value: unknown): value is number | bigint {
  return typeof value === 'bigint' || Number.isSafeInteger(value)
}

/** Deep equality that ignores null members, which the server does not store. */
export function equalsIgnoringNulls(one: unknown, other: unknown): boolean {
  if (one === other) return true
  if (one === null || other === null || typeof one !== 'object' || typeof other !== 'object')
    return (one ?? undefined) === (other ?? undefined)
  if (Array.isArray(one) || Array.isArray(other))
    return (
      Array.isArray(one) &&
      Array.isArray(other) &&
      one.length === other.length &&
      one.every((inside, at) => equalsIgnoringNulls(inside, other[at]))
    )
  const left = one as Record<string, unknown>
  const right = other as Record<string, unknown>
  for (const key in left)
    if (!equalsIgnoringNulls(left[key], Object.hasOwn(right, key) ? right[key] : undefined)) return false
  for (const key in right) if (!Object.hasOwn(left, key) && (right[key] ?? undefined) !== undefined) return false
  return true
}

/** Returns undefined unless the text is a JSON object or array. */
export function tryParseObject(text: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(text)
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : undefined
  } catch {
    return undefined
  }
}
