const MAX_RESULTS = 256
const MAX_TEXT_LENGTH = 256

/**
 * Caches a pure function of a short text that takes few distinct values, such as a header. Callers share the results and
 * must not modify them. The cache is emptied when it is full.
 */
export function memoize<Result>(
  compute: (text: string) => Result,
  maxTextLength = MAX_TEXT_LENGTH,
): (text: string) => Result {
  const results = new Map<string, Result>()
  return (text) => {
    if (text.length > maxTextLength) return compute(text)
    const known = results.get(text)
    if (known !== undefined) return known
    if (results.size >= MAX_RESULTS) results.clear()
    const result = compute(text)
    results.set(text, result)
    return result
  }
}

/** Caches a pure function of an immutable object for as long as that object lives. */
export function memoizeByObject<Key extends object, Result>(compute: (key: Key) => Result): (key: Key) => Result {
  const results = new WeakMap<Key, Result>()
  return (key) => {
    if (!results.has(key)) results.set(key, compute(key))
    return results.get(key) as Result
  }
}

/** Defers `compute` until its result is first needed, and caches that result. */
export function once<T>(compute: () => T): () => T {
  let cached: { readonly value: T } | undefined
  return () => {
    cached ??= { value: compute() }
    return cached.value
  }
}
