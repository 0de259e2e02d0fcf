/** Detects the format of user data from its first line, or from the keys that mark Ignition and Butane. */
import { gunzipSync } from 'node:zlib'
import { decodeText } from '../../lib/encoding/text-encoding.ts'

const HEADER = '#cloud-config'
/** Limit after decompression. Metadata services provide at most 64 KiB. */
export const MAX_BYTES = 16 * 1024 * 1024

type UserData =
  | { readonly is: 'cloud-config' | 'ignition' | 'script'; readonly text: string }
  | { readonly is: 'empty' }
  /** `column` is 1-based, on the first line. */
  | { readonly is: 'unknown'; readonly column: number; readonly why: string }

/** Decompresses gzipped input first. */
export function detectFormat(bytes: Buffer): UserData {
  const unpacked = decompress(bytes)
  if (unpacked === undefined)
    return unknown('the file begins like gzip data and cannot be decompressed: compress it again')
  if (unpacked.length > MAX_BYTES) return unknown(`the file has more than ${MAX_BYTES / 1024 / 1024} MiB`)
  const decoded = textOf(unpacked)
  if (decoded instanceof Error) return unknown(decoded.message)
  // A script with Unix line endings may contain carriage returns as data.
  if (/^#![^\r\n]*(\n|$)/.test(decoded)) return { is: 'script', text: decoded }
  // A document marker above the header becomes a comment, which preserves line numbers.
  const text = decoded.replaceAll(/\r\n?/g, '\n').replace(/^---[ \t]*\n(?=#cloud-config)/, `${HEADER}\n`)
  if (text.trim() === '') return text.includes('\n') ? unknown(FIRST_LINE) : { is: 'empty' }
  if (text.startsWith('#!')) return { is: 'script', text }
  if (isIgnition(text)) return { is: 'ignition', text }
  if (!text.startsWith(HEADER) && /^(passwd|storage|systemd):/m.test(text)) return unknown(NO_VARIANT)
  const [first = ''] = text.split('\n')
  if (first.trimEnd() === HEADER && first.startsWith(HEADER)) return { is: 'cloud-config', text }
  return unknown(whyUnknown(first), first.startsWith(HEADER) ? HEADER.length + 1 : 1)
}

const FIRST_LINE = `the first line must be ${HEADER}`

const NO_VARIANT =
  'this looks like Butane without a variant, or a Container Linux Config: begin with "variant: flatcar" and "version: 1.0.0"'

/** Includes Butane, even below a #cloud-config line, which is only a comment there. */
function isIgnition(text: string): boolean {
  if (text.trimStart().startsWith('{')) return /"(ignition|ignitionVersion|variant)"\s*:/.test(text)
  return /^["']?variant["']?:/m.test(text) && !/^(coreos|write[-_]files):/m.test(text)
}

function unknown(why: string, column = 1): UserData {
  return { is: 'unknown', column, why }
}

/** Keeps a UTF-8 byte-order mark so that it is reported: other tools do not recognize such a file. */
function textOf(bytes: Buffer): string | Error {
  try {
    return bytes.indexOf('\ufeff') === 0 ? bytes.toString() : decodeText(bytes)
  } catch (error) {
    return error as Error
  }
}

function decompress(bytes: Buffer): Buffer | undefined {
  if (bytes[0] !== 0x1f || bytes[1] !== 0x8b) return bytes
  try {
    return gunzipSync(bytes, { maxOutputLength: MAX_BYTES + 1 })
  } catch {
    return undefined
  }
}

/** Common wrong headers, most specific first. */
const HEADER_HINTS: readonly (readonly [RegExp, string])[] = [
  [/^\s*$/, `${FIRST_LINE}: delete the blank line above it`],
  [/^\ufeff/, 'the file begins with a byte-order mark, which editors do not show: save it as UTF-8 without one'],
  [/^\s+#cloud-config/, `${FIRST_LINE}: delete the space before it`],
  [/^#\s+cloud-config\s*$/, `${FIRST_LINE}: delete the space after #`],
  [/^#cloud-config\s/, `${FIRST_LINE}: delete the text after it`],
  [/^#cloud-config\s*$/i, `${FIRST_LINE}, in lowercase`],
  [/^#cloud-boothook/, 'boothooks are not supported: write a unit that runs Before=network-pre.target'],
  [/^#include/, '#include is not supported: put the text itself here, or fetch it with cloud-config-url='],
  [/^#cloud-config-archive/, 'archives are not supported: write one cloud-config'],
  [/^(content-type|mime-version|from|received):/i, 'MIME multipart is not supported: write one cloud-config'],
  [/^##\s*template:/, 'templates are not rendered here: render this one first, and begin with #cloud-config'],
  [/^\s*\{/, `the file is JSON without the key "ignition": ${FIRST_LINE}, and JSON may follow it`],
]

function whyUnknown(first: string): string {
  return HEADER_HINTS.find(([pattern]) => pattern.test(first))?.[1] ?? `${FIRST_LINE}: it is missing`
}
