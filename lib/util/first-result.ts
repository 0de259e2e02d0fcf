/** The result of the first item that has one. */
export function firstResult<T, R>(items: readonly T[], compute: (item: T) => R | undefined): R | undefined {
  for (const item of items) {
    const result = compute(item)
    if (result !== undefined) return result
  }
  return undefined
}
