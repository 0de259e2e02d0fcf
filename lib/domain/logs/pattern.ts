/** Compiles the patterns of log searches. RE2 matches in linear time, whereas JavaScript's engine backtracks. */
import { errorMessage } from '../../util/errors.ts'
import { estimateCompileCost } from '../../util/regex-cost.ts'

/** Whether the pattern matches anywhere in the line as it is displayed, without its color codes. */
export type LineMatcher = (line: string) => boolean

export class PatternError extends Error {}

const MAX_LENGTH = 1_000
/** A match cannot be interrupted, and its worst case is proportional to the number of instructions. */
const MAX_INSTRUCTIONS = 500
/** For the automaton's states. The default is 8 MiB for each search. */
const MAX_CACHE_BYTES = 256 * 1_024
const METACHARACTER = /[\\.+*?()|[\]{}^$]/
// biome-ignore lint/suspicious/noControlCharactersInRegex: matches escape sequences
const CONTROL_SEQUENCE = /\u001b\[[\d;:?]*[A-Za-z]/g

/** An absent or empty pattern matches every line. Rejects with `PatternError` if it is invalid or too large. */
export async function compilePattern(pattern = ''): Promise<LineMatcher> {
  if (pattern.length > MAX_LENGTH || estimateCompileCost(pattern) > MAX_INSTRUCTIONS)
    throw new PatternError('the search pattern is too large; shorten it, or use smaller repetition counts')
  if (!METACHARACTER.test(pattern)) return (line) => visibleText(line).includes(pattern)
  const { RE2Set } = await import('re2js')
  try {
    // Only a set accepts a memory limit.
    const compiled = new RE2Set(RE2Set.UNANCHORED, 0, MAX_CACHE_BYTES)
    compiled.add(pattern)
    compiled.compile()
    return (line) => compiled.match(visibleText(line)).length > 0
  } catch (cause) {
    const advice = 'use RE2 syntax, with a backslash before literal punctuation'
    throw new PatternError(`invalid search pattern: ${errorMessage(cause)}; ${advice}`, { cause })
  }
}

function visibleText(line: string): string {
  return line.includes('\u001b') ? line.replace(CONTROL_SEQUENCE, '') : line
}
