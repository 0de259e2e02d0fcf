/** Remembers the images that were pulled for pods that do not exist yet. Reservations expire, so none is left behind. */
import { Machine } from '../../crds/machine/machine.ts'
import { limiter } from '../../lib/async/limiter.ts'
import type { ApiClient } from '../../lib/client/client.ts'

export interface Reservations {
  /** Resolves once the scheduler can see `template`, an entry of `status.preparedTemplates`. Takes Docker's ID. */
  add(localId: string, template: string | undefined, signal: AbortSignal): Promise<void>
  has(localId: string): boolean
  listTemplates(): string[]
}

interface Reservation {
  readonly localId: string
  readonly template: string | undefined
  readonly expiresAtMs: number
}

/** A service may wait this long for a migration that it depends on. */
const RESERVATION_MS = 3_600_000
/** Bounds the size of the Machine. */
const MAX_RESERVATIONS = 200

export function createReservations(client: ApiClient, machineName: string): Reservations {
  let reservations: readonly Reservation[] = []
  const serialize = limiter(1)
  const listValid = (): Reservation[] => reservations.filter(({ expiresAtMs }) => expiresAtMs > performance.now())
  const listTemplates = (): string[] => [...new Set(listValid().flatMap(({ template }) => template ?? []))].toSorted()
  return {
    listTemplates,
    has: (localId) => listValid().some((reservation) => reservation.localId === localId),
    add: async (localId, template, signal) => {
      const added = { localId, template, expiresAtMs: performance.now() + RESERVATION_MS }
      reservations = [...listValid(), added].slice(-MAX_RESERVATIONS)
      if (template === undefined) return
      await serialize(() => {
        const body = { status: { preparedTemplates: listTemplates() } }
        return client.patch(Machine, machineName, { type: 'merge', subresource: 'status', body, signal })
      })
    },
  }
}
