/**
 * Parses unit file syntax as systemd does: sections merge by name, keys repeat, an empty assignment resets a key, and a
 * trailing backslash joins lines, skipping comments. Input that systemd ignores yields a warning, and input that it
 * rejects throws a UnitFileError. Keys are not interpreted.
 */

const MAX_FILE_BYTES = 1024 * 1024
const MAX_LINE_CHARS = 64 * 1024

export interface UnitEntry {
  readonly section: string
  readonly key: string
  readonly value: string
  /** The first line of the entry, starting at 1. */
  readonly line: number
}

export interface UnitFileWarning {
  readonly line: number
  readonly message: string
}

export interface UnitSections {
  /** Section names in order of first appearance. */
  readonly sections: readonly string[]
  /** All assignments in order, including empty ones. */
  readonly entries: readonly UnitEntry[]
  readonly warnings: readonly UnitFileWarning[]
  /** The effective value of a single-valued key, or undefined if it is absent or reset. */
  last(section: string, key: string): string | undefined
  /** All values of a list key since it was last reset. */
  all(section: string, key: string): readonly string[]
}

/** A syntax error that invalidates the whole file. `line` starts at 1. */
export class UnitFileError extends Error {
  readonly line: number
  /** The message without the position. */
  readonly detail: string

  constructor(line: number, message: string, where = '') {
    super(`${where}line ${line}: ${message}`)
    this.line = line
    this.detail = message
  }

  /** Returns a copy whose message names the file. */
  withFileName(file: string): UnitFileError {
    return new UnitFileError(this.line, this.detail, `${file}, `)
  }
}

/** A unit file and its drop-ins, in the order in which they apply. */
export interface UnitTexts {
  readonly content: string
  readonly dropIns?: readonly { readonly name: string; readonly content: string }[] | undefined
}

export function parseUnitFile(text: string): UnitSections {
  return parseUnit({ content: text })
}

/** Merges as systemd does: each file starts outside any section, and later assignments follow earlier ones. */
export function parseUnit({ content, dropIns = [] }: UnitTexts): UnitSections {
  const parts = [parseText(content), ...dropIns.map((dropIn) => parseDropIn(dropIn))]
  const entries = parts.flatMap((part) => part.entries)
  return {
    sections: [...new Set(parts.flatMap((part) => part.sections))],
    entries,
    warnings: parts.flatMap((part) => part.warnings),
    ...lookups(entries),
  }
}

function parseDropIn({ name, content }: { readonly name: string; readonly content: string }): ParsedText {
  try {
    return parseText(content)
  } catch (error) {
    throw error instanceof UnitFileError ? error.withFileName(`drop-in ${name}`) : error
  }
}

type ParsedText = Pick<UnitSections, 'sections' | 'entries' | 'warnings'>

function parseText(text: string): ParsedText {
  // Encodes only text that could exceed the limit: a UTF-16 code unit takes at most three bytes.
  const isTooLong = text.length > MAX_FILE_BYTES / 3 && new TextEncoder().encode(text).length > MAX_FILE_BYTES
  if (isTooLong) throw new UnitFileError(1, `file is larger than ${MAX_FILE_BYTES} bytes`)
  const sections = new Set<string>()
  const entries: UnitEntry[] = []
  const warnings: UnitFileWarning[] = []
  let section = ''
  for (const { line, text: content } of logicalLines(text, warnings)) {
    if (content.startsWith('[')) {
      section = sectionName(content, line)
      sections.add(section)
      continue
    }
    const entry = assignment(content, section, line)
    if ('message' in entry) warnings.push(entry)
    else entries.push(entry)
  }
  return { sections: [...sections], entries, warnings }
}

function lookups(entries: readonly UnitEntry[]): Pick<UnitSections, 'last' | 'all'> {
  const all = (section: string, key: string) => {
    const values = entries.filter((entry) => entry.section === section && entry.key === key).map(({ value }) => value)
    return values.slice(values.lastIndexOf('') + 1)
  }
  return { all, last: (section, key) => all(section, key).at(-1) }
}

/** Yields lines with continuations joined by a space, omitting comments and blank lines. */
function* logicalLines(
  text: string,
  warnings: UnitFileWarning[],
): Generator<{ readonly line: number; readonly text: string }> {
  let joined: string | undefined
  let start = 0
  const lines = text.split(/\r\n|\n|\r/)
  for (const [index, raw] of lines.entries()) {
    const line = index + 1
    if (raw.includes('\0')) throw new UnitFileError(line, 'NUL byte')
    if (/^\s*[#;]/.test(raw)) continue
    if (joined === undefined) start = line
    const message = checkContinuation(raw, joined !== undefined, lines[index + 1])
    if (message !== undefined) warnings.push({ line, message })
    const before: string = joined ?? ''
    const part: string = joined === undefined ? raw.trimStart() : raw
    const whole = before + part
    if (whole.length > MAX_LINE_CHARS)
      throw new UnitFileError(start, `line is longer than ${MAX_LINE_CHARS} characters`)
    // Only `part` is inspected: reading `whole` would copy it for every continuation line.
    joined = continues(part) ? `${before}${part.slice(0, -1)} ` : undefined
    if (joined === undefined && whole.trim() !== '') yield { line: start, text: whole.trim() }
  }
  if (joined?.trim()) yield { line: start, text: joined.trim() }
}

/** Detects a broken line continuation, which silently truncates a command. */
function checkContinuation(line: string, isContinued: boolean, next = ''): string | undefined {
  if (/\\[ \t]+$/.test(line)) return 'whitespace after the backslash prevents line continuation'
  const isCut =
    isContinued && line.trim() === '' && next.trim() !== '' && !/^\s*(?:[[#;]|[A-Z][A-Za-z0-9]*\s*=)/.test(next)
  return isCut ? 'an empty line ends the continuation of the previous line' : undefined
}

/** Requires an odd number of trailing backslashes, because each pair is an escaped backslash. */
function continues(line: string): boolean {
  let slashes = 0
  while (line[line.length - 1 - slashes] === '\\') slashes++
  return slashes % 2 === 1
}

function sectionName(content: string, line: number): string {
  const name = /^\[([^[\]]+)\]$/.exec(content)?.[1]
  if (name === undefined) throw new UnitFileError(line, `invalid section header '${content.slice(0, 100)}'`)
  return name
}

function assignment(content: string, section: string, line: number): UnitEntry | UnitFileWarning {
  if (section === '') return { line, message: 'assignment outside of a section, ignored' }
  const equals = content.indexOf('=')
  if (content.startsWith('.include'))
    return { line, message: '.include is ignored: put the settings into spec.dropIns' }
  if (equals < 0) return { line, message: "missing '=', line ignored" }
  const key = content.slice(0, equals).trimEnd()
  if (key === '') return { line, message: "missing key name before '=', line ignored" }
  return { section, key, value: content.slice(equals + 1).trimStart(), line }
}
