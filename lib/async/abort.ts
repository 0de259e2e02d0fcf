/** Nested cancellation. Avoids `AbortSignal.any`, which leaks on Node 20. */

/** Returns a controller that also aborts with `parent`. Abort it after use, which detaches it from `parent`. */
export function childController(parent: AbortSignal): AbortController {
  const child = new AbortController()
  setParentSignal(child.signal, parent)
  const abort = (): void => child.abort(parent.reason)
  parent.addEventListener('abort', abort)
  child.signal.addEventListener('abort', () => parent.removeEventListener('abort', abort), { once: true })
  if (parent.aborted) abort()
  return child
}

const parents = new WeakMap<AbortSignal, AbortSignal>()

/** Records that the work of `child` is part of the work of `parent`. It does not forward the abort. */
export function setParentSignal(child: AbortSignal, parent: AbortSignal): void {
  parents.set(child, parent)
}

export function parentSignal(child: AbortSignal): AbortSignal | undefined {
  return parents.get(child)
}
