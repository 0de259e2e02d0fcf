const MAX_RESULTS = 256
const MAX_TEXT_LENGTH = 256

/**
 * Caches a pure function of a short text that takes few distinct values, such as a header. Callers share the results and
 * must not modify them. The cache is emptied when it is full.
 */
export function memoize<Result>(compute: (text: string) => Result): (text: string) => Result {
  const results = new Map<string, Result>()
  return (text) => {
    if (text.length > MAX_TEXT_LENGTH) return compute(text)
    const known = results.get(text)
    if (known !== undefined) return known
    if (results.size >= MAX_RESULTS) results.clear()
    const result = compute(text)
    results.set(text, result)
    return result
  }
}
