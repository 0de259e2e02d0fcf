/** Deadlines for cancelable calls. Avoids `AbortSignal.any`, which leaks on Node 20. */

/** The call exceeded its timeout. A canceled call rejects with the parent's reason instead. */
export class DeadlineError extends Error {
  readonly timeoutMs: number
  constructor(timeoutMs: number) {
    super(`no answer within ${timeoutMs} ms`)
    this.name = 'DeadlineError'
    this.timeoutMs = timeoutMs
  }
}

/**
 * Runs `fn` with a signal that fires after `timeoutMs` or when `signal` does, and settles no later than that even when
 * `fn` ignores its signal. Rejects with `DeadlineError`, with `signal.reason`, or with what `fn` throws.
 */
export async function withDeadline<T>(
  signal: AbortSignal | undefined,
  timeoutMs: number,
  fn: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  signal?.throwIfAborted()
  const child = new AbortController()
  let giveUp: (reason: unknown) => void = () => {}
  const abort = (reason: unknown): void => {
    child.abort(reason)
    giveUp(reason)
  }
  const cancel = () => abort(signal?.reason)
  const timer = setTimeout(() => abort(new DeadlineError(timeoutMs)), timeoutMs)
  signal?.addEventListener('abort', cancel)
  try {
    return await new Promise<T>((resolve, reject) => {
      giveUp = reject
      Promise.resolve(fn(child.signal)).then(resolve, reject)
    })
  } catch (error) {
    // Libraries wrap the abort reason in their own errors.
    throw child.signal.aborted ? child.signal.reason : error
  } finally {
    clearTimeout(timer)
    signal?.removeEventListener('abort', cancel)
  }
}
