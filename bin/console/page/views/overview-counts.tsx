/** Counts by state, each linking to the filtered list. */
import { formatCount, Shape } from '../components/indicators.tsx'
import type { Feed } from '../data/feed.ts'
import { BY_STATE, type ListName } from '../data/lists.ts'
import { podState, type Tone } from '../format/states.ts'
import { hrefOf } from '../router.ts'

const SHOWN = 8

export function Counts({ lists }: { readonly lists: Readonly<Record<ListName, Feed>> }) {
  return (
    <section aria-label="Totals" class="counts">
      {(['machines', 'units', 'pods'] as const).map((list) => (
        <div key={list}>
          <h2>
            <a href={hrefOf(list)}>
              {formatCount(lists[list].rows.size)} {list}
            </a>
          </h2>
          <States list={list} feed={lists[list]} />
        </div>
      ))}
    </section>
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
            <a href={hrefOf(list, { state: word })}>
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
