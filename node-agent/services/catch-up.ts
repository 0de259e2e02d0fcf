/** Lets a container's start wait until this machine forwards the Services that the API server already has. */
import { EventEmitter, once } from 'node:events'
import { EndpointSlice, Service } from '../../crds/kubernetes/index.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import type { Objects } from './known-services.ts'

export interface CatchUp {
  /** Call once the rules and DNS records reflect these objects. */
  markApplied(objects: Objects): void
  /** Rejects if the server is unreachable, or on timeout. */
  wait(namespace: string, signal: AbortSignal): Promise<void>
}

const TIMEOUT_MS = 10_000

/** Resource versions by UID. */
type Versions = ReadonlyMap<string | undefined, number>

export function createCatchUp(client: ApiReader): CatchUp {
  const rounds = new EventEmitter().setMaxListeners(0)
  let applied: Objects = { services: [], slices: [] }

  async function fetchVersions(namespace: string, signal: AbortSignal): Promise<Versions> {
    const [services, slices] = await Promise.all([
      client.list(Service, { namespace, signal }),
      client.list(EndpointSlice, { namespace, signal }),
    ])
    return versionsIn(namespace, { services: services.items, slices: slices.items })
  }

  async function wait(namespace: string, signal: AbortSignal): Promise<void> {
    const required = await fetchVersions(namespace, signal)
    let existing = required
    const isBehind = (): boolean => {
      const current = versionsIn(namespace, applied)
      return [...required].some(([uid, version]) => existing.has(uid) && (current.get(uid) ?? 0) < version)
    }
    while (isBehind()) {
      await once(rounds, 'applied', { signal })
      // An object that was deleted in the meantime is never applied.
      if (isBehind()) existing = await fetchVersions(namespace, signal)
    }
  }

  return {
    markApplied: (objects) => {
      applied = objects
      rounds.emit('applied')
    },
    wait: (namespace, signal) => withDeadline(signal, scaledTimeout(TIMEOUT_MS), (stop) => wait(namespace, stop)),
  }
}

function versionsIn(namespace: string, { services, slices }: Objects): Versions {
  const objects = [...services, ...slices].filter(({ metadata }) => metadata.namespace === namespace)
  return new Map(objects.map(({ metadata }) => [metadata.uid, Number(metadata.resourceVersion)]))
}
