/** Search by name, address, label, port or command. */
import type { ComponentChildren } from 'preact'
import { useMemo } from 'preact/hooks'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { Empty, formatCount, pluralize, StateMark } from '../components/indicators.tsx'
import { PortListeners } from '../components/port-listeners.tsx'
import { Title } from '../components/shell.tsx'
import type { Feed } from '../data/feed.ts'
import { useFeed } from '../data/feeds.ts'
import { useObjects } from '../data/objects.ts'
import { filterRows, literalMatcher } from '../data/selection.ts'
import { useThrottledVersion } from '../data/throttle.ts'
import { machineState, podState, type State, unitState } from '../format/states.ts'
import { hrefOfObject } from '../hrefs.ts'
import { currentRoute, hrefOf } from '../router.ts'
import { parseSearchQuery } from '../search.ts'
import { Commands } from './search-commands.tsx'

export function Search() {
  const { text, port, besidePort, label, command } = parseSearchQuery(currentRoute.value.query.get('q') ?? '')
  return (
    <>
      <Title title={text === '' ? 'Search' : `Search: ${text}`} />
      {text === '' && <Empty>Enter a name, an address, a label such as app=web, a port, or “restart web”.</Empty>}
      {command && <Commands key={text} command={command} />}
      {port !== undefined && <PortListeners port={port} named={besidePort} />}
      {label !== undefined && <Labelled label={label} />}
      {text !== '' && !label && !command && <Named text={text} isAlone={port === undefined} />}
    </>
  )
}

type Cell = (column: string) => unknown

interface Rows {
  readonly title: string
  readonly at: string
  readonly feed: Feed
  readonly keys: readonly string[]
  stateOf(cell: Cell): State
}

interface Objects {
  readonly title: string
  readonly group: string
  readonly plural: string
  readonly objects: readonly ApiObject[]
}

/** Matches by name or address. `isAlone` is true if the page shows no other results. */
function Named({ text, isAlone }: { readonly text: string; readonly isAlone: boolean }) {
  const rows = useRows(text)
  const objects = useShortLists(text)
  const count = [...rows.map(({ keys }) => keys), ...objects.map((one) => one.objects)].reduce(
    (sum, { length }) => sum + length,
    0,
  )
  const isReading = rows.some(({ feed }) => feed.reading.value !== undefined)
  return (
    <>
      {(isAlone || count > 0) && (
        <p class="quiet" role="status">
          {isReading ? 'Loading' : `${pluralize(count, 'object')} with this name or address`}
        </p>
      )}
      {rows.map((one) => (
        <RowLinks key={one.at} text={text} rows={one} />
      ))}
      {objects.map((one) => (
        <Links key={one.plural} {...one} />
      ))}
    </>
  )
}

function useRows(text: string): readonly Rows[] {
  const [machines, units, pods] = [useFeed('machines'), useFeed('units'), useFeed('pods')]
  const feedVersion = useThrottledVersion([machines, units, pods])
  const keysOf = (feed: Feed, columns: readonly string[]): readonly string[] =>
    filterRows(feed.rows, { text, groups: [] }, (key) => columns.map((name) => feed.textOf(key, name)).join(' '))
  return useMemo(
    () => [
      {
        title: 'Machines',
        at: 'machines',
        feed: machines,
        stateOf: machineState,
        keys: keysOf(machines, ['Address', 'Machine-ID']),
      },
      { title: 'Units', at: 'units', feed: units, stateOf: unitState, keys: keysOf(units, []) },
      { title: 'Pods', at: 'pods', feed: pods, stateOf: podState, keys: keysOf(pods, ['IP']) },
    ],
    [feedVersion, text],
  )
}

const MAX_SHOWN = 20

