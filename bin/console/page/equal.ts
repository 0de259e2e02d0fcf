/** Browser replacement for node:util in shared code. Supports plain data only. */

export function isDeepStrictEqual(one: unknown, other: unknown): boolean {
  if (Object.is(one, other)) return true
  if (typeof one !== 'object' || typeof other !== 'object' || one === null || other === null) return false
  if (one instanceof Set || one instanceof Map) return isDeepStrictEqual([...one], [...(other as Iterable<unknown>)])
  const [keys, others] = [Object.keys(one), Object.keys(other)]
  return (
    Array.isArray(one) === Array.isArray(other) &&
    keys.length === others.length &&
    keys.every(
      (key) => key in other && isDeepStrictEqual(one[key as keyof typeof one], other[key as keyof typeof other]),
    )
  )
}
