/** JSON equality: ignores key order and treats undefined as absent. */
export function sameJson(a: unknown, b: unknown): boolean {
  if (a === b) return true
  if (a === null || b === null || typeof a !== 'object' || typeof b !== 'object') return false
  if (Array.isArray(a)) return Array.isArray(b) && sameElements(a, b)
  return !Array.isArray(b) && sameMembers(a as Record<string, unknown>, b as Record<string, unknown>)
}

function sameElements(left: readonly unknown[], right: readonly unknown[]): boolean {
  if (left.length !== right.length) return false
  for (let at = 0; at < left.length; at++) if (!sameJson(left[at], right[at])) return false
  return true
}

function sameMembers(left: Record<string, unknown>, right: Record<string, unknown>): boolean {
  let unmatched = 0
  for (const key in right) if (right[key] !== undefined) unmatched++
  for (const key in left) {
    const value = left[key]
    if (value === undefined) continue
    if (!Object.hasOwn(right, key) || !sameJson(value, right[key])) return false
    unmatched--
  }
  return unmatched === 0
}
