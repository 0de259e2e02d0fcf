/** Bounds the work of compiling a user-supplied RE2 pattern. */

const MAX_PATTERN_LENGTH = 10_000
/** In the units of `estimateCompileCost`. re2js alone accepts 1.4 million instructions, which take seconds to compile. */
export const MAX_COMPILE_COST = 25_000

/** Quoted text, an escape, a character class, a flag group, a counted repetition, or any one character. */
const TOKEN =
  /\\Q.*?(?:\\E|$)|\\[pPx]\{\^?\w*\}|\\.|\[\^?\]?(?:\[:\^?[a-z]+:\]|\\.?|[^\]\\])*\]?|\(\?[imsU-]*\)|\{(\d+)(?:,(\d*))?\}|./gs

/**
 * Estimates the work of compiling a pattern, in instructions, because re2js reports the size only afterwards. Never less
 * than a small fraction of the real work. Syntax errors are left to re2js.
 */
export function estimateCompileCost(pattern: string): number {
  if (pattern.length > MAX_PATTERN_LENGTH) return MAX_COMPILE_COST + 1
  const groupStarts: number[] = []
  let size = 0
  let operand = 0
  for (const [token, min, max] of pattern.matchAll(TOKEN)) {
    if (token === '(') groupStarts.push(size++)
    else if (token === ')') operand = ++size - (groupStarts.pop() ?? 0)
    else if (min !== undefined) {
      // re2js rejects larger counts with a more specific message.
      const count = Math.min(Math.max(Number(min), Number(max || 0), 1), 1_000)
      size += operand * (count - 1)
      operand *= count
    } else if (/^(?:[*+?]|\(\?.*|\\Q\\E)$/.test(token)) size++
    else {
      operand = token.startsWith('\\Q') ? token.length : 1
      size += operand
    }
    if (size > MAX_COMPILE_COST) break
  }
  return Math.min(size + estimateClassCost(pattern), MAX_COMPILE_COST + 1)
}

/** Unicode classes copy large tables, and case-insensitive ranges are folded one code point at a time. */
function estimateClassCost(pattern: string): number {
  let cost = 50 * (pattern.match(/\\p/gi)?.length ?? 0)
  if (!/\(\?[msU]*i/.test(pattern)) return cost
  for (const [, hex, end = ''] of pattern.matchAll(/-(?:\\x\{([\da-fA-F]+)\}|([^\p{ASCII}]))/gu))
    cost += Math.ceil((hex ? Number.parseInt(hex, 16) : (end.codePointAt(0) ?? 0)) / 50)
  return cost
}
