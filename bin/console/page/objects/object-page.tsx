/** The frame of every object's page: its name, actions and tabs. Each object has the tabs Events, History and YAML. */
import type { ComponentChildren } from 'preact'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { ResourceType } from '../../../../lib/client/resources.ts'
import { EditLink } from '../components/edit-link.tsx'
import { Events } from '../components/events.tsx'
import { Empty, StateMark } from '../components/indicators.tsx'
import { LazyView } from '../components/lazy-view.tsx'
import { Tabs } from '../components/panels.tsx'
import { Title } from '../components/shell.tsx'
import { isListForbidden } from '../data/namespace.ts'
import type { WatchedObject } from '../data/objects.ts'
import { isForbidden } from '../data/permissions.ts'
import type { State } from '../format/states.ts'
import { keepPeriod } from '../history/period-picker.tsx'
import { hrefOf, hrefOfList, hrefOfObject, type ObjectName } from '../hrefs.ts'
import { pageKind } from '../kinds.ts'
import { currentRoute } from '../router.ts'

const loadHistory = async () => (await import('./history.tsx')).HistoryTab
const loadYaml = async () => (await import('./yaml.tsx')).YamlTab

interface Section {
  readonly title: string
  readonly content: ComponentChildren
}

interface ObjectPageProps {
  readonly type: ResourceType
  readonly object: Pick<ApiObject, 'apiVersion' | 'kind' | 'metadata'>
  readonly state?: State | undefined
  readonly actions?: ComponentChildren
  /** Additional tabs, keyed by the value of the query parameter `show`. */
  readonly sections?: Readonly<Record<string, Section>>
  /** The first tab. */
  readonly children: ComponentChildren
}

export function ObjectPage({ type, object, state, actions, sections, children }: ObjectPageProps) {
  const { name, namespace, uid, resourceVersion, deletionTimestamp } = object.metadata
  const hasEvents = !isForbidden({ verb: 'list', group: '', resource: 'events', namespace: namespace ?? 'default' })
  const events = <Events kind={type.kind} name={name} uid={uid} namespace={namespace ?? 'default'} />
  const history = <LazyView key="history" load={loadHistory} props={{ type, name, namespace, resourceVersion }} />
  const all = new Map<string, Section>([
    ['', { title: 'Summary', content: children }],
    ...Object.entries(sections ?? {}),
    ...(hasEvents ? [['events', { title: 'Events', content: events }] as const] : []),
    ['history', { title: 'History', content: history }],
    ['yaml', { title: 'YAML', content: <LazyView key="yaml" load={loadYaml} props={{ type, object }} /> }],
  ])
  const wanted = currentRoute.value.query.get('show') ?? ''
  const show = all.has(wanted) ? wanted : ''
  const shownState = deletionTimestamp ? TERMINATING : state
  return (
    <>
      <Title
        title={name}
        breadcrumbs={<Trail type={type} namespace={namespace} />}
        note={shownState && <StateMark state={shownState} />}
      >
        {actions}
        <EditLink group={type.group} resource={type.plural} name={name} namespace={namespace} />
      </Title>
      <Tabs
        label={`Sections of ${name}`}
        tabs={[...all].map(([id, { title }]) => ({
          title,
          href: keepPeriod(hrefOfObject(type, object.metadata, id)),
          isCurrent: id === show,
        }))}
      />
      {all.get(show)?.content}
    </>
  )
}

const TERMINATING: State = { label: 'terminating', tone: 'working' }

function Trail({ type, namespace }: { readonly type: ResourceType; readonly namespace: string | undefined }) {
  const title = pageKind(type)?.title ?? type.kind
  return (
    <>
      {isListForbidden(type) ? <span>{title}</span> : <a href={hrefOfList(type)}>{title}</a>}
      {namespace && <a href={hrefOf('apps', namespace)}>{namespace}</a>}
    </>
  )
}

interface MissingObjectProps extends ObjectName {
  readonly type: ResourceType
  readonly watched: WatchedObject<unknown>
}

/** The page of an object that is loading, forbidden or deleted. A deleted object can be restored from its history. */
export function MissingObject({ type, name, namespace, watched: { isGone, error } }: MissingObjectProps) {
  return (
    <>
      <Title title={name} breadcrumbs={<Trail type={type} namespace={namespace} />} />
      {error && <Empty>{error.message}</Empty>}
      {isGone && !error && (
        <LazyView load={loadHistory} props={{ type, name, namespace, resourceVersion: undefined }} />
      )}
    </>
  )
}
