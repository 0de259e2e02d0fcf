/** A list with search, filters and sorting, whose state is kept in the URL. */
import { useEffect, useMemo, useRef, useState } from 'preact/hooks'
import type { Feed } from '../data/feed.ts'
import { filterRows, sortRows } from '../data/selection.ts'
import { useThrottledVersion } from '../data/throttle.ts'
import { currentRoute, setQueryParams } from '../router.ts'
import { ApplyLink } from './edit-link.tsx'
import { Empty, formatCount } from './indicators.tsx'
import './listing.css'
import { Title } from './shell.tsx'
import { type Column, type Order, Table } from './table.tsx'

export interface ListFilter {
  /** The query parameter, such as `state`. */
  readonly name: string
  /** Index of the feed's grouping. */
  readonly by: number
  /** True for a drop-down. Otherwise the filter is set by a link and can only be cleared. */
  readonly isOffered: boolean
}

interface ListingProps {
  /** `Units` */
  readonly title: string
  readonly feed: Feed
  readonly columns: readonly Column[]
  readonly narrowings: readonly ListFilter[]
  /** Searchable text of a row, in addition to its name. */
  inWords(key: string): string
  href(key: string): string
  /** Suggested when the list is empty. */
  readonly command: string
}

export function Listing({ title, feed, columns, narrowings, inWords, href, command }: ListingProps) {
  const feedVersion = useThrottledVersion([feed])
  feed.version.value // subscribes, so that cells update without throttling
  const { query } = currentRoute.value
  const text = query.get('q') ?? ''
  const groups = narrowings.flatMap(({ name, by }) => (query.get(name) ? [{ by, name: query.get(name) ?? '' }] : []))
  const order = orderIn(query, columns)
  const selectionKey = JSON.stringify([text, groups, order])
  const keys = useMemo(() => {
    const found = filterRows(feed.rows, { text, groups }, inWords)
    const { order: orderOf } = columns.find((column) => column.title === order?.by) ?? {}
    return order && orderOf ? sortRows(found, orderOf, order.isDescending) : [...found]
  }, [feed, feedVersion, selectionKey])
  const [shown, area] = useFrozenOrder(keys, selectionKey)
  const expected = feed.reading.value
  return (
    <>
      <Title title={title}>
        <span class="quiet" role="status">
          {expected === undefined
            ? `${formatCount(keys.length)} ${title.toLowerCase()}`
            : `Loading: ${formatCount(feed.rows.size)} of ${formatCount(expected)}`}
        </span>
      </Title>
      <Tools text={text} feed={feed} narrowings={narrowings} />
      {keys.length === 0 && expected === undefined ? (
        <Empty commands={feed.rows.size === 0 ? [command] : []}>
          {feed.refusal.value?.message ?? (feed.rows.size === 0 ? 'None yet. To create one, run:' : 'No matches.')}
        </Empty>
      ) : (
        <div class="listing" ref={area}>
          <Table
            label={title}
            keys={shown}
            columns={columns}
            href={href}
            order={order}
            onOrder={(by) => reorder(order, by)}
          />
        </div>
      )}
    </>
  )
}

function orderIn(query: URLSearchParams, columns: readonly Column[]): Order | undefined {
  const [, minus, by = ''] = /^(-?)(.*)$/.exec(query.get('order') ?? '') ?? []
  const isKnown = columns.some(({ title, order }) => title === by && order)
  return isKnown ? { by, isDescending: minus === '-' } : undefined
}

/** Cycles through ascending, descending and unsorted. */
function reorder(now: Order | undefined, by: string): void {
  if (now?.by !== by) setQueryParams({ order: by })
  else setQueryParams({ order: now.isDescending ? undefined : `-${by}` })
}

const FREEZE_MS = 3_000

/** Freezes the row order while the user interacts with the list, unless the query changes. */
function useFrozenOrder(keys: readonly string[], selectionKey: string) {
  const area = useRef<HTMLDivElement>(null)
  const touchedMs = useRef(Number.NEGATIVE_INFINITY)
  const shown = useRef({ keys, wish: selectionKey })
  useEffect(() => {
    const touch = (): void => {
      touchedMs.current = performance.now()
    }
    const events = ['pointermove', 'pointerdown', 'wheel', 'keydown'] as const
    for (const event of events) area.current?.addEventListener(event, touch, { passive: true })
    return () => {
      for (const event of events) area.current?.removeEventListener(event, touch)
    }
  }, [keys.length === 0])
  const isTouched = performance.now() - touchedMs.current < FREEZE_MS
  if (selectionKey !== shown.current.wish || !isTouched) shown.current = { keys, wish: selectionKey }
  const [, draw] = useState(0)
  useEffect(() => {
    if (shown.current.keys === keys) return
    const timer = setTimeout(() => draw((count) => count + 1), FREEZE_MS)
    return () => clearTimeout(timer)
  })
  return [shown.current.keys, area] as const
}

function Tools({ text, feed, narrowings }: { readonly text: string } & Pick<ListingProps, 'feed' | 'narrowings'>) {
  const { query } = currentRoute.value
  return (
    <div class="bar">
      <input
        class="grow"
        type="search"
        aria-label="Search names and machines"
        placeholder="Name or machine"
        value={text}
        onInput={({ currentTarget }) => setQueryParams({ q: currentTarget.value })}
      />
      {narrowings.map(({ name, by, isOffered }) => {
        const chosen = query.get(name) ?? ''
        if (isOffered) return <Choice key={name} name={name} by={by} feed={feed} chosen={chosen} />
        return (
          chosen !== '' && (
            <button type="button" key={name} onClick={() => setQueryParams({ [name]: undefined })}>
              {name} {chosen} <span aria-hidden="true">×</span>
              <span class="hidden">: show all</span>
            </button>
          )
        )
      })}
      <ApplyLink />
    </div>
  )
}

interface ChoiceProps extends Pick<ListFilter, 'name' | 'by'> {
  readonly feed: Feed
  readonly chosen: string
}

function Choice({ name, by, feed, chosen }: ChoiceProps) {
  const groups = new Map([...feed.rows.groups(by)].map(([word, { size }]) => [word, size]))
  // Keeps the selected option when its group becomes empty.
  if (chosen !== '' && !groups.has(chosen)) groups.set(chosen, 0)
  return (
    <select
      aria-label={name}
      value={chosen}
      onChange={({ currentTarget }) => setQueryParams({ [name]: currentTarget.value })}
    >
      <option value="">any {name}</option>
      {[...groups].map(([word, count]) => (
        <option key={word} value={word}>
          {word}: {formatCount(count)}
        </option>
      ))}
    </select>
  )
}
