/** Recent changes by users. A week can have thousands of Events, so they are paged and only the newest are kept. */
import { signal } from '@preact/signals'
import { useEffect, useMemo } from 'preact/hooks'
import type { Event } from '../../../../crds/kubernetes/event.ts'
import { call } from '../data/api.ts'
import { follow } from '../data/list-watch.ts'
import { newestOf, parseUserChange, type UserChange } from './user-changes.ts'

const PATH = `/api/v1/events?fieldSelector=${encodeURIComponent('source=people')}`
const PAGE_EVENTS = 500

interface List {
  readonly metadata: { readonly resourceVersion?: string; readonly continue?: string }
  readonly items?: readonly Event[]
}

interface WatchEvent {
  readonly type: string
  readonly object: Event
}

/** Returns undefined while loading, or if the user may not list Events. */
export function useRecentChanges(most: number): readonly UserChange[] | undefined {
  const newest = useMemo(() => signal<readonly UserChange[] | undefined>(undefined), [])
  useEffect(() => {
    const stop = new AbortController()
    const readAll = async (signal: AbortSignal): Promise<string> => {
      let [after, kept] = ['', [] as readonly UserChange[]]
      for (;;) {
        const { metadata, items } = (await call<List>('GET', `${PATH}&limit=${PAGE_EVENTS}${after}`, { signal })).value
        kept = newestOf([...kept, ...(items ?? []).map(parseUserChange)], most)
        if (!metadata.continue) {
          newest.value = kept
          return metadata.resourceVersion ?? '0'
        }
        after = `&continue=${encodeURIComponent(metadata.continue)}`
      }
    }
    const onEvents = (lines: readonly string[]): string | undefined => {
      const events = lines.map((line) => JSON.parse(line) as WatchEvent)
      const seen = events
        .filter(({ type }) => type === 'ADDED' || type === 'MODIFIED')
        .map(({ object }) => parseUserChange(object))
      // Deletions are ignored, because only old Events expire.
      const byKey = new Map([...(newest.value ?? []), ...seen].map((change) => [change.key, change]))
      if (seen.length > 0) newest.value = newestOf(byKey.values(), most)
      return events.at(-1)?.object.metadata.resourceVersion
    }
    void follow({ path: PATH, accept: 'application/json', readAll, onEvents, onRefused: () => undefined }, stop.signal)
    return () => stop.abort()
  }, [newest, most])
  return newest.value
}
