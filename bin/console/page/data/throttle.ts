/** Throttles expensive aggregations to two updates per second. */
import { effect } from '@preact/signals'
import { useEffect, useRef, useState } from 'preact/hooks'
import type { Feed } from './feed.ts'

const THROTTLE_MS = 500

/** Returns a counter that increases when any of the feeds changes. */
export function useThrottledVersion(feeds: readonly Feed[]): number {
  const [counter, setCounter] = useState(0)
  useEffect(() => {
    let waiting: ReturnType<typeof setTimeout> | undefined
    let lastMs = Number.NEGATIVE_INFINITY
    const next = (): void => {
      waiting = undefined
      lastMs = performance.now()
      setCounter((now) => now + 1)
    }
    const stop = effect(() => {
      for (const { version } of feeds) version.value
      waiting ??= setTimeout(next, Math.max(0, lastMs + THROTTLE_MS - performance.now()))
    })
    return () => {
      stop()
      clearTimeout(waiting)
    }
  }, [feeds.length, ...feeds])
  return counter
}

export function useThrottled<T>(value: T): T {
  const [shown, setShown] = useState(value)
  const latest = useRef(value)
  const waiting = useRef<ReturnType<typeof setTimeout> | undefined>(undefined)
  latest.current = value
  useEffect(() => {
    waiting.current ??= setTimeout(() => {
      waiting.current = undefined
      setShown(latest.current)
    }, THROTTLE_MS)
  }, [value])
  useEffect(() => () => clearTimeout(waiting.current), [])
  return shown ?? value
}
