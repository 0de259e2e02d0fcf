import { sanitizeLine } from '../format/text.ts'
import { Ago } from '../format/times.tsx'
import { useRecentChanges } from '../overview/recent-changes.ts'
import type { UserChange } from '../overview/user-changes.ts'
import { hrefOf } from '../router.ts'

const SHOWN = 10

export function RecentChanges() {
  const changes = useRecentChanges(SHOWN)
  if (changes === undefined) return null
  return (
    <section aria-labelledby="lately" class="panel">
      <h2 id="lately">Recent changes</h2>
      {changes.length === 0 && <p class="quiet">No changes by users in the last week.</p>}
      <ul class="lately">
        {changes.map((change) => (
          <li key={change.key}>
            <span class="quiet">
              <Ago atMs={change.atMs} />
            </span>
            <ChangeEntry deed={change} />
          </li>
        ))}
      </ul>
    </section>
  )
}

function ChangeEntry({ deed: { before, object, after, about, diff } }: { readonly deed: UserChange }) {
  const href = hrefOfChange(about)
  return (
    <div class="grow">
      {sanitizeLine(before)} {href === undefined ? object : <a href={href}>{object}</a>}
      {sanitizeLine(after)}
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

function hrefOfChange({ kind = '', namespace = '', name = '' }: UserChange['about']): string | undefined {
  if (kind === 'Pod') return hrefOf('pods', namespace, name)
  const view = VIEWS[kind]
  return view === undefined ? undefined : hrefOf(view, name)
}
