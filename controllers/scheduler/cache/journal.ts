/**
 * A bounded change log. Each reader keeps its own position, so idle readers cost nothing. A reader that falls too far
 * behind must rebuild its state.
 */
export interface Journal<T> {
  /** The position after the last item. */
  readonly head: number
  add(item: T): void
  /** Returns the distinct items added since `at`, or undefined if they were discarded. */
  since(at: number): ReadonlySet<T> | undefined
}

/** Minimum number of items retained. */
const MIN_RETAINED = 8_192
const NOTHING: ReadonlySet<never> = new Set()

export function createJournal<T>(): Journal<T> {
  let items: T[] = []
  let forgotten = 0
  return {
    get head() {
      return forgotten + items.length
    },
    add: (item) => {
      items.push(item)
      if (items.length < 2 * MIN_RETAINED) return
      items = items.slice(MIN_RETAINED)
      forgotten += MIN_RETAINED
    },
    since: (at) => {
      if (at < forgotten) return undefined
      return at === forgotten + items.length ? NOTHING : new Set(items.slice(at - forgotten))
    },
  }
}
