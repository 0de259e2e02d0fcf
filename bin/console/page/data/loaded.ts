/** A hook for a value that is fetched rather than watched. */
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