function RowLinks({ text, rows: { title, at, feed, keys, stateOf } }: { readonly text: string; readonly rows: Rows }) {
  return (
    <Group title={title} count={keys.length} all={hrefOf(at, { q: text })}>
      {keys.slice(0, MAX_SHOWN).map((key) => (
        <li key={key}>
          <a href={hrefOf(at, ...key.split('/'))}>{key}</a>{' '}
          <StateMark state={stateOf((column) => feed.cellOf(key, column))} />
        </li>
      ))}
    </Group>
  )
}

/** Kinds with few objects, which are listed in full. */
const SERVICES = { title: 'Services', group: '', plural: 'services', path: '/api/v1/services' }
const NETWORK_POLICIES = {
  title: 'Network policies',
  group: 'networking.k8s.io',
  plural: 'networkpolicies',
  path: '/apis/networking.k8s.io/v1/networkpolicies',
}
const UPDATES = {
  title: 'Updates',
  group: 'flotilla.dev',
  plural: 'updatepolicies',
  path: '/apis/flotilla.dev/v1/updatepolicies',
}

function useShortLists(text: string): readonly Objects[] {
  const finders = text.split(' ').map(literalMatcher)
  const isFound = (object: ApiObject): boolean => finders.every((finder) => finder.test(wordsOf(object)))
  const [services, policies, updates] = [
    useObjects(SERVICES.path).items ?? [],
    useObjects(NETWORK_POLICIES.path).items ?? [],
    useObjects(UPDATES.path).items ?? [],
  ]
  return [
    { ...SERVICES, objects: services.filter(isFound) },
    { ...NETWORK_POLICIES, objects: policies.filter(isFound) },
    { ...UPDATES, objects: updates.filter(isFound) },
  ]
}

function wordsOf({ metadata, spec }: ApiObject & { readonly spec?: unknown }): string {
  const { clusterIP = '', externalIPs = [] } = (spec ?? {}) as { clusterIP?: string; externalIPs?: readonly string[] }
  return [metadata.namespace, metadata.name, clusterIP, ...externalIPs].join(' ')
}

function Links({ title, group, plural, objects }: Objects) {
  return (
    <Group title={title} count={objects.length}>
      {objects.slice(0, MAX_SHOWN).map((object) => (
        <li key={`${object.metadata.namespace}/${object.metadata.name}`}>
          <a href={hrefOfObject({ plural, group }, object)}>{object.metadata.name}</a>{' '}
          <span class="quiet">{object.metadata.namespace}</span>
        </li>
      ))}
    </Group>
  )
}

interface GroupProps {
  readonly title: string
  readonly count: number
  /** URL of the full list. */
  readonly all?: string
  readonly children: ComponentChildren
}

function Group({ title, count, all, children }: GroupProps) {
  if (count === 0) return null
  return (
    <section class="panel" aria-label={title}>
      <h2>{title}</h2>
      <ul>{children}</ul>
      {count > MAX_SHOWN &&
        (all ? <a href={all}>All {formatCount(count)}</a> : `and ${formatCount(count - MAX_SHOWN)} more`)}
    </section>
  )
}

const LABELLED = [
  { title: 'Machines', group: 'flotilla.dev', plural: 'machines', path: '/apis/flotilla.dev/v1/machines' },
  { title: 'Units', group: 'flotilla.dev', plural: 'units', path: '/apis/flotilla.dev/v1/units' },
  { title: 'Pods', group: '', plural: 'pods', path: '/api/v1/pods' },
  ...[SERVICES, NETWORK_POLICIES, UPDATES],
]

function Labelled({ label }: { readonly label: string }) {
  return (
    <>
      <p class="quiet">Objects with the label {label}:</p>
      {LABELLED.map((kind) => (
        <WithLabel key={kind.plural} kind={kind} label={label} />
      ))}
    </>
  )
}

function WithLabel({ kind, label }: { readonly kind: (typeof LABELLED)[number]; readonly label: string }) {
  const { items = [] } = useObjects(`${kind.path}?labelSelector=${encodeURIComponent(label)}`)
  return <Links {...kind} objects={items} />
}
