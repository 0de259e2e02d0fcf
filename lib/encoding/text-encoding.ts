/** Decodes users' files from UTF-8, or from UTF-16 as PowerShell and Notepad write it. */

/** Rejects a legacy code page, with the offending line and a suggested fix. */
export function decodeText(bytes: Uint8Array): string {
  const utf16 = utf16Of(bytes)
  if (utf16 !== undefined) return decodeUtf16(bytes, utf16)
  if (bytes.includes(0)) throw new Error('the file contains binary data, not text')
  const text = decodeUtf8(bytes)
  if (text === undefined) throw new Error(notUtf8(bytes))
  return text
}

/** Replaces invalid UTF-8 instead of rejecting it, for files in which only comments are likely to have any. */
export function decodeTextLeniently(bytes: Buffer): string {
  const utf16 = utf16Of(bytes)
  return utf16 === undefined ? bytes.toString('utf8') : decodeUtf16(bytes, utf16)
}

export function isUtf16(bytes: Uint8Array): boolean {
  return utf16Of(bytes) !== undefined
}

/** Detects UTF-16 by its byte order mark, or by the zero byte next to the first character, which is ASCII. */
function utf16Of(bytes: Uint8Array): 'utf-16le' | 'utf-16be' | undefined {
  const [first, second] = bytes
  if (first === undefined || second === undefined) return undefined
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'utf-16le'
  return (first === 0xfe && second === 0xff) || (first === 0 && second !== 0) ? 'utf-16be' : undefined
}

function decodeUtf16(bytes: Uint8Array, encoding: 'utf-16le' | 'utf-16be'): string {
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    throw new Error(`the file is neither UTF-8 nor valid ${encoding.toUpperCase()}: save it as UTF-8`)
  }
}

const STRICT = new TextDecoder('utf-8', { fatal: true })

function decodeUtf8(bytes: Uint8Array): string | undefined {
  try {
    return STRICT.decode(bytes)
  } catch {
    return undefined
  }
}

const NEWLINE = 0x0a

function notUtf8(bytes: Uint8Array): string {
  for (let [from, line] = [0, 1]; ; line++) {
    const end = bytes.indexOf(NEWLINE, from)
    const one = bytes.subarray(from, end < 0 ? bytes.length : end)
    if (end < 0 || decodeUtf8(one) === undefined) return codePageHint(line, one)
    from = end + 1
  }
}

function codePageHint(line: number, bytes: Uint8Array): string {
  const text = new TextDecoder('windows-1252').decode(bytes)
  const excerpt = /.{0,20}[^ -~\t].{0,20}/.exec(text)?.[0].trim()
  return `line ${line} is not valid UTF-8. In Windows-1252 it reads "${excerpt}": if that is correct, convert the file with iconv -f WINDOWS-1252 -t UTF-8; otherwise save it again as UTF-8`
}
