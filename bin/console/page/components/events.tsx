/** The Events of one object, newest first. */
import type { Event } from '../../../../crds/kubernetes/index.ts'
import { useObjects } from '../data/objects.ts'
import { Ago } from '../format/times.tsx'

interface EventsProps {
  readonly kind: string
  readonly name: string
  /** Excludes the Events of an earlier object with the same name. */
  readonly uid: string | undefined
  /** Events of cluster-scoped objects are in `default`. */
  readonly namespace?: string
}

const MAX_SHOWN = 50
/** Annotation on Events that record a user's change. */
const DIFF = 'flotilla.dev/diff'

export function Events({ kind, name, uid, namespace = 'default' }: EventsProps) {
  const selector = `involvedObject.kind=${kind},involvedObject.name=${name}`
  const path = `/api/v1/namespaces/${encodeURIComponent(namespace)}/events`
  const { items, refusal } = useObjects<Event>(`${path}?fieldSelector=${encodeURIComponent(selector)}`)
  if (refusal) return <p class="quiet">{refusal.message}</p>
  const own = (items ?? []).filter(({ involvedObject }) => !involvedObject.uid || involvedObject.uid === uid)
  if (own.length === 0) return <p class="quiet">No recent events.</p>
  return (
    <ol class="events">
      {own
        .toSorted((one, other) => lastSeenMs(other) - lastSeenMs(one))
        .slice(0, MAX_SHOWN)
        .map((event) => (
          <li key={event.metadata.uid}>
            <span class="quiet">
              <Ago atMs={lastSeenMs(event)} />
            </span>
            <span class={event.type === 'Warning' ? 'warning' : ''}>{event.reason}</span>
            <span>
              {event.message}
              {(event.count ?? 1) > 1 && <span class="quiet"> ({event.count} times)</span>}
              {event.metadata.annotations?.[DIFF] && (
                <details>
                  <summary>Diff</summary>
                  <pre>{event.metadata.annotations[DIFF]}</pre>
                </details>
              )}
            </span>
          </li>
        ))}
    </ol>
  )
}

function lastSeenMs({ lastTimestamp, eventTime, metadata }: Readonly<Event>): number {
  return Date.parse(lastTimestamp ?? eventTime ?? metadata.creationTimestamp ?? '') || 0
}
