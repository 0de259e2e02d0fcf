/**
 * The string formats that Kubernetes validates in custom resources (kube-openapi's strfmt). Others, such as `int32`,
 * are ignored. Input length is bounded, because some of these regular expressions backtrack.
 */
import { isIP } from 'node:net'
import { fullFormats } from 'ajv-formats/dist/formats.js'
import { isRequestUri } from './cel/functions/url.ts'

/** No value of these formats is longer. */
const MAX_TEXT_LENGTH = 4096

type TextCheck = (text: string) => boolean

function ajvFormat(name: keyof typeof fullFormats): TextCheck {
  const format = fullFormats[name]
  if (format instanceof RegExp) return (text) => format.test(text)
  const check = typeof format === 'object' ? format.validate : format
  if (typeof check !== 'function') throw new Error(`ajv-formats has no check for ${name}`)
  return (text) => check(text as never) === true
}

const pattern =
  (regex: RegExp): TextCheck =>
  (text) =>
    regex.test(text)

const uuidOf = (version: string, variant = '[0-9a-f]'): TextCheck =>
  pattern(new RegExp(`^[0-9a-f]{8}-?[0-9a-f]{4}-?${version}[0-9a-f]{3}-?${variant}[0-9a-f]{3}-?[0-9a-f]{12}$`, 'i'))

const ATOM = String.raw`[\w!#$%&'*+/=?^\x60{|}~\u0080-\u{10ffff}-]+`
const QUOTED = String.raw`"(?:[^"\\]|\\.)*"`
const MAILBOX = new RegExp(String.raw`^(?:${ATOM}(?:\.${ATOM})*|${QUOTED})@${ATOM}(?:\.${ATOM})*$`, 'u')
const DISPLAY_NAME = new RegExp(String.raw`^(?:[\s.]|${ATOM.slice(0, -1)})*$|^${QUOTED}$`, 'u')

/**
 * Letters and symbols of any script. As in Kubernetes, a single-label name may have a dash only after its first letter.
 */
const LETTER = String.raw`[a-zA-Z0-9\p{S}\p{L}]`
const LABEL = String.raw`${LETTER}(?:[a-zA-Z0-9\p{S}\p{L}-]{0,61}${LETTER})?`

const HOSTNAME = new RegExp(
  String.raw`^(?:${LETTER}-?${LETTER}{0,62}|(?:${LABEL}\.)+${LETTER}(?:-?${LETTER}){1,62})$`,
  'u',
)
const TIME = /^(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d+)?(?:z|[+-]\d{2}:\d{2})$/i
/** 6, 8 or 20 bytes, in groups of two or four digits. */
const MAC =
  /^[0-9a-f]{2}([:-])(?:[0-9a-f]{2}\1){4}(?:(?:[0-9a-f]{2}\1){2}|(?:[0-9a-f]{2}\1){14})?[0-9a-f]{2}$|^(?:[0-9a-f]{4}\.){2}(?:[0-9a-f]{4}\.|(?:[0-9a-f]{4}\.){7})?[0-9a-f]{4}$/i

