/**
 * Runs `task` when a slot is free, and settles with its result. A failed task does not affect later ones. If `signal`
 * aborts first, the task leaves the queue.
 */
export type Limiter = <T>(task: () => Promise<T>, signal?: AbortSignal) => Promise<T>

export interface QueueBound {
  readonly maxWaiting: number
  /** Creates the error that rejects a task while the queue is full. */
  readonly overflowError: () => Error
}

/** Runs at most `concurrency` tasks at once and queues the rest in order, so `limiter(1)` serializes them. */
export function limiter(concurrency: number, bound?: QueueBound): Limiter {
  const waiting: (() => void)[] = []
  let running = 0
  const enter = (signal: AbortSignal | undefined): Promise<void> | undefined => {
    signal?.throwIfAborted()
    if (running < concurrency) {
      running += 1
      return undefined
    }
    if (bound && waiting.length >= bound.maxWaiting) throw bound.overflowError()
    return new Promise((resolve, reject) => {
      const admit = (): void => {
        signal?.removeEventListener('abort', withdraw)
        resolve()
      }
      const withdraw = (): void => {
        waiting.splice(waiting.indexOf(admit), 1)
        reject(signal?.reason)
      }
      signal?.addEventListener('abort', withdraw, { once: true })
      waiting.push(admit)
    })
  }
  // The slot passes directly to the next waiter, so `running` does not change.
  const leave = (): void => {
    const next = waiting.shift()
    if (next) next()
    else running -= 1
  }
  return async (task, signal) => {
    await enter(signal)
    try {
      return await task()
    } finally {
      leave()
    }
  }
}

/** A `limiter` for each key, which by default serializes its tasks. It keeps no state for a key without tasks. */
export function keyedLimiter(
  concurrency = 1,
  bound?: QueueBound,
): <T>(key: string, task: () => Promise<T>, signal?: AbortSignal) => Promise<T> {
  const queues = new Map<string, { readonly take: Limiter; waiting: number }>()
  return async (key, task, signal) => {
    const queue = queues.get(key) ?? { take: limiter(concurrency, bound), waiting: 0 }
    queues.set(key, queue)
    queue.waiting += 1
    try {
      return await queue.take(task, signal)
    } finally {
      queue.waiting -= 1
      if (queue.waiting === 0) queues.delete(key)
    }
  }
}
