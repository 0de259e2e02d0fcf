/** Selects the members to which this server's store sends its requests. */

type Listener = (urls: readonly string[]) => void

export interface StoreRouting {
  /** Calls `listener` whenever the selection may have changed. */
  watch(listener: Listener): void
  /** Call after the members have changed. */
  refresh(): void
  /** Replaces the list of members that must not be used. */
  exclude(urls: readonly string[]): void
  /** Uses the other members while `work` pauses the local one. */
  withoutLocalMember(work: () => Promise<void>): Promise<void>
}

export function createStoreRouting(ownUrl: string, allUrls: () => readonly string[]): StoreRouting {
  const listeners = new Set<Listener>()
  let excluded: readonly string[] = []
  const select = (urls: readonly string[]): void => {
    const usable = urls.filter((url) => !excluded.includes(url))
    for (const listener of listeners) listener(usable)
  }
  const refresh = (): void => select(allUrls())
  return {
    refresh,
    watch(listener) {
      listeners.add(listener)
      refresh()
    },
    exclude(urls) {
      excluded = urls
      refresh()
    },
    async withoutLocalMember(work) {
      select(allUrls().filter((url) => url !== ownUrl))
      try {
        await work()
        // The store would stay with the other member, which may pause next.
        select([ownUrl])
      } finally {
        refresh()
      }
    },
  }
}
