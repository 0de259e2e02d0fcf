/** Selects the period. It is kept in the URL, so that it can be shared and the Back button undoes a zoom. */
import { formatTimeRange } from '../format/times.tsx'
import { currentRoute } from '../router.ts'
import './history.css'
import { boundsOf, type Period, periodIn } from './period.ts'

const CHOICES: ReadonlyMap<string, string> = new Map([
  ['1h', '1 h'],
  ['6h', '6 h'],
  ['12h', '12 h'],
  ['24h', '24 h'],
  ['3d', '3 d'],
  ['7d', '7 d'],
])

export function currentPeriod(): Period {
  return periodIn(currentRoute.value.query)
}

/** A link to a page, by default the current one, that shows the period. */
export function hrefOfPeriod({ since, until }: Period, href = `?${currentRoute.value.query}`): string {
  const { pathname, searchParams: query } = new URL(href, location.href)
  query.set('since', since)
  if (until === undefined) query.delete('until')
  else query.set('until', until)
  return `${pathname}?${query}`
}

/** Adds the selected period, if there is one, to a link to another page. */
export function keepPeriod(href: string): string {
  return currentRoute.value.query.has('since') ? hrefOfPeriod(currentPeriod(), href) : href
}

export function PeriodPicker({ period }: { readonly period: Period }) {
  const isCustom = period.until !== undefined || !CHOICES.has(period.since)
  const [startMs, endMs] = boundsOf(period)
  return (
    <>
      {isCustom && <span class="chip">{formatTimeRange(startMs, period.until ? endMs : undefined)}</span>}
      <fieldset class="periods" aria-label="Period">
        {[...CHOICES].map(([since, title]) => (
          <a key={since} href={hrefOfPeriod({ since })} aria-current={!isCustom && since === period.since}>
            {title}
          </a>
        ))}
      </fieldset>
    </>
  )
}
