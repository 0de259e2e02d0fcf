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
export function withDeadline<T>(
  signal: AbortSignal | undefined,
  timeoutMs: number,
  fn: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  return runUntilTimeout(signal, { timeoutMs, steps: 1 }, fn)
}

/** A TLS handshake and a request together need fewer iterations of the event loop than this. */
const RESPONSE_STEPS = 16

/**
 * Like `withDeadline`, for a timeout that judges a peer. Most of the time in which this process is stalled does not
 * count: an overdue timer would otherwise fire before the request is sent, or before a response that has arrived is read.
 */
export function withResponseDeadline<T>(
  signal: AbortSignal | undefined,
  timeoutMs: number,
  fn: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  return runUntilTimeout(signal, { timeoutMs, steps: RESPONSE_STEPS }, fn)
}

/** The timeout passes in equal steps, one after another, so a stall of any length uses up only one of them. */
async function runUntilTimeout<T>(
  signal: AbortSignal | undefined,
  { timeoutMs, steps }: { readonly timeoutMs: number; readonly steps: number },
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
  const stepMs = Math.ceil(timeoutMs / steps)
  let remainingMs = timeoutMs
  const onStep = (): void => {
    remainingMs -= stepMs
    if (remainingMs > 0) timer = setTimeout(onStep, Math.min(stepMs, remainingMs))
    else abort(new DeadlineError(timeoutMs))
  }
  let timer = setTimeout(onStep, stepMs)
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
