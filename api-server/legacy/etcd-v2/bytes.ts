/**
 * Keys and values may contain arbitrary bytes. This API represents them as "byte strings", with one character (U+0000
 * to U+00FF) per byte. String comparison, sorting and slicing then operate on bytes, and V8 stores one byte per
 * character. Byte strings are written to sockets and the store as `latin1`.
 */

/** Printable ASCII, except the characters that Go's JSON escapes: `"`, `\`, `<`, `>`, `&`. */
const PLAIN = /^[ !#-%'-;=?-[\]-~]*$/
const BEYOND_ASCII = /[\u0080-\u00ff]/
const ESCAPED = /[^ !#-%'-;=?-[\]-~\u007f-\u00ff]/g

const SHORT: Readonly<Record<string, string>> = { '"': '\\"', '\\': '\\\\', '\n': '\\n', '\r': '\\r', '\t': '\\t' }

/** Quotes a byte string as Go's encoding/json does. */
export function quote(bytes: string): string {
  if (PLAIN.test(bytes)) return `"${bytes}"`
  const text = BEYOND_ASCII.test(bytes) ? replaceInvalid(bytes) : bytes
  return `"${text.replace(ESCAPED, escapeUnit).replace(/\u00e2\u0080[\u00a8\u00a9]/g, escapeSeparator)}"`
}

function escapeUnit(unit: string): string {
  if (unit === INVALID) return '\\ufffd'
  return SHORT[unit] ?? `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
}

/** Go escapes U+2028 and U+2029, which older JavaScript treats as line terminators. */
function escapeSeparator(bytes: string): string {
  return bytes.endsWith('\u00a8') ? '\\u2028' : '\\u2029'
}

/** A placeholder for an invalid UTF-8 byte. It cannot occur in a byte string. */
const INVALID = '\uffff'

/** Well-formed UTF-8 sequences (RFC 3629, table 3-7 of Unicode), or any one byte. */
const SEQUENCES =
  /[^\x80-\xff]+|[\xc2-\xdf][\x80-\xbf]|(?:\xe0[\xa0-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]|\xed[\x80-\x9f])[\x80-\xbf]|(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf]{2}|[\x80-\xff]/g

/** Replaces each invalid byte with the placeholder that `escapeUnit` writes as `\ufffd`. */
function replaceInvalid(bytes: string): string {
  return bytes.replace(SEQUENCES, (sequence) =>
    sequence.length === 1 && sequence.charCodeAt(0) >= 0x80 ? INVALID : sequence,
  )
}

/** Encodes a Unicode string as a UTF-8 byte string. */
export function bytesOfText(text: string): string {
  return Buffer.from(text, 'utf8').toString('latin1')
}

export function encodeBytes(bytes: string): Uint8Array {
  return Buffer.from(bytes, 'latin1')
}

export function decodeBytes(value: Uint8Array): string {
  return Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString('latin1')
}
