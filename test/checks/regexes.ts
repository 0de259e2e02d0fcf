/**
 * Finds regular expression literals whose matching time grows faster than their input. Each one is run against strings
 * built from its own source: a prefix that reaches a repetition, a long run that feeds it, and a suffix that fails.
 */
import { Script } from 'node:vm'
import type { Outcome } from './check.ts'
import type { Source } from './sources.ts'

const RUN_LENGTH = 30_000
/** CPU time for one string. A linear match needs under 1 ms, a quadratic one several hundred. */
const LIMIT_MS = 60
/** Interrupts exponential matching. Only CPU time is judged, so a loaded host causes no failure. */
const INTERRUPT_MS = 3_000
const EXEMPTION = '// bounded input: '

const LITERAL = /(?<=(?:^|[(,=:[!&|?>]|return) *)\/(?![*/])((?:\\.|\[(?:\\.|[^\]\\])*\]|[^/\\[])+)\/([dgimsuvy]*)/g
const TOKEN =
  /\(\?(?:[:=!]|<[=!]|<\w+>)|\\(?:[pPu]\{[^}]*\}|u\w{4}|x\w{2}|.)|\[(?:\\.|[^\]\\])*\]|\{\d+,?\d*\}\??|[*+?]\??|./g
const CHARACTERS = [...'a0A', ...Array.from({ length: 95 }, (_, at) => String.fromCharCode(32 + at)), ...'\n\t\rµ']

/** A string that a part of the expression matches, and the repetitions inside that part. */
interface Sample {
  readonly text: string
  readonly loops: readonly { readonly prefix: string; readonly unit: string }[]
  /** Other strings that it matches. */
  readonly others: readonly string[]
}

const EMPTY: Sample = { text: '', loops: [], others: [] }

/** Consumes tokens up to the closing parenthesis. */
function alternatives(tokens: string[], flags: string): Sample {
  const branches = [sequence(tokens, flags)]
  while (tokens.shift() === '|') branches.push(sequence(tokens, flags))
  const [text = '', ...others] = branches.flatMap((branch) => [branch.text, ...branch.others])
  return { text, others, loops: branches.flatMap(({ loops }) => loops) }
}

function sequence(tokens: string[], flags: string): Sample {
  let text = ''
  const loops: Sample['loops'][number][] = []
  while (tokens[0] !== undefined && tokens[0] !== '|' && tokens[0] !== ')') {
    const part = atom(tokens, flags)
    const quantifier = /^(?:[*+?]|\{\d)/.test(tokens[0] ?? '') ? (tokens.shift() ?? '') : '{1}'
    for (const { prefix, unit } of part.loops) loops.push({ prefix: text + prefix, unit })
    if (/^[*+]|,\}/.test(quantifier)) for (const unit of [part.text, ...part.others]) loops.push({ prefix: text, unit })
    text += part.text.repeat(quantifier.startsWith('+') ? 1 : Number(/\d+/.exec(quantifier)?.[0] ?? 0))
  }
  return { text, loops, others: [] }
}

function atom(tokens: string[], flags: string): Sample {
  const token = tokens.shift() ?? ''
  if (token.startsWith('(')) {
    const group = alternatives(tokens, flags)
    return /[=!]$/.test(token) ? { ...EMPTY, loops: group.loops } : group
  }
  if (/^(?:[$^]|\\[bB1-9])$/.test(token)) return EMPTY
  const single = new RegExp(token, flags.replace(/[gy]/g, ''))
  const [text = '', ...rest] = CHARACTERS.filter((character) => single.test(character))
  return { text, loops: [], others: rest.filter((character) => '0 \n.:/-'.includes(character)) }
}

function* hostileInputs(source: string, flags: string): Generator<string> {
  const seen = new Set<string>()
  for (const { prefix, unit } of alternatives([...(source.match(TOKEN) ?? [])], flags).loops)
    for (const run of [unit, prefix + unit, prefix, prefix && `\\${prefix}`]) {
      if (run === '' || seen.has(`${prefix}\0${run}`)) continue
      seen.add(`${prefix}\0${run}`)
      const body = prefix + run.repeat(RUN_LENGTH / run.length)
      yield* [`${body}\0\n!`, `!${body}\n!`]
    }
}

function cpuMs(work: () => void): number {
  const before = process.cpuUsage()
  work()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1_000
}

const WITH_TIMEOUT = new Script('work()')
const context = { work: () => {} }

/** A string on which the expression is slow, or undefined. */
export function slowInput(source: string, flags: string): string | undefined {
  const regex = new RegExp(source, flags)
  const inputs = [...hostileInputs(source, flags)]
  // The second measurement rules out a garbage collection during the first.
  const isSlow = (input: string) => [0, 1].every(() => cpuMs(() => input.search(regex)) > LIMIT_MS)
  let at = 0
  let isFound = false
  context.work = () => {
    while (at < inputs.length && !isSlow(inputs[at] ?? '')) at++
    isFound = at < inputs.length
  }
  while (at < inputs.length && !isFound) {
    const from = at
    const spentMs = cpuMs(() => {
      try {
        WITH_TIMEOUT.runInNewContext(context, { timeout: INTERRUPT_MS })
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error
      }
    })
    isFound ||= at === from && spentMs > 2 * LIMIT_MS
  }
  return inputs[at]
}

function compiles(source: string, flags: string): boolean {
  try {
    return new RegExp(source, flags).source !== ''
  } catch {
    return false // slashes inside a string, not a literal
  }
}

function* literalsIn({ path, text }: Source): Generator<{ place: string; source: string; flags: string }> {
  const lines = text.split('\n').map((line) => line.trim())
  for (const [at, line] of lines.entries()) {
    if (!line.includes('/') || /^(?:\/\/|\/?\*)/.test(line) || lines[at - 1]?.startsWith(EXEMPTION)) continue
    for (const [, source = '', flags = ''] of line.matchAll(LITERAL))
      if (compiles(source, flags)) yield { place: `${path}:${at + 1}`, source, flags }
  }
}

/** Checks the product's sources; tests are exempt. */
export function linearRegexes(sources: readonly Source[]): Outcome {
  const literals = sources
    .filter(({ path }) => /\.tsx?$/.test(path) && !path.startsWith('test/'))
    .flatMap((source) => [...literalsIn(source)])
  const problems = literals.flatMap(({ place, source, flags }) => {
    const input = slowInput(source, flags)
    if (input === undefined) return []
    const shown = JSON.stringify(`${input.slice(0, 30)}…${input.slice(-5)}`)
    return `${place}: /${source}/${flags} takes super-linear time on ${shown}: anchor it, use lib/encoding/trim.ts, or put "${EXEMPTION}REASON" on the line before`
  })
  return { problems, looked: `${literals.length} literals` }
}
