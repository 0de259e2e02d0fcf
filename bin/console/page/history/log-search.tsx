/** Searches the logs of current and deleted pods on the server. The search text is kept in the URL. */
import type { ComponentChildren } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { LOGS_PATH, type LogQuery, type LogRecord, type LogWarning } from '../../../../lib/domain/logs/api.ts'
import '../components/log.css'
import { Empty, pluralize } from '../components/indicators.tsx'
import { LogBox } from '../components/log-box.tsx'
import { lines as streamLines } from '../data/api.ts'
import { usePolled } from '../data/loaded.ts'
import { isForbidden } from '../data/permissions.ts'
import { literalMatcher } from '../data/selection.ts'
import { sanitizeLine } from '../format/text.ts'
import { inLocalTimes } from '../format/times.tsx'
import { clockOf } from '../log/format.ts'
import { type LogLine, lineOf } from '../log/lines.ts'
import { currentRoute, navigate, setQueryParams } from '../router.ts'
import { historyUrl, type Period } from './period.ts'
import { hrefOfPeriod } from './period-picker.tsx'

interface LogSearchProps extends Pick<LogQuery, 'namespace' | 'kind' | 'name' | 'labelSelector'> {
  readonly period: Period
  /** Additional controls for the toolbar. */
  readonly children?: ComponentChildren
}

interface SearchResult {
  /** Identifies the search, so that the result of the previous one is not mistaken for it. */
  readonly key: string
  readonly lines: readonly LogLine[]
  readonly warnings: readonly LogWarning[]
}

const PAGE_LINES = 1_000
const POLL_MS = 10_000
/** How far the context of a match extends past it. */
const CONTEXT_MS = 2_000

/** Renders nothing for a user who may not read logs. */
export function LogSearch(props: LogSearchProps) {
  const isHidden = isForbidden({ verb: 'get', group: '', resource: 'pods/log', namespace: props.namespace })
  return isHidden ? null : <SearchPanel {...props} />
}

function SearchPanel({ period, children, ...subject }: LogSearchProps) {
  const text = currentRoute.value.query.get('grep') ?? ''
  const isRegex = currentRoute.value.query.has('regex')
  // Only literal text is highlighted, because the browser's regular expressions can take exponential time.
  const literal = text === '' || isRegex ? undefined : literalMatcher(text)
  const query: LogQuery = { ...subject, grep: literal ? `(?i)${literal.source}` : text, tail: PAGE_LINES }
  const [submissions, setSubmissions] = useState(0)
  const [isAtEnd, setAtEnd] = useState(true)
  const [match, setMatch] = useState<LogLine>()
  const key = JSON.stringify([query, period, submissions])
  // A search can read every log in the period, so only the unfiltered tail is refreshed.
  const isLive = text === '' && period.until === undefined && isAtEnd
  const { value, failure } = usePolled(
    (signal) => search(key, historyUrl(LOGS_PATH, query, period), signal),
    [key],
    isLive ? POLL_MS : undefined,
  )
  const result = value?.key === key ? value : undefined
  const { lines = [], warnings = [] } = result ?? {}
  const showUntil = (untilMs: number): void =>
    navigate(hrefOfPeriod({ ...period, until: new Date(untilMs).toISOString() }))
  const showContext = (line: LogLine): void => {
    setMatch(line)
    showUntil(line.timestampUs / 1_000 + CONTEXT_MS)
    setQueryParams({ grep: undefined })
  }
  const cutOffLine = lines.length >= PAGE_LINES ? lines[0] : undefined
  const count = pluralize(lines.length, text === '' ? 'line' : 'matching line')
  return (
    <section class={value?.lines.length ? 'panel log-frame' : 'panel log-frame is-empty'} aria-label="Logs">
      <SearchForm text={text} isRegex={isRegex} onSubmit={() => setSubmissions(submissions + 1)}>
        {children}
      </SearchForm>
      {failure !== undefined && <p class="failure">The search failed: {sanitizeLine(failure)}</p>}
      <Warnings warnings={warnings} />
      {lines.length === 0 && failure === undefined && (
        <Empty>{result ? 'No lines were found in this period.' : 'Searching'}</Empty>
      )}
      {lines.length > 0 && (
        <>
          <LogBox
            label={`Log lines of ${subject.name ?? subject.namespace}`}
            lines={lines}
            clock={clockOf(lines, false)}
            nameOf={({ name }) => name}
            searchPattern={literal}
            marked={lines.find(({ cursor, name }) => cursor === match?.cursor && name === match.name)}
            isFromTop={false}
            scrollToEndCount={0}
            onShowContext={text === '' ? undefined : showContext}
            onScrollPosition={(position) => setAtEnd(position.isAtEnd)}
          />
          <div class="bar">
            <span class="quiet grow">{cutOffLine ? `The last ${count}` : count} in this period</span>
            {cutOffLine && (
              <button type="button" onClick={() => showUntil(cutOffLine.timestampUs / 1_000 + 1)}>
                Older lines
              </button>
            )}
          </div>
        </>
      )}
    </section>
  )
}

interface SearchFormProps {
  readonly text: string
  readonly isRegex: boolean
  readonly children: ComponentChildren
  onSubmit(): void
}

function SearchForm({ text, isRegex, children, onSubmit }: SearchFormProps) {
  const [draft, setDraft] = useState(text)
  useEffect(() => setDraft(text), [text])
  const submit = (event: Event): void => {
    event.preventDefault()
    setQueryParams({ grep: draft })
    onSubmit()
  }
  return (
    <form class="bar" onSubmit={submit}>
      <h2>Logs</h2>
      <input
        class="grow"
        type="search"
        aria-label="Search the logs"
        placeholder="Search current and replaced pods"
        value={draft}
        onInput={({ currentTarget }) => setDraft(currentTarget.value)}
      />
      <button type="submit">Search</button>
      <label>
        <input
          type="checkbox"
          checked={isRegex}
          onChange={() => setQueryParams({ grep: draft, regex: isRegex ? undefined : 'true' })}
        />{' '}
        Regex
      </label>
      {children}
    </form>
  )
}

function Warnings({ warnings }: { readonly warnings: readonly LogWarning[] }) {
  return warnings.map(({ type, machine, message }, index) => (
    <p class="warning" key={index}>
      {type === 'Unanswered' ? `${machine} was not searched` : machine}: {inLocalTimes(sanitizeLine(message))}
    </p>
  ))
}

async function search(key: string, url: string, signal: AbortSignal): Promise<SearchResult> {
  const records: LogRecord[] = []
  for await (const texts of streamLines(url, { signal })) {
    for (const text of texts) if (text !== '') records.push(JSON.parse(text))
  }
  const lines = records
    .filter((record) => record.type === 'Line')
    .map(({ time, machine, pod, container, message }) => {
      const name = pod.startsWith(container) ? pod : `${pod} ${container}`
      return lineOf({ timestampUs: 1_000 * Date.parse(time), cursor: time, machine, name, message, kind: 'said' })
    })
  return { key, lines, warnings: records.filter((record) => record.type !== 'Line') }
}
