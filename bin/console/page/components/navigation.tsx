/** The main navigation. It omits the views whose kinds the user may not list. */
import { isListForbidden, selectedNamespace } from '../data/namespace.ts'
import { ALL_KINDS } from '../kinds.ts'
import { currentRoute, hrefOf } from '../router.ts'
import { Icon, type IconName } from './icons.tsx'

interface View {
  /** The shortcut that follows `g`. */
  readonly key: string
  readonly title: string
  /** The first part of the URL path. */
  readonly at: string
  readonly icon: IconName
  readonly section: string
}

export const VIEWS: readonly View[] = [
  { section: '', key: 'o', title: 'Overview', at: '', icon: 'overview' },
  { section: '', key: 'a', title: 'Activity', at: 'activity', icon: 'activity' },
  { section: 'Fleet', key: 'm', title: 'Machines', at: 'machines', icon: 'machines' },
  { section: 'Fleet', key: 'r', title: 'Updates', at: 'updates', icon: 'updates' },
  { section: 'Applications', key: 'w', title: 'Workloads', at: 'workloads', icon: 'workloads' },
  { section: 'Applications', key: 'u', title: 'Units', at: 'units', icon: 'units' },
  { section: 'Applications', key: 'p', title: 'Pods', at: 'pods', icon: 'pods' },
  { section: 'Network', key: 'n', title: 'Services', at: 'network', icon: 'services' },
  { section: 'Network', key: 'i', title: 'Ingresses', at: 'ingresses', icon: 'ingresses' },
  { section: 'Resources', key: 'v', title: 'Volumes', at: 'volumes', icon: 'volumes' },
  { section: 'Resources', key: 'c', title: 'Configuration', at: 'configuration', icon: 'configuration' },
  { section: 'Resources', key: 'k', title: 'All kinds', at: 'objects', icon: 'objects' },
]

const kindsOf = ({ at }: View) => ALL_KINDS.filter((kind) => kind.at[0] === at)

export function hrefOfView(view: View): string {
  const namespace = selectedNamespace()
  return hrefOf(view.at, namespace && kindsOf(view).some(({ namespaced }) => namespaced) ? { namespace } : {})
}

export function Navigation() {
  const here = currentRoute.value.path[0] ?? ''
  const offered = VIEWS.filter((view) => kindsOf(view).length === 0 || !kindsOf(view).every(isListForbidden))
  return (
    <nav aria-label="Views">
      {[...new Set(offered.map(({ section }) => section))].map((section) => (
        <div key={section}>
          {section && <p>{section}</p>}
          {offered
            .filter((view) => view.section === section)
            .map((view) => (
              <a key={view.at} href={hrefOfView(view)} aria-current={here === view.at ? 'page' : undefined}>
                <Icon name={view.icon} />
                {view.title}
              </a>
            ))}
        </div>
      ))}
    </nav>
  )
}
