/** Entry point: opens the session and renders the view for the URL. */
import { render } from 'preact'
import { Empty } from './components/indicators.tsx'
import { LazyView } from './components/lazy-view.tsx'
import { Shell, Title } from './components/shell.tsx'
import { openSession, session } from './data/session.ts'
import { currentRoute, followLinks } from './router.ts'
import './style.css'
import './editor/style.css'
import './views/keyboard.css'
import './views/updates.css'
import { Machine } from './views/machine.tsx'
import { Machines } from './views/machines.tsx'
import { Overview } from './views/overview.tsx'
import { Pods } from './views/pods.tsx'
import { SignIn } from './views/sign-in.tsx'
import { Unit } from './views/unit.tsx'
import { Units } from './views/units.tsx'

const pod = async () => (await import('./views/pod.tsx')).Pod
const workload = async () => (await import('./views/workload.tsx')).Workload
const editor = async () => (await import('./views/edit.tsx')).Edit
const applier = async () => (await import('./views/new.tsx')).New
const network = async () => (await import('./views/network.tsx')).Network
const search = async () => (await import('./views/search.tsx')).Search
const keyboard = async () => (await import('./views/keyboard.tsx')).Keyboard
const updates = async () => (await import('./views/updates.tsx')).Updates

function View() {
  const [kind = '', ...rest] = currentRoute.value.path
  const [name] = rest
  switch (kind) {
    case '':
      return <Overview />
    case 'machines':
      return name === undefined ? <Machines /> : <Machine key={name} name={name} />
    case 'units':
      return name === undefined ? <Units /> : <Unit key={name} name={name} />
    case 'pods':
      return name === undefined ? <Pods /> : <LazyView key={rest.join('/')} load={pod} />
    case 'workloads':
      return <LazyView key={rest.join('/')} load={workload} />
    case 'network':
      return <LazyView key={kind} load={network} />
    case 'search':
      return <LazyView key={kind} load={search} />
    case 'keyboard':
      return <LazyView key={kind} load={keyboard} />
    case 'updates':
      return <LazyView key={kind} load={updates} />
    case 'edit':
      return <LazyView key={kind} load={editor} />
    case 'new':
      return <LazyView key={kind} load={applier} />
    default:
      return (
        <>
          <Title title="Page not found" />
          <Empty>There is no page at this URL.</Empty>
        </>
      )
  }
}

function Page() {
  if (session.value === undefined) return null
  if (session.value.user === null) return <SignIn />
  return (
    <Shell>
      <View />
    </Shell>
  )
}

followLinks()
render(<Page />, document.body)
await openSession()
