/** Parses ExecStart= and related options: prefixes, quoting, multiple commands per line, and variables. */
import { splitUnitName } from '../unit-name.ts'

/** Prefixes that change a command's privileges, which requires systemd. */
const PRIVILEGE_PREFIXES = '+!'

export interface Command {
  /** Absolute, or a plain name that is looked up in systemd's fixed search path. */
  readonly path: string
  /** argv[0]: set by the `@` prefix, otherwise the path. */
  readonly argv0: string
  /** Specifiers are replaced, variables are not. */
  readonly args: readonly string[]
  /** `-`: a failure is treated as success. */
  readonly ignoreFailure: boolean
  /** `:` disables variable expansion. */
  readonly expandsVariables: boolean
}

/** Throws if the line is not a valid command. */
export function parseCommands(value: string, expand: Expand): Command[] {
  const commands: Command[] = []
  let words: Word[] = []
  for (const word of [...splitWords(value), { text: ';', raw: ';' }]) {
    if (word.raw === ';') {
      if (words.length > 0) commands.push(parseCommand(words, expand))
      words = []
    } else words.push(word.raw === '\\;' ? { text: ';', raw: word.raw } : word)
  }
  return commands
}

function parseCommand([first, ...rest]: readonly Word[], expand: Expand): Command {
  const { prefixes, path: written } = splitPrefixes(first?.text ?? '')
  const path = expand(written)
  if (path === '') throw new Error('no executable specified')
  if (!path.startsWith('/') && path.includes('/'))
    throw new Error(`executable '${path}' must be absolute or a plain name`)
  const args = rest.map(({ text }) => expand(text))
  const hasName = prefixes.includes('@')
  return {
    path,
    argv0: hasName ? (args[0] ?? path) : path,
    args: hasName ? args.slice(1) : args,
    ignoreFailure: prefixes.includes('-'),
    expandsVariables: !prefixes.includes(':'),
  }
}

function splitPrefixes(word: string): { readonly prefixes: string; readonly path: string } {
  const prefixes = /^[-@:+!]*/.exec(word)?.[0] ?? ''
  const refused = [...prefixes].find((prefix) => PRIVILEGE_PREFIXES.includes(prefix))
  if (refused) throw new Error(`the prefix '${refused}' before '${word.slice(prefixes.length)}' needs systemd`)
  return { prefixes, path: word.slice(prefixes.length) }
}

/** A standalone `$NAME` is split into words; `${NAME}` is replaced in place; `$$` is a literal `$`. */
export function expandVariables(args: readonly string[], environment: ReadonlyMap<string, string>): string[] {
  return args.flatMap((arg) => {
    const name = /^\$([A-Za-z_][A-Za-z0-9_]*)$/.exec(arg)?.[1]
    if (name !== undefined) return splitWords(environment.get(name) ?? '').map(({ text }) => text)
    return arg.replace(/\$\$|\$\{([A-Za-z_][A-Za-z0-9_]*)\}/g, (whole, braced: string | undefined) =>
      whole === '$$' ? '$' : (environment.get(braced ?? '') ?? ''),
    )
  })
}

/** `a\x2db` → `a-b`, and a lone `-` → `/`: systemd's unescaping, as in `%I`. */
export function unescapeName(text: string): string {
  const bytes = text
    .replaceAll('-', '/')
    .replace(/\\x([0-9a-fA-F]{2})/g, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)))
  return Buffer.from(bytes, 'latin1').toString('utf8')
}

/** The machine and user properties that % specifiers expand to. */
export interface Host {
  readonly hostname: string
  readonly machineId: string
  readonly bootId: string
  /** %t: /run, or $XDG_RUNTIME_DIR of a user. */
  readonly runtimeDir: string
  readonly userName: string
  readonly uid: number
  readonly home: string
}

export type Expand = (text: string) => string

/** Expands the % specifiers that do not require systemd. The returned function throws on any other. */
export function specifierExpander(unitName: string, host: Host): Expand {
  const { prefix, instance } = splitUnitName(unitName)
  const values: Readonly<Record<string, string>> = {
    n: unitName,
    N: unitName.slice(0, unitName.lastIndexOf('.')),
    p: prefix,
    P: unescapeName(prefix),
    i: instance,
    I: unescapeName(instance),
    j: prefix.slice(prefix.lastIndexOf('-') + 1),
    H: host.hostname,
    m: host.machineId,
    b: host.bootId,
    t: host.runtimeDir,
    u: host.userName,
    U: String(host.uid),
    h: host.home,
    T: '/tmp',
    V: '/var/tmp',
    '%': '%',
  }
  return (text) =>
    text.replace(/%(.?)/g, (whole, letter: string) => {
      const value = values[letter]
      if (value === undefined) throw new Error(`specifier '${whole}' is not known`)
      return value
    })
}

const SIMPLE_ESCAPES: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  '\\': '\\',
  '"': '"',
  "'": "'",
  s: ' ',
}
const NUMERIC_ESCAPE = /^(?:x([0-9a-fA-F]{2})|([0-7]{3})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8}))/

interface Word {
  readonly text: string
  /** The source text, which distinguishes `;` from `";"`. */
  readonly raw: string
}

/** Splits a value by systemd's quoting rules: quotes anywhere, C escapes, no shell. Throws on an unclosed quote. */
export function splitWords(value: string): Word[] {
  const words: Word[] = []
  for (let at = skipBlanks(value, 0); at < value.length; ) {
    const { text, end } = readWord(value, at)
    words.push({ text, raw: value.slice(at, end) })
    at = skipBlanks(value, end)
  }
  return words
}

function skipBlanks(value: string, from: number): number {
  let at = from
  while (at < value.length && isBlank(value[at])) at++
  return at
}

function isBlank(char: string | undefined): boolean {
  return char === ' ' || char === '\t' || char === '\n' || char === '\r'
}

function readWord(value: string, start: number): { readonly text: string; readonly end: number } {
  let text = ''
  let quote = ''
  let at = start
  while (at < value.length) {
    const char = value[at] ?? ''
    if (quote === '' && isBlank(char)) break
    if (char === '\\') {
      const escaped = readEscape(value.slice(at + 1, at + 10))
      text += escaped.text
      at += 1 + escaped.length
      continue
    }
    if (char === quote) quote = ''
    else if (quote === '' && (char === '"' || char === "'")) quote = char
    else text += char
    at++
  }
  if (quote !== '') throw new Error(`a ${quote} quote is not closed`)
  return { text, end: at }
}

/** `following` starts after the backslash. An unknown escape is kept verbatim, as in systemd. */
function readEscape(following: string): { readonly text: string; readonly length: number } {
  const simple = SIMPLE_ESCAPES[following[0] ?? '']
  if (simple !== undefined) return { text: simple, length: 1 }
  const match = NUMERIC_ESCAPE.exec(following)
  if (!match) return { text: `\\${following.slice(0, 1)}`, length: Math.min(1, following.length) }
  const [whole, hex, octal, short, long] = match
  const code = octal === undefined ? Number.parseInt(hex ?? short ?? long ?? '', 16) : Number.parseInt(octal, 8)
  if (code === 0 || code > 0x10ffff) throw new Error(`'\\${whole}' is not a character`)
  return { text: String.fromCodePoint(code), length: whole.length }
}
