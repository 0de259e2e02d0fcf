/** Integer intervals for addresses and ports. nft rejects overlapping intervals. */

/** Both ends are inclusive. */
export type Span = readonly [first: number, last: number]

/** Merges overlapping and adjacent intervals, in ascending order. */
export function mergeSpans(spans: readonly Span[]): Span[] {
  const found: Span[] = []
  for (const [first, last] of spans.toSorted((one, other) => one[0] - other[0])) {
    const before = found.at(-1)
    if (before && first <= before[1] + 1) found[found.length - 1] = [before[0], Math.max(before[1], last)]
    else found.push([first, last])
  }
  return found
}

export function subtractSpans(spans: readonly Span[], holes: readonly Span[]): Span[] {
  return holes.reduce<Span[]>(
    (left, [from, to]) =>
      left.flatMap(([first, last]): Span[] => {
        if (to < first || from > last) return [[first, last]]
        return [...(first < from ? [[first, from - 1] as const] : []), ...(last > to ? [[to + 1, last] as const] : [])]
      }),
    [...spans],
  )
}
