import type { Deed } from '../deeds.ts'
import { useLately } from '../lately.ts'
import { hrefOf } from '../router.ts'
import { plain } from '../text.ts'
import { Ago } from '../times.tsx'

const SHOWN = 10

export function Lately() {
  const deeds = useLately(SHOWN)
  if (deeds === undefined) return null
  return (
    <section aria-labelledby="lately" class="panel">
      <h2 id="lately">Recent changes</h2>
      {deeds.length === 0 && <p class="quiet">No changes by users in the last week.</p>}
      <ul class="lately">
        {deeds.map((deed) => (
          <li key={deed.key}>
            <span class="quiet">
              <Ago atMs={deed.atMs} />
            </span>
            <Told deed={deed} />
          </li>
        ))}
      </ul>
    </section>
  )
}

function Told({ deed: { before, object, after, about, diff } }: { readonly deed: Deed }) {
  const href = placeOf(about)
  return (
    <div class="grow">
      {plain(before)} {href === undefined ? object : <a href={href}>{object}</a>}
      {plain(after)}
      {diff !== undefined && (
        <details>
          <summary>Diff</summary>
          <pre>{diff}</pre>
        </details>
      )}
    </div>
  )
}

const VIEWS: Readonly<Record<string, string>> = { Machine: 'machines', Unit: 'units', UpdatePolicy: 'updates' }

function placeOf({ kind = '', namespace = '', name = '' }: Deed['about']): string | undefined {
  if (kind === 'Pod') return hrefOf('pods', namespace, name)
  const view = VIEWS[kind]
  return view === undefined ? undefined : hrefOf(view, name)
}
