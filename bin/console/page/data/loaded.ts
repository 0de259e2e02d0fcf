/** Hooks for values that are fetched rather than watched. */
import { useEffect, useState } from 'preact/hooks'

export interface Loaded<T> {
  readonly value?: T | undefined
  /** The message of the last attempt, if it failed. */
  readonly failure?: string
}

/** Loads again when `inputs` change, and keeps the previous value in the meantime. */
export function useLoaded<T>(load: (signal: AbortSignal) => Promise<T>, inputs: readonly unknown[]): Loaded<T> {
  const [state, setState] = useState<Loaded<T>>({})
  useEffect(() => {
    const stop = new AbortController()
    load(stop.signal).then(
      (value) => !stop.signal.aborted && setState({ value }),
      (error: Error) => !stop.signal.aborted && setState(({ value }) => ({ value, failure: error.message })),
    )
    return () => stop.abort()
  }, inputs)
  return state
}

/**
 * Loads again `intervalMs` after each response while the tab is visible, so that requests to a slow server do not pile
 * up. An undefined interval pauses the polling.
 */
export function usePolled<T>(
  load: (signal: AbortSignal) => Promise<T>,
  inputs: readonly unknown[],
  intervalMs: number | undefined,
): Loaded<T> {
  const [round, setRound] = useState(0)
  const loaded = useLoaded(load, [round, ...inputs])
  useEffect(() => {
    if (intervalMs === undefined || (loaded.value === undefined && loaded.failure === undefined)) return
    const timer = setInterval(() => {
      if (document.hidden) return
      clearInterval(timer)
      setRound((now) => now + 1)
    }, intervalMs)
    return () => clearInterval(timer)
  }, [loaded, intervalMs])
  return loaded
}
