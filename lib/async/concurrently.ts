/** Processes a list with bounded concurrency. */

/** Runs `fn` over `items`, at most `limit` at once. All are tried; the first error is thrown at the end. */
export async function forEachConcurrently<T>(
  items: readonly T[],
  limit: number,
  fn: (item: T) => Promise<void>,
): Promise<void> {
  const rest = items.values()
  const errors: unknown[] = []
  const work = async (): Promise<void> => {
    for (const item of rest) await fn(item).catch((error: unknown) => errors.push(error))
  }
  await Promise.all(Array.from({ length: Math.min(limit, items.length) }, work))
  if (errors.length > 0) throw errors[0]
}

/**
 * Calls `work` for each item, at most `limit` at a time, and `onResult` with each result in order, as early as possible.
 * Rejects with the first error in that order, and then starts no further item.
 */
export async function mapConcurrentlyInOrder<T, R>(
  items: readonly T[],
  limit: number,
  work: (item: T) => Promise<R>,
  onResult: (result: R) => Promise<void>,
): Promise<void> {
  const running: Promise<R>[] = []
  let next = 0
  for (let delivered = 0; delivered < items.length; delivered++) {
    // Limiting the lookahead also bounds the buffered results.
    for (; next < items.length && next < delivered + limit; next++) {
      const result = work(items[next] as T)
      // An abort rejects all of them at once, and only the first is awaited.
      result.catch(() => {})
      running.push(result)
    }
    await onResult(await (running.shift() as Promise<R>))
  }
}
