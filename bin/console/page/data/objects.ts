/** Hooks that watch one full object or a short list. Long lists use feeds. */
import { type Signal, signal } from '@preact/signals'
import { useEffect, useMemo } from 'preact/hooks'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { call, type RequestError } from './api.ts'
import { follow } from './list-watch.ts'

export interface Objects<T> {
  /** Sorted by name; undefined while loading. */
  readonly items: readonly T[] | undefined
  readonly refusal?: RequestError
}

interface List {
  readonly metadata: { readonly resourceVersion?: string }
  readonly items?: readonly ApiObject[]
}

interface WatchEvent {
  readonly type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK' | 'ERROR'
  readonly object: ApiObject
}

const MAX_OBJECTS = 2_000

/** `path` may include selectors. If it is undefined, nothing is watched. */
export function useObjects<T = ApiObject>(path: string | undefined): Objects<T> {
  const state = useMemo(() => signal<Objects<ApiObject>>({ items: undefined }), [path])
  useEffect(() => {
    if (path === undefined) return
    const stop = new AbortController()
    void followObjects(path, state, stop.signal)
    return () => stop.abort()
  }, [path, state])
  return state.value as unknown as Objects<T>
}

/** `isGone` is true if the object does not exist. */
export function useObject<T = ApiObject>(
  collection: string | undefined,
  name: string,
): { readonly object: T | undefined; readonly isGone: boolean; readonly refusal?: RequestError | undefined } {
  const selector = `fieldSelector=${encodeURIComponent(`metadata.name=${name}`)}`
  const { items, refusal } = useObjects<T>(collection && `${collection}?${selector}`)
  return { object: items?.[0], isGone: items?.length === 0, refusal }
}

async function followObjects(path: string, state: Signal<Objects<ApiObject>>, stop: AbortSignal): Promise<void> {
  let known = new Map<string, ApiObject>()
  const notify = (): void => {
    state.value = { items: [...known].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, object]) => object) }
  }
  await follow(
    {
      path,
      accept: 'application/json',
      readAll: async (signal) => {
        const { value } = await call<List>('GET', `${path}${path.includes('?') ? '&' : '?'}limit=${MAX_OBJECTS}`, {
          signal,
        })
        known = new Map((value.items ?? []).map((object) => [keyOf(object), object]))
        notify()
        return value.metadata.resourceVersion ?? '0'
      },
      onEvents: (lines) => {
        let version: string | undefined
        for (const line of lines) {
          const { type, object } = JSON.parse(line) as WatchEvent
          version = object.metadata?.resourceVersion ?? version
          if (type === 'DELETED') known.delete(keyOf(object))
          else if (type === 'ADDED' || type === 'MODIFIED') known.set(keyOf(object), object)
        }
        notify()
        return version
      },
      onRefused: (refusal) => {
        state.value = { items: [], refusal }
      },
    },
    stop,
  )
}

function keyOf({ metadata: { namespace = '', name } }: ApiObject): string {
  return `${namespace}/${name}`
}
