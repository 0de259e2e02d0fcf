/**
 * Feeds shared between views. A feed stays open briefly after its last view unmounts, to make navigation cheap, and
 * stops after the tab has been hidden for five minutes.
 */
import { effect } from '@preact/signals'
import { useEffect } from 'preact/hooks'
import { silentMachines } from '../format/states.ts'
import { Feed } from './feed.ts'
import { BY_MACHINE, BY_STATE, LISTS, type ListName } from './lists.ts'
import { onTabHidden } from './visibility.ts'

export { BY_MACHINE, BY_NAMESPACE, BY_SET, BY_STATE, type ListName } from './lists.ts'

const LINGER_MS = 60_000

interface Shared {
  readonly feed: Feed
  users: number
  stop: AbortController | undefined
  leaving: ReturnType<typeof setTimeout> | undefined
}

const shared = new Map<ListName, Shared>()

function sharedOf(name: ListName): Shared {
  const known = shared.get(name)
  if (known) return known
  const fresh = { feed: new Feed(LISTS[name]), users: 0, stop: undefined, leaving: undefined }
  shared.set(name, fresh)
  return fresh
}

/** Recomputes the state of a machine's units when it stops or resumes reporting. */
function trackSilentMachines(): void {
  const [machines, units] = [sharedOf('machines').feed, sharedOf('units').feed]
  effect(() => {
    machines.version.value
    const now = machines.rows.group(BY_STATE, 'silent')
    const toggled = [...new Set([...now, ...silentMachines])].filter(
      (name) => now.has(name) !== silentMachines.has(name),
    )
    if (toggled.length === 0) return
    for (const name of toggled) if (!silentMachines.delete(name)) silentMachines.add(name)
    for (const name of toggled)
      for (const key of [...units.rows.group(BY_MACHINE, name)]) {
        const row = units.rows.get(key)
        if (row) units.rows.set({ ...row })
      }
    units.version.value = units.version.peek() + 1
  })
}

/** Keeps the feed open while the component is mounted. Read `feed.version.value` to re-render on changes. */
export function useFeed(name: ListName): Feed {
  useEffect(() => {
    const lists = (name === 'units' ? (['units', 'machines'] as const) : [name]).map(sharedOf)
    lists.forEach(enter)
    return () => lists.forEach(leave)
  }, [name])
  return sharedOf(name).feed
}

function enter(list: Shared): void {
  clearTimeout(list.leaving)
  list.users += 1
  start(list)
}

function leave(list: Shared): void {
  list.users -= 1
  if (list.users === 0) list.leaving = setTimeout(() => halt(list), LINGER_MS)
}

function start(list: Shared): void {
  if (list.stop !== undefined) return
  list.stop = new AbortController()
  void list.feed.run(list.stop.signal)
}

function halt(list: Shared): void {
  list.stop?.abort()
  list.stop = undefined
}

trackSilentMachines()

onTabHidden(
  () => shared.forEach(halt),
  () => {
    for (const list of shared.values()) if (list.users > 0) start(list)
  },
)
