/** Decides when the Service proxy reads the machine's listening sockets again. */
import { isDeepStrictEqual } from 'node:util'
import type { Service } from '../../crds/kubernetes/index.ts'
import { listServiceBindings } from '../../lib/domain/ports/bindings.ts'
import type { ListensAt, ServiceState } from './endpoints.ts'
import { createListeners } from './listeners.ts'

export interface ListenerCache {
  /** Takes a new snapshot if the last one has expired, or is older than a Service that publishes a port. */
  read(changes: readonly ServiceState[]): ListensAt
  expire(): void
  /** Whether a queried port has gained or lost its listener since the last call. */
  takeChange(): boolean
}

const MAX_AGE_MS = 1_000

export function createListenerCache(monotonicMs: () => number): ListenerCache {
  // A change of endpoints keeps the Service object, so a rollout causes no additional reads.
  const checked = new WeakSet<Readonly<Service>>()
  let snapshot: ListensAt | undefined
  let takenAtMs = 0
  const occupied = new Set<string>()
  let reported = new Set<string>()

  const takeSnapshot = (): ListensAt => {
    const listensAt = createListeners()
    takenAtMs = monotonicMs()
    occupied.clear()
    return (protocol, port, preferred) => {
      const address = listensAt(protocol, port, preferred)
      if (address !== undefined) occupied.add(`${protocol} ${address}:${port}`)
      return address
    }
  }

  return {
    read(changes) {
      const unchecked = changes.flatMap(({ service }) => (service && !checked.has(service) ? service : []))
      for (const service of unchecked) checked.add(service)
      const publishesPort = unchecked.some((service) => listServiceBindings(service).length > 0)
      const hasExpired = monotonicMs() - takenAtMs > MAX_AGE_MS
      if (snapshot === undefined || hasExpired || publishesPort) snapshot = takeSnapshot()
      return snapshot
    },
    expire() {
      snapshot = undefined
    },
    takeChange() {
      if (isDeepStrictEqual(occupied, reported)) return false
      reported = new Set(occupied)
      return true
    },
  }
}
