/**
 * The Events of a leader's controllers. A paused leader keeps reconciling from caches that may be outdated, so its Events
 * are sent only if its term resumes.
 */
import { createRecorder, type EventRecorder, type RecorderOptions } from './events.ts'
import type { Election } from './leader.ts'

/** Must be started in each term. Events that are unsent when it stops are discarded. */
export function createLeaderRecorder(options: RecorderOptions & Pick<Election, 'awaitLeadership'>): EventRecorder {
  // Unlike `gatedClient`, this lets a request in flight finish, because Events are not retried.
  const client: RecorderOptions['client'] = {
    create: async (kind, object, call) => {
      await options.awaitLeadership(call?.signal)
      return await options.client.create(kind, object, call)
    },
    patch: async (kind, name, call) => {
      await options.awaitLeadership(call.signal)
      return await options.client.patch(kind, name, call)
    },
  }
  let recorder: EventRecorder | undefined
  return {
    name: `events of ${options.component}`,
    record: (subject, details) => recorder?.record(subject, details),
    get dropped() {
      return recorder?.dropped ?? 0
    },
    start: (signal) => {
      recorder = createRecorder({ ...options, client })
      return recorder.start(signal)
    },
  }
}
