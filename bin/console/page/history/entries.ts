/** How timeline entries appear in lists and on charts. */
import type { TimelineEntry } from '../../../../lib/domain/timeline/api.ts'
import { observedIntervals } from '../../../../lib/domain/timeline/periods.ts'
import type { Mark } from '../data/history.ts'
import type { State } from '../format/states.ts'
import { sanitizeLine } from '../format/text.ts'

export function entryState({ type, isDown }: TimelineEntry): State {
  if (type === 'Problem') return isDown ? { label: 'outage', tone: 'broken' } : { label: 'problem', tone: 'warning' }
  if (type === 'Gap') return { label: 'not recorded', tone: 'unknown' }
  return { label: type.toLowerCase(), tone: type === 'Deployment' ? 'working' : 'quiet' }
}

/** Returns the entry's time range. An open entry extends to the present. */
export function entryBounds({ start, end }: TimelineEntry): readonly [startMs: number, endMs: number] {
  return [Date.parse(start), end === undefined ? Date.now() : Date.parse(end)]
}

export interface EntryMark extends Mark {
  readonly endMs: number
  readonly label: string
  readonly color: string
}

/** One mark for each time that the problem was observed. */
export function marksOf(entry: TimelineEntry): EntryMark[] {
  const { label, tone } = entryState(entry)
  const cause = entry.cause ? `: ${entry.cause}` : ''
  return observedIntervals(entry, Date.now()).map(([atMs, endMs]) => ({
    atMs,
    endMs,
    label,
    text: sanitizeLine(`${entry.object.name} ${entry.summary}${cause}`),
    color: tone === 'working' ? 'var(--accent)' : `var(--${tone})`,
    isShaded: entry.isDown === true,
  }))
}

/** `40 s`, `12 min`, `2 h 5 min`, `3 d 4 h` */
export function durationText(durationMs: number): string {
  const seconds = Math.max(1, Math.round(durationMs / 1_000))
  if (seconds < 120) return `${seconds} s`
  const minutes = Math.round(seconds / 60)
  if (minutes < 60) return `${minutes} min`
  const hours = Math.floor(minutes / 60)
  return hours < 24 ? `${hours} h ${minutes % 60} min` : `${Math.floor(hours / 24)} d ${hours % 24} h`
}
