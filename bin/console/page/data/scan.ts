/** Pages through a list of any length without retaining it. */
import { call } from './api.ts'

interface List<T> {
  readonly metadata: { readonly continue?: string; readonly remainingItemCount?: number }
  readonly items?: readonly T[]
}

const PAGE_OBJECTS = 500

/** `onPage` also receives the number of remaining items. */
export async function scan<T>(
  path: string,
  onPage: (items: readonly T[], left: number) => void,
  signal: AbortSignal,
): Promise<void> {
  let after = ''
  do {
    const { value } = await call<List<T>>('GET', `${path}?limit=${PAGE_OBJECTS}${after}`, { signal })
    const { metadata, items = [] } = value
    onPage(items, metadata.remainingItemCount ?? 0)
    after = metadata.continue ? `&continue=${encodeURIComponent(metadata.continue)}` : ''
  } while (after !== '')
}
