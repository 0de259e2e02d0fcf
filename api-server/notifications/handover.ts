/**
 * Resolves the store outage that a server reported while it was cut off. It could not store that message, so the server
 * that has taken over does not know of it.
 */
import type { Logger } from 'pino'
import { isStoreOutage } from '../../lib/domain/diagnosis/report.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { describeResolution, type Message } from './message.ts'
import { Outbox } from './outbox.ts'
import type { Outcome } from './responses.ts'
import { createState, type State } from './state.ts'

interface Delivery {
  readonly post: (messages: readonly Message[], signal: AbortSignal) => Promise<Outcome>
  readonly log: Logger
  readonly signal: AbortSignal
}

const DELIVERY_TIMEOUT_MS = 3_600_000
const POLL_MS = 1_000

/** The resolutions of the outages that were delivered according to `own`, and that `stored` lacks. Pure. */
export function planHandover(own: State, stored: State): Message[] {
  const listOpen = ({ incidents }: State): Message[] => Object.values(incidents).flatMap(({ message }) => message ?? [])
  const storedIds = new Set(listOpen(stored).map(({ id }) => id))
  const undelivered = [...own.queue, ...own.rejected.map(({ message }) => message)]
  const unsentIds = new Set(undelivered.filter(({ repeat }) => repeat === undefined).map(({ id }) => id))
  return listOpen(own)
    .filter((message) => isStoreOutage({ cause: message }) && !storedIds.has(message.id) && !unsentIds.has(message.id))
    .map(describeResolution)
}

/** Delivers from memory, because the stored queue belongs to the other server. Never rejects. */
export async function deliverHandover(messages: readonly Message[], { post, log, signal }: Delivery): Promise<void> {
  const state = { ...createState(), queue: [...messages] }
  const deliver = async (deadline: AbortSignal): Promise<void> => {
    const outbox = new Outbox(state, (batch) => post(batch, deadline), log)
    while (state.queue.length > 0) {
      deadline.throwIfAborted()
      if (outbox.isDue) await outbox.deliverNext()
      else await sleep(systemClock, POLL_MS, deadline)
    }
  }
  await withDeadline(signal, DELIVERY_TIMEOUT_MS, deliver).catch((err: unknown) =>
    log.warn({ err }, 'failed to send the resolution of a store outage'),
  )
}
