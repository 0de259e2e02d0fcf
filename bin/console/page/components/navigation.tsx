/** The main navigation. It omits the views whose kinds the user may not list. */
import { confinedNamespace, isListForbidden, selectedNamespace } from '../data/namespace.ts'
import { ALL_KINDS } from '../kinds.ts'
import { currentRoute, hrefOf } from '../router.ts'
import { Icon, type IconName } from './icons.tsx'

interface View {
  /** The shortcut that follows `g`. */
  readonly key: string
  readonly title: string
  /** The first part of the URL path. */
  readonly path: string
  readonly icon: IconName
  readonly section: string
}

export const VIEWS: readonly View[] = [
  { section: '', key: 'o', title: 'Overview', path: '', icon: 'overview' },
  { section: '', key: 's', title: 'Applications', path: 'apps', icon: 'apps' },
  { section: '', key: 'a', title: 'Activity', path: 'activity', icon: 'activity' },
  { section: 'Fleet', key: 'm', title: 'Machines', path: 'machines', icon: 'machines' },
  { section: 'Fleet', key: 'r', title: 'Updates', path: 'updates', icon: 'updates' },
  { section: 'Compute', key: 'w', title: 'Workloads', path: 'workloads', icon: 'workloads' },
  { section: 'Compute', key: 'u', title: 'Units', path: 'units', icon: 'units' },
  { section: 'Compute', key: 'p', title: 'Pods', path: 'pods', icon: 'pods' },
  { section: 'Network', key: 'n', title: 'Services', path: 'network', icon: 'services' },
  { section: 'Network', key: 'i', title: 'Ingresses', path: 'ingresses', icon: 'ingresses' },
  { section: 'Resources', key: 'v', title: 'Volumes', path: 'volumes', icon: 'volumes' },
  { section: 'Resources', key: 'c', title: 'Configuration', path: 'configuration', icon: 'configuration' },
  { section: 'Resources', key: 'k', title: 'All kinds', path: 'objects', icon: 'objects' },
]

const kindsOf = ({ path }: View) => ALL_KINDS.filter((kind) => kind.path[0] === path)

export function hrefOfView(view: View): string {
  const confined = confinedNamespace()
  // Without a query, the start page would lead a tenant to their application.
  if (view.path === '' && confined) return hrefOf({ namespace: confined })
  const namespace = selectedNamespace()
  return hrefOf(view.path, namespace && kindsOf(view).some(({ namespaced }) => namespaced) ? { namespace } : {})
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
              <a key={view.path} href={hrefOfView(view)} aria-current={here === view.path ? 'page' : undefined}>
                <Icon name={view.icon} />
                {view.title}
              </a>
            ))}
        </div>
      ))}
    </nav>
  )
}
