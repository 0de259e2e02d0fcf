/** Nested cancellation. Avoids `AbortSignal.any`, which leaks on Node 20. */

/** Returns a controller that also aborts with `parent`. Abort it after use, which detaches it from `parent`. */
export function childController(parent: AbortSignal): AbortController {
  const child = new AbortController()
  const abort = (): void => child.abort(parent.reason)
  parent.addEventListener('abort', abort)
  child.signal.addEventListener('abort', () => parent.removeEventListener('abort', abort), { once: true })
  if (parent.aborted) abort()
  return child
}
