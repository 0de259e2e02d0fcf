/**
 * Tests the manual: runs the `console` blocks of a page line by line, on the hosts that their prompts name. If the page
 * shows output for a command, the actual output must match.
 */
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { until } from '../until.ts'

export interface ManualCommand {
  /** Such as `docs/getting-started/install.md:12`. */
  readonly place: string
  /** The prompt text before `$`, or empty. */
  readonly host: string
  readonly text: string
  readonly shown: readonly string[]
}

export interface ShellResult {
  readonly code: number
  /** Both streams, as on a terminal. */
  readonly output: string
}

export type Shell = (command: string) => Promise<ShellResult>

const DOCS = resolve(import.meta.dirname, '../../../docs')
const PROMPT = /^([a-z][\w-]*)?\$ +(.*)$/
const BLOCK = /^```console\n([\s\S]*?)^```$/gm

/** `page` is relative to docs/. */
export function readPage(page: string): string {
  return readFileSync(join(DOCS, page), 'utf8')
}

export function commandsOn(page: string): ManualCommand[] {
  return parseManual(readPage(page), `docs/${page}`)
}

/** Returns the commands under a heading, in order. Throws if the heading is missing or has no commands. */
export function commandsBelow(page: string, heading: string): ManualCommand[] {
  const lines = readPage(page).split('\n')
  const begin = lines.findIndex((line) => line.startsWith('#') && line.replace(/^#+ /, '') === heading)
  if (begin < 0) throw new Error(`docs/${page} has no heading "${heading}"`)
  const length = lines.slice(begin + 1).findIndex((line) => /^#+ [A-Z]/.test(line))
  const section = lines.slice(begin, length < 0 ? undefined : begin + 1 + length)
  const commands = parseManual(section.join('\n'), `docs/${page}`, begin + 1)
  if (commands.length === 0) throw new Error(`docs/${page}: there is nothing to run below "${heading}"`)
  return commands
}

/** `firstLine` is where the text begins on its page. */
export function parseManual(text: string, page: string, firstLine = 1): ManualCommand[] {
  return [...text.matchAll(BLOCK)].flatMap((block) => {
    const first = firstLine + text.slice(0, block.index).split('\n').length
    const commands: (ManualCommand & { readonly shown: string[] })[] = []
    for (const [at, line] of (block[1] ?? '').trimEnd().split('\n').entries()) {
      const [, host = '', command] = PROMPT.exec(line) ?? []
      if (command !== undefined) commands.push({ place: `${page}:${first + at}`, host, text: command, shown: [] })
      else commands.at(-1)?.shown.push(line)
    }
    return commands
  })
}

/** Values that vary between runs: their form on the page, their allowed form, and whether later commands reuse them. */
const VALUES = [
  { shown: /sha256:[0-9a-f]+…/, real: 'sha256:[0-9a-f]{64}', isSaidAgain: true },
  { shown: /\b[a-z0-9]{6}\.[a-z0-9]{16}\b/, real: '[a-z0-9]{6}\\.[a-z0-9]{16}', isSaidAgain: true },
  { shown: /\bthird-[0-9a-f]{6}\b/, real: 'third-[0-9a-f]{6}', isSaidAgain: true },
  { shown: /\b10\.0\.0\.\d+\b/, real: '\\d+(?:\\.\\d+){3}', isSaidAgain: true },
  { shown: /\b\d+[smhd]\b/, real: '(?:\\d+[smhd])+', isSaidAgain: false },
  { shown: /[A-Z][a-z]{2} \d\d \d\d:\d\d:\d\d/, real: '[A-Z][a-z]{2} \\d+ [\\d:]{8}', isSaidAgain: false },
  { shown: /\[\d+\]/, real: '\\[\\d+\\]', isSaidAgain: false },
  { shown: /\bweb-\d\b/, real: 'web-\\d', isSaidAgain: false },
  { shown: /…/, real: '.*', isSaidAgain: false },
] as const
const ANY_VALUE = new RegExp(VALUES.map(({ shown }) => `(${shown.source})`).join('|'), 'g')
const ANY_LINES = '…'

/** Whitespace only separates words, because column widths vary. */
const plain = (line: string) => line.trim().replaceAll(/\s+/g, ' ')
const literal = (text: string) => text.replaceAll(/[.*+?^${}()|[\]\\]/g, '\\$&')

/**
 * Returns a map from the page's example values to the actual ones, or undefined if the output does not match. A line
 * `…` matches any number of lines.
 */
export function compare(shown: readonly string[], output: string): ReadonlyMap<string, string> | undefined {
  const names: string[] = []
  const patternOf = (line: string): string => {
    if (line === ANY_LINES) return '(?:.*\\n)*?'
    let pattern = ''
    let end = 0
    for (const match of line.matchAll(ANY_VALUE)) {
      const value = VALUES[match.slice(1).findIndex((group) => group !== undefined)]
      if (value?.isSaidAgain) names.push(match[0])
      pattern += `${literal(line.slice(end, match.index))}${value?.isSaidAgain ? `(${value.real})` : value?.real}`
      end = match.index + match[0].length
    }
    return `${pattern}${literal(line.slice(end))}\\n`
  }
  const whole = new RegExp(`^${shown.map(plain).filter(Boolean).map(patternOf).join('')}$`)
  const printed = output.split('\n').map(plain).filter(Boolean)
  const found = whole.exec(printed.map((line) => `${line}\n`).join(''))
  return found ? new Map(names.map((name, at) => [name, found[at + 1] ?? ''])) : undefined
}

/** Read-only commands, which are retried until their output matches. */
const READ_ONLY_COMMANDS =
  /^(?:kubectl (?:get|logs)|flotilla (?:get|journal|logs|why|etcd status|machine list|user list|token list)|systemctl status)\b/
const POLL_TIMEOUT_MS = 30_000

export type ManualRunner = (commands: readonly ManualCommand[]) => Promise<void>

/**
 * Follows the manual, and rejects at the first command that fails or prints different output. `known` maps example
 * values to actual ones; more are learned from the output. Commands that match `retried` may take `timeoutMs` to match.
 * An `export` applies to the later commands of its host.
 */
export function createManualRunner(
  shells: Readonly<Record<string, Shell>>,
  known: ReadonlyMap<string, string>,
  { retried = READ_ONLY_COMMANDS, timeoutMs = POLL_TIMEOUT_MS } = {},
): ManualRunner {
  const values = new Map(known)
  const exportsByHost = new Map<string, string>()
  const run = async ({ host, text, shown, place }: ManualCommand): Promise<void> => {
    const shell = shells[host]
    if (!shell) throw new Error(`${place}: there is no host "${host}"`)
    const command = [...values].reduce((output, [name, value]) => output.replaceAll(name, value), text)
    const exported = exportsByHost.get(host) ?? ''
    if (command.startsWith('export ')) exportsByHost.set(host, `${exported}${command}\n`)
    let parsed = ''
    const isAsShown = async () => {
      const { code, output } = await shell(`${exported}${command}`)
      parsed = `${place}: ${host}$ ${command}\n${output}(exit code ${code})`
      const learned = shown.length === 0 ? new Map<string, string>() : compare(shown, output)
      for (const [name, value] of learned ?? []) values.set(name, value)
      return code === 0 && learned !== undefined
    }
    const condition = retried.test(text)
      ? await until(isAsShown, { what: command, timeoutMs }).catch(() => false)
      : await isAsShown()
    if (!condition) throw new Error(`not as the manual says: ${parsed}`)
  }
  return async (commands) => {
    for (const command of commands) await run(command)
  }
}
