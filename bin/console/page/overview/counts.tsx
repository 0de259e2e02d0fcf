/** Counts by state, each linking to the filtered list. */
import type { FleetReport } from '../../../../lib/domain/diagnosis/report.ts'
import { formatCount, pluralize, Shape } from '../components/indicators.tsx'
import type { Feed } from '../data/feed.ts'
import { BY_STATE, type ListName } from '../data/lists.ts'
import { confinedNamespace, isListForbidden } from '../data/namespace.ts'
import { podState, type Tone } from '../format/states.ts'
import { WORKLOAD_KINDS } from '../kinds.ts'
import { hrefOf } from '../router.ts'

const SHOWN = 8

interface CountsProps {
  readonly lists: Readonly<Record<ListName, Feed>>
  readonly report: FleetReport | undefined
}

export function Counts({ lists, report }: CountsProps) {
  const tile = (list: ListName) =>
    lists[list].error.value === undefined && (
      <div class="panel">
        <Total href={hrefOf(list, scopeOf(list))} count={lists[list].rows.size} noun={list.slice(0, -1)} />
        {lists[list].reading.value === undefined ? (
          <States list={list} feed={lists[list]} />
        ) : (
          <p class="muted">Loading</p>
        )}
      </div>
    )
  return (
    <section aria-label="Totals" class="counts">
      {tile('machines')}
      {!WORKLOAD_KINDS.every(isListForbidden) && <Workloads counts={report?.counts} />}
      {tile('units')}
      {tile('pods')}
    </section>
  )
}

/** Overrides the selected namespace, so that a list shows as many rows as its link counted. */
function scopeOf(list: ListName | 'workloads'): Record<string, string> {
  return list === 'machines' || list === 'units' ? {} : { namespace: confinedNamespace() ?? '' }
}

function Total({
  href,
  count,
  noun,
}: {
  readonly href: string
  readonly count: number | undefined
  readonly noun: string
}) {
  return (
    <h2>
      <a href={href}>
        <b>{count === undefined ? '–' : formatCount(count)}</b> {count === 1 ? noun : `${noun}s`}
      </a>
    </h2>
  )
}

function Workloads({ counts }: { readonly counts: FleetReport['counts'] | undefined }) {
  const kinds = WORKLOAD_KINDS.map((type) => ({ type, count: counts?.[type.kind] ?? 0 })).filter(
    ({ count }) => count > 0,
  )
  return (
    <div class="panel">
      <Total
        href={hrefOf('workloads', scopeOf('workloads'))}
        count={counts && kinds.reduce((sum, { count }) => sum + count, 0)}
        noun="workload"
      />
      <ul>
        {kinds.map(({ type, count }) => (
          <li key={type.kind}>
            <a href={hrefOf(...type.path, scopeOf('workloads'))}>{pluralize(count, type.kind)}</a>
          </li>
        ))}
      </ul>
    </div>
  )
}

function States({ list, feed }: { readonly list: ListName; readonly feed: Feed }) {
  const states = [...feed.rows.groups(BY_STATE)].map(([word, { size }]) => ({ word, size }))
  return (
    <ul>
      {states
        .sort((a, b) => b.size - a.size || (a.word < b.word ? -1 : 1))
        .slice(0, SHOWN)
        .map(({ word, size }) => (
          <li key={word}>
            <a href={hrefOf(list, { state: word }, scopeOf(list))}>
              <Shape tone={toneOf(list, word)} /> {formatCount(size)} {word}
            </a>
          </li>
        ))}
    </ul>
  )
}

const TONES: Readonly<Record<string, Tone>> = {
  running: 'well',
  ready: 'well',
  reloading: 'working',
  starting: 'working',
  stopping: 'working',
  waiting: 'working',
  stopped: 'warning',
  degraded: 'warning',
  cordoned: 'warning',
  done: 'quiet',
  'not wanted': 'quiet',
  unknown: 'unknown',
  silent: 'unknown',
}

function toneOf(list: ListName, word: string): Tone {
  if (list === 'pods') return podState((column) => (column === 'Status' ? word : undefined)).tone
  return TONES[word] ?? 'broken'
}
