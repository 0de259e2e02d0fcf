/** The problems, deployments, reboots and failovers of a period, newest first. */
import { useState } from 'preact/hooks'
import type { TimelineEntry, TimelineReport } from '../../../../lib/domain/timeline/api.ts'
import { observedMs } from '../../../../lib/domain/timeline/periods.ts'
import { hrefOfRef, ObjectLink } from '../components/explanation.tsx'
import { formatCount, pluralize, StateMark } from '../components/indicators.tsx'
import { Panel } from '../components/panels.tsx'
import { sanitizeLine } from '../format/text.ts'
import { formatExactTime, formatShortTime, inLocalTimes } from '../format/times.tsx'
import { durationText, entryBounds, entryState } from './entries.ts'
import { boundsOf, MINUTE_MS, type Period, periodBetween } from './period.ts'
import { hrefOfPeriod, PeriodPicker } from './period-picker.tsx'
import { type HistoryProps, useTimeline } from './reports.ts'

const FIRST_SHOWN = 10
const LONGEST_PERIOD: Period = { since: '30d' }
/** The context that a link to an entry shows. The cause usually precedes the entry. */
const BEFORE_MS = 15 * MINUTE_MS
const AFTER_MS = 2 * MINUTE_MS

interface TimelinePanelProps extends HistoryProps {
  /** For a page without charts: the panel has the period picker, and each entry leads to its object's charts. */
  readonly isStandalone?: boolean
}

export function TimelinePanel({ query, period, isStandalone = false }: TimelinePanelProps) {
  const { value: report, failure } = useTimeline(query, period)
  const longest = period.since !== LONGEST_PERIOD.since && <a href={hrefOfPeriod(LONGEST_PERIOD)}>Last 30 days</a>
  return (
    <Panel
      title="Timeline"
      aside={
        <>
          {isStandalone && <PeriodPicker period={period} />}
          {longest}
        </>
      }
    >
      {failure !== undefined && <p class="failure">The timeline could not be loaded: {failure}</p>}
      {failure === undefined &&
        (report ? (
          <Entries report={report} period={period} isStandalone={isStandalone} />
        ) : (
          <p class="muted">Loading</p>
        ))}
    </Panel>
  )
}

interface EntriesProps {
  readonly report: TimelineReport
  readonly period: Period
  readonly isStandalone: boolean
}

function Entries({ report, period, isStandalone }: EntriesProps) {
  const [isExpanded, setExpanded] = useState(false)
  const { entries, omitted } = report
  const shown = isExpanded ? entries : entries.slice(-FIRST_SHOWN)
  const hidden = entries.slice(0, entries.length - shown.length)
  const hiddenProblems = hidden.filter(({ type }) => type === 'Problem').length
  const recordedSinceMs = Date.parse(report.recordedSince)
  const [startMs] = boundsOf(period)
  return (
    <div class="timeline">
      {entries.length === 0 && <p class="muted">Nothing was recorded in this period.</p>}
      <ol class="entries">
        {shown.toReversed().map((entry, index) => (
          <Entry key={index} entry={entry} chartsHref={isStandalone ? hrefOfRef(entry.object) : undefined} />
        ))}
      </ol>
      {hidden.length > 0 && (
        <button type="button" onClick={() => setExpanded(true)}>
          Show {formatCount(hidden.length)} earlier{hiddenProblems > 0 && ` (${pluralize(hiddenProblems, 'problem')})`}
        </button>
      )}
      {isExpanded && omitted > 0 && (
        <a href={hrefOfPeriod({ ...period, until: entries[0]?.start })}>Go to {formatCount(omitted)} earlier</a>
      )}
      {recordedSinceMs > startMs && <p class="quiet">The record begins at {formatShortTime(recordedSinceMs)}.</p>}
    </div>
  )
}

function Entry({ entry, chartsHref }: { readonly entry: TimelineEntry; readonly chartsHref: string | undefined }) {
  const { object, start, end, summary, cause, machine, user, count = 1 } = entry
  const alsoAffected = entry.alsoAffected?.map(({ kind, name }) => `${kind} ${name}`).join(', ')
  const [startMs, endMs] = entryBounds(entry)
  const duration = durationText(observedMs(entry, endMs))
  const spread = entry.pauses ? ` within ${durationText(endMs - startMs)}` : ''
  const facts = [
    end === undefined ? `ongoing for ${duration}` : endMs > startMs && `lasted ${duration}`,
    count > 1 && `${formatCount(count)} times${spread}`,
    machine && machine !== object.name && `on ${machine}`,
    user && `by ${sanitizeLine(user)}`,
  ]
  return (
    <li>
      <a
        href={hrefOfPeriod(periodBetween(startMs - BEFORE_MS, endMs + AFTER_MS), chartsHref)}
        title={`Zoom in on ${formatExactTime(startMs)}`}
      >
        <time dateTime={start}>{formatShortTime(startMs)}</time>
      </a>
      <StateMark state={entryState(entry)} />
      <div>
        <p>
          <ObjectLink object={object} /> {inLocalTimes(sanitizeLine(summary))}
        </p>
        {cause && <p class="muted">{inLocalTimes(sanitizeLine(cause))}</p>}
        {alsoAffected && <p class="muted">Also affected: {alsoAffected}</p>}
      </div>
      <span class="quiet">{facts.filter(Boolean).join(' · ')}</span>
    </li>
  )
}
