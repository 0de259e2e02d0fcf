/** The frame around every view: navigation, search, current user and connection status. */

import type { ComponentChildren } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { session, signOut } from '../data/session.ts'
import { dismissWarnings, unreadWarnings } from '../data/warnings.ts'
import { disconnectedSince } from '../data/watches.ts'
import { clockText } from '../format/times.tsx'
import { currentRoute, hrefOf, navigate } from '../router.ts'
import { ApplyLink } from './edit-link.tsx'
import { Brand, Icon } from './icons.tsx'
import { hrefOfView, Navigation, VIEWS } from './navigation.tsx'

export function Shell({ children }: { readonly children: ComponentChildren }) {
  useKeys()
  // On narrow screens, the navigation is a menu that closes when the view changes.
  const [isMenuOpen, setMenuOpen] = useState(false)
  useEffect(() => setMenuOpen(false), [currentRoute.value])
  const since = disconnectedSince.value
  return (
    <div class={`frame${since === undefined ? '' : ' is-lost'}${isMenuOpen ? ' is-open' : ''}`}>
      <a class="skip" href="#view">
        Skip to content
      </a>
      <header class="top">
        <a href="/" class="home">
          <Brand />
        </a>
        <SearchField />
        <ApplyLink />
        <button type="button" class="menu" aria-expanded={isMenuOpen} onClick={() => setMenuOpen(!isMenuOpen)}>
          <Icon name="menu" />
          <span class="hidden">Menu</span>
        </button>
      </header>
      <aside class="side">
        <Navigation />
        <ApplyLink />
        <User />
      </aside>
      <div role="status" class="connection">
        {since !== undefined && <div class="lost">Disconnected since {clockText(since)}. Data may be stale.</div>}
        <ApiWarnings />
      </div>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: a region that scrolls must be reachable by keyboard */}
      <main id="view" key={currentRoute.value.path.join('/')} tabIndex={0}>
        {children}
      </main>
    </div>
  )
}

function ApiWarnings() {
  if (unreadWarnings.value.length === 0) return null
  return (
    <div class="api-warnings">
      {unreadWarnings.value.map((warning) => (
        <p class="warning" key={warning}>
          {warning}
        </p>
      ))}
      <button type="button" onClick={dismissWarnings}>
        Dismiss
      </button>
    </div>
  )
}

function SearchField() {
  const { path, query } = currentRoute.value
  const search = (event: Event): void => {
    event.preventDefault()
    const q = new FormData(event.target as HTMLFormElement).get('q')
    if (q) navigate(hrefOf('search', { q: String(q) }))
  }
  return (
    <search class="search">
      <form onSubmit={search}>
        <input
          type="search"
          name="q"
          placeholder="Search names, labels and ports"
          aria-label="Search the fleet"
          value={path[0] === 'search' ? (query.get('q') ?? '') : ''}
          autocomplete="off"
        />
        <kbd title="Keyboard shortcut">/</kbd>
      </form>
    </search>
  )
}

function User() {
  const { user } = session.value ?? {}
  return (
    <div class="user">
      <span title={user ?? ''}>{user}</span>
      <button type="button" onClick={() => void signOut()}>
        Sign out
      </button>
    </div>
  )
}

/** Keyboard shortcuts. They only navigate and never modify the fleet. */
function useKeys(): void {
  const leader = useRef(false)
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      if (shouldIgnoreKey(event)) return
      const view = leader.current ? VIEWS.find(({ key }) => key === event.key) : undefined
      leader.current = event.key === 'g'
      if (view) navigate(hrefOfView(view))
      else if (event.key === '?') navigate(hrefOf('keyboard'))
      else if (event.key === '/') document.querySelector<HTMLInputElement>('input[name=q]')?.focus()
      else return
      event.preventDefault()
    }
    addEventListener('keydown', onKey)
    return () => removeEventListener('keydown', onKey)
  }, [])
}

/** True for text input and browser shortcuts. */
function shouldIgnoreKey({ ctrlKey, metaKey, altKey, target }: KeyboardEvent): boolean {
  return ctrlKey || metaKey || altKey || /^(?:INPUT|TEXTAREA|SELECT)$/.test((target as Element).tagName ?? '')
}

interface TitleProps {
  readonly title: string
  /** Shown above the heading. */
  readonly breadcrumbs?: ComponentChildren
  /** Shown next to the heading: a state or a count. */
  readonly note?: ComponentChildren
  /** Actions. */
  readonly children?: ComponentChildren
}

/** Also sets the document title, and takes the focus on navigation so that screen readers announce it. */
export function Title({ title, breadcrumbs, note, children }: TitleProps) {
  const heading = useRef<HTMLHeadingElement>(null)
  useEffect(() => {
    document.title = `${title} · Flotilla`
  }, [title])
  useEffect(() => heading.current?.focus({ preventScroll: true }), [])
  return (
    <div class="title">
      {breadcrumbs && <div class="trail">{breadcrumbs}</div>}
      <div class="bar heading">
        <h1 ref={heading} tabIndex={-1}>
          {title}
        </h1>
        {note}
      </div>
      <div class="bar">{children}</div>
    </div>
  )
}
