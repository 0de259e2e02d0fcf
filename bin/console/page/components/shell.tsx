/** The frame around every view: navigation, search, current user and connection status. */
import type { ComponentChildren } from 'preact'
import { useEffect, useRef } from 'preact/hooks'
import { session, signOut } from '../data/session.ts'
import { disconnectedSince } from '../data/watches.ts'
import { clockText } from '../format/times.tsx'
import { currentRoute, hrefOf, navigate } from '../router.ts'

/** `key` is the shortcut that follows `g`. */
export const VIEWS = [
  { key: 'o', title: 'Overview', at: '' },
  { key: 'm', title: 'Machines', at: 'machines' },
  { key: 'u', title: 'Units', at: 'units' },
  { key: 'p', title: 'Pods', at: 'pods' },
  { key: 'r', title: 'Updates', at: 'updates' },
  { key: 'n', title: 'Network', at: 'network' },
] as const

export function Shell({ children }: { readonly children: ComponentChildren }) {
  useKeys()
  const here = currentRoute.value.path[0] ?? ''
  const since = disconnectedSince.value
  return (
    <div class={since === undefined ? 'frame' : 'frame is-lost'}>
      <a class="skip" href="#view">
        Skip to content
      </a>
      <header class="top">
        <nav class="parts" aria-label="Views">
          {VIEWS.map(({ title, at }) => (
            <a key={at} href={at === '' ? '/' : hrefOf(at)} aria-current={here === at ? 'page' : undefined}>
              {title}
            </a>
          ))}
        </nav>
        <SearchField />
        <User />
      </header>
      <div role="status">
        {since !== undefined && <div class="lost">Disconnected since {clockText(since)}. Data may be stale.</div>}
      </div>
      <main id="view">{children}</main>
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
          placeholder="Search, or port 8080  ( / )"
          aria-label="Search the fleet"
          value={path[0] === 'search' ? (query.get('q') ?? '') : ''}
          autocomplete="off"
        />
      </form>
    </search>
  )
}

function User() {
  const { user } = session.value ?? {}
  return (
    <span class="bar user">
      <span class="quiet">{user}</span>
      <button type="button" onClick={() => void signOut()}>
        Sign out
      </button>
    </span>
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
      if (view) navigate(view.at === '' ? '/' : hrefOf(view.at))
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

/** Also sets the document title, and takes the focus on navigation so that screen readers announce it. */
export function Title({ children, title }: { readonly title: string; readonly children?: ComponentChildren }) {
  const heading = useRef<HTMLHeadingElement>(null)
  useEffect(() => {
    document.title = `${title} · Flotilla`
  }, [title])
  useEffect(() => heading.current?.focus({ preventScroll: true }), [])
  return (
    <div class="bar">
      <h1 class="grow" ref={heading} tabIndex={-1}>
        {title}
      </h1>
      {children}
    </div>
  )
}
