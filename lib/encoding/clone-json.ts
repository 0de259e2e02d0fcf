/** A deep copy of a JSON value, several times faster than `structuredClone`. */
export function cloneJson<T>(value: T): T {
  if (value === null || typeof value !== 'object') return value
  if (Array.isArray(value)) return value.map(cloneJson) as T
  // The spread makes `__proto__` an own property, so that assigning to it does not set the prototype.
  const copy = { ...value } as Record<string, unknown>
  for (const key in copy) if (typeof copy[key] === 'object') copy[key] = cloneJson(copy[key])
  return copy as T
}