const TEXT_FORMATS: Readonly<Record<string, TextCheck>> = {
  bsonobjectid: pattern(/^[0-9a-f]{24}$/i),
  uri: isRequestUri,
  email: isEmail,
  hostname: isHostname,
  // An IPv4-mapped IPv6 address satisfies both formats.
  ipv4: (text) => ipVersion(text) !== 0 && text.includes('.'),
  ipv6: (text) => ipVersion(text) === 6,
  cidr: isCidr,
  mac: pattern(MAC),
  uuid: uuidOf('[0-9a-f]'),
  uuid3: uuidOf('3'),
  uuid4: uuidOf('4', '[89ab]'),
  uuid5: uuidOf('5', '[89ab]'),
  isbn: (text) => isIsbn10(text) || isIsbn13(text),
  isbn10: isIsbn10,
  isbn13: isIsbn13,
  creditcard: isCreditCard,
  ssn: pattern(/^\d{3}[- ]?\d{2}[- ]?\d{4}$/),
  hexcolor: pattern(/^#?([0-9a-f]{3}|[0-9a-f]{6})$/i),
  rgbcolor: isRgbColor,
  password: () => true,
  date: ajvFormat('date'),
  datetime: isDateTime,
  duration: (text) => durationNanos(text) !== undefined,
}

/** Not subject to MAX_TEXT_LENGTH, so it must not backtrack. */
function isBase64(text: string): boolean {
  if (text === '' || text.length % 4 !== 0) return false
  const body = text.replace(/={1,2}$/, '')
  return !/[^A-Za-z0-9+/]/.test(body)
}

/** The validator for a format name, ignoring dashes. */
export function formatFor(name: string): TextCheck | undefined {
  const plain = name.replaceAll('-', '')
  if (plain === 'byte') return isBase64
  const check = Object.hasOwn(TEXT_FORMATS, plain) ? TEXT_FORMATS[plain] : undefined
  return check && ((text) => text.length <= MAX_TEXT_LENGTH && check(text))
}

/** `me@here`, or `Me <me@here>`. */
function isEmail(text: string): boolean {
  const [, displayName = '', mailbox = text] = /^([^<]*)<([^>]*)>\s*$/.exec(text) ?? []
  return DISPLAY_NAME.test(displayName.trim()) && MAILBOX.test(mailbox.trim())
}

function isHostname(text: string): boolean {
  const isShort = Buffer.byteLength(text) <= 255 && text.split('.').every((label) => Buffer.byteLength(label) <= 63)
  return isShort && HOSTNAME.test(text)
}

function isDateTime(text: string): boolean {
  const [date = '', time = '', more] = text.split(/t/i)
  return more === undefined && ajvFormat('date')(date) && TIME.test(time)
}

/** 4, 6, or 0 for an invalid address or one with a zone. */
function ipVersion(text: string): number {
  return text.includes('%') ? 0 : isIP(text)
}

function isCidr(text: string): boolean {
  const [address = '', bits = '', more] = text.split('/')
  const version = ipVersion(address)
  return more === undefined && version !== 0 && /^\d{1,3}$/.test(bits) && Number(bits) <= (version === 4 ? 32 : 128)
}

function isIsbn10(text: string): boolean {
  const digits = text.replace(/[- ]/g, '')
  if (!/^\d{9}[\dXx]$/.test(digits)) return false
  const sum = [...digits].reduce((total, one, i) => total + (10 - i) * (/x/i.test(one) ? 10 : Number(one)), 0)
  return sum % 11 === 0
}

function isIsbn13(text: string): boolean {
  const digits = text.replace(/[- ]/g, '')
  if (!/^\d{13}$/.test(digits)) return false
  return [...digits].reduce((total, one, i) => total + (i % 2 === 0 ? 1 : 3) * Number(one), 0) % 10 === 0
}

function isCreditCard(text: string): boolean {
  const digits = text.replace(/[- ]/g, '')
  if (!/^\d{12,19}$/.test(digits)) return false
  const sum = [...digits].reverse().reduce((total, one, i) => {
    const value = Number(one) * (i % 2 === 0 ? 1 : 2)
    return total + (value > 9 ? value - 9 : value)
  }, 0)
  return sum % 10 === 0
}

function isRgbColor(text: string): boolean {
  const found = /^rgb\(\s*(\d{1,3})\s*,\s*(\d{1,3})\s*,\s*(\d{1,3})\s*\)$/.exec(text)
  return found?.slice(1).every((one) => Number(one) <= 255) ?? false
}

/** Nanoseconds in each unit of Go's durations. */
const GO_UNITS: Readonly<Record<string, bigint>> = {
  ns: 1n,
  us: 1_000n,
  µs: 1_000n,
  μs: 1_000n,
  ms: 1_000_000n,
  s: 1_000_000_000n,
  m: 60_000_000_000n,
  h: 3_600_000_000_000n,
}
/** The Greek letter is escaped, or V8 would store the source of its whole chunk with two bytes per character. */
const GO_PART = /(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|\u03bcs|ms|s|m|h)/y

/** Scala's units: short forms match whole words, and long forms match by prefix. */
const SCALA_UNITS: readonly (readonly [unit: RegExp, nanos: bigint])[] = [
  [/^(ns$|nano)/i, 1n],
  [/^(us$|µs$|micro)/i, 1_000n],
  [/^(ms$|milli)/i, 1_000_000n],
  [/^(s$|sec)/i, 1_000_000_000n],
  [/^(m$|min)/i, 60_000_000_000n],
  [/^(h$|hr$|hour)/i, 3_600_000_000_000n],
  [/^(d$|day)/i, 86_400_000_000_000n],
  [/^(w$|wk$|week)/i, 604_800_000_000_000n],
]

/** Go's duration (`1h30m`, `-1.5s`) or Scala's (`22 ns`, `3 days`) in nanoseconds; undefined when it is neither. */
export function durationNanos(text: string): bigint | undefined {
  return text.length > 100 ? undefined : (goDuration(text) ?? inInt64(scalaDuration(text)))
}

const inInt64 = (nanos: bigint | undefined): bigint | undefined =>
  nanos !== undefined && BigInt.asIntN(64, nanos) === nanos ? nanos : undefined

export function goDuration(text: string): bigint | undefined {
  if (text.length > 100) return undefined
  const unsigned = text.replace(/^[+-]/, '')
  if (unsigned === '0') return 0n
  let nanos = 0n
  GO_PART.lastIndex = 0
  for (let at = 0; at < unsigned.length; at = GO_PART.lastIndex) {
    const [, count = '', unit = ''] = GO_PART.exec(unsigned) ?? []
    if (unit === '') return undefined
    const [whole = '', fraction = ''] = count.split('.')
    nanos += (BigInt(whole + fraction) * (GO_UNITS[unit] ?? 0n)) / 10n ** BigInt(fraction.length)
  }
  if (unsigned === '') return undefined
  return inInt64(text.startsWith('-') ? -nanos : nanos)
}

/** Unknown units are ignored if at least one unit is known. */
function scalaDuration(text: string): bigint | undefined {
  if (!/^\s*(?:\d+\s*[A-Za-zµ]+\s*)+$/.test(text)) return undefined
  const parts = [...text.trim().matchAll(/(\d+)\s*([A-Za-zµ]+)\s*/gy)].flatMap(([, count = '', word = '']) => {
    const nanos = SCALA_UNITS.find(([unit]) => unit.test(word))?.[1]
    return nanos === undefined ? [] : [BigInt(count) * nanos]
  })
  return parts.length === 0 ? undefined : parts.reduce((sum, part) => sum + part, 0n)
}
