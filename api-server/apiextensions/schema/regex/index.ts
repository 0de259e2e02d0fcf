/**
 * User-supplied regular expressions, run by re2js. RE2 matches in time proportional to program size × input length,
 * whereas JavaScript's engine backtracks (`^(a+)+$` takes minutes on 40 characters). A match cannot be interrupted, so
 * its worst-case cost is charged before it starts.
 */
import { RE2JS } from 're2js'
import { estimateCompileCost, MAX_COMPILE_COST } from '../../../../lib/util/regex-cost.ts'
import type { Meter } from '../meter.ts'

/** Both methods throw `BudgetExceededError`. */
export interface Regex {
  /** Whether the pattern matches anywhere in the text. */
  test(text: string): boolean
  /** Up to `limit` non-overlapping matches, left to right. */
  findAll(text: string, limit: number): string[]
}

/** Limit on program size × input length, summed over the `pattern` checks of one object: about 1 s at worst. */
export const PATTERN_BUDGET = 50_000_000

/** Matching charges one unit per instruction and character. Throws Go's `error parsing regexp: …` for invalid patterns. */
export function compileRegex(pattern: string, meter: Pick<Meter, 'spend'>): Regex {
  if (estimateCompileCost(pattern) > MAX_COMPILE_COST) throw new Error('error parsing regexp: expression too large')
  const compiled = RE2JS.compile(pattern)
  const charge = (length: number) => meter.spend(compiled.programSize() * (length + 1))
  return {
    test(text) {
      charge(text.length)
      return compiled.test(text)
    },
    findAll(text, limit) {
      const matcher = compiled.matcher(text)
      const found: string[] = []
      for (let from = 0; found.length < limit; from = matcher.end()) {
        // Every search may scan to the end of the text, as `a*b|a` does.
        charge(text.length - from)
        if (!matcher.find()) break
        found.push(matcher.group() ?? '')
      }
      return found
    },
  }
}

/** CEL steps take much longer than RE2 instructions, so a rule's budget is charged at these rates. */
const MATCH_UNITS_PER_STEP = 25
const STEPS_PER_COMPILE_UNIT = 4

/** Like `compileRegex`, but charges both compiling and matching to a budget of CEL steps. */
export function compileRuleRegex(pattern: string, meter: Meter): Regex {
  meter.spend(STEPS_PER_COMPILE_UNIT * Math.min(estimateCompileCost(pattern), MAX_COMPILE_COST))
  return compileRegex(pattern, { spend: (cost) => meter.spend(Math.ceil(cost / MATCH_UNITS_PER_STEP)) })
}
