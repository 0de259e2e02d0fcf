/** Entry point: opens the session and renders the view for the URL. */
import { type ComponentType, render } from 'preact'
import { Empty } from './components/indicators.tsx'
import { LazyView } from './components/lazy-view.tsx'
import { Shell, Title } from './components/shell.tsx'
import { openSession, session } from './data/session.ts'
import { useUserContextPolling } from './data/user-context.ts'
import { Activity } from './overview/activity.tsx'
import { StartPage } from './overview/start-page.tsx'
import { currentRoute, followLinks } from './router.ts'
import './styles/base.css'
import './styles/frame.css'
import './styles/tables.css'
import './styles/overview.css'
import './styles/objects.css'
import './editor/style.css'
import { Machines } from './views/machines.tsx'
import { Pods } from './views/pods.tsx'
import { SignIn } from './views/sign-in.tsx'
import { Units } from './views/units.tsx'

const objects = async () => (await import('./objects/objects.tsx')).Objects

/** Both are keyed by the first part of the URL path. `LISTS` applies if that is the only part. */
const LISTS = new Map<string, ComponentType>([
  ['', StartPage],
  ['activity', Activity],
  ['machines', Machines],
  ['units', Units],
  ['pods', Pods],
])
const LAZY_VIEWS = new Map<string, () => Promise<ComponentType>>([
  ['apps', async () => (await import('./apps/app-page.tsx')).Apps],
  ['machines', async () => (await import('./views/machine.tsx')).Machine],
  ['units', async () => (await import('./views/unit.tsx')).Unit],
  ['pods', async () => (await import('./views/pod.tsx')).Pod],
  ['workloads', async () => (await import('./workloads/workload.tsx')).Workloads],
  ['network', async () => (await import('./views/network.tsx')).Network],
  ['search', async () => (await import('./views/search.tsx')).Search],
  ['keyboard', async () => (await import('./views/keyboard.tsx')).Keyboard],
  ['updates', async () => (await import('./views/updates.tsx')).Updates],
  ['edit', async () => (await import('./views/edit.tsx')).Edit],
  ['new', async () => (await import('./views/new.tsx')).New],
  ['ingresses', objects],
  ['volumes', objects],
  ['configuration', objects],
  ['objects', objects],
])

function View() {
  const [first = '', second] = currentRoute.value.path
  const List = second === undefined ? LISTS.get(first) : undefined
  if (List) return <List />
  const load = LAZY_VIEWS.get(first)
  if (load) return <LazyView load={load} />
  return (
    <>
      <Title title="Page not found" />
      <Empty>There is no page at this URL.</Empty>
    </>
  )
}

function Page() {
  if (session.value === undefined) return null
  return session.value.user === null ? <SignIn /> : <SignedIn />
}

function SignedIn() {
  useUserContextPolling()
  return (
    <Shell>
      <View />
    </Shell>
  )
}

followLinks()
render(<Page />, document.body)
await openSession()
