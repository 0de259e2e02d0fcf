/** Client-side routing. The view, search text and filters are all in the URL, so that it can be shared. */
import { signal } from '@preact/signals'
import { percentDecode } from '../../../lib/http/query.ts'

export { hrefOf } from './hrefs.ts'

interface Route {
  /** `/units/web.service` is `['units', 'web.service']`. */
  readonly path: readonly string[]
  readonly query: URLSearchParams
}

/** The current URL, restored if the user cancels a navigation. */
let here = ''

function readRoute(): Route {
  here = location.href
  const path = location.pathname.split('/').filter((part) => part !== '')
  return { path: path.map(percentDecode), query: new URLSearchParams(location.search) }
}

export const currentRoute = signal<Route>(readRoute())

/** Name of the unsaved draft, if any. Leaving it requires confirmation. */
export const unsaved = signal<string | undefined>(undefined)

function mayLeave(): boolean {
  return unsaved.value === undefined || confirm(`Leave ${unsaved.value}? Your changes have not been saved.`)
}

export function navigate(href: string): void {
  if (!mayLeave()) return
  history.pushState(null, '', href)
  currentRoute.value = readRoute()
}

/** Navigates without adding a history entry. */
export function redirect(href: string): void {
  history.replaceState(null, '', href)
  currentRoute.value = readRoute()
}

/** Updates query parameters without adding a history entry. Undefined and '' remove a parameter. */
export function setQueryParams(changes: Readonly<Record<string, string | undefined>>): void {
  const query = new URLSearchParams(location.search)
  for (const [name, value] of Object.entries(changes)) {
    if (value) query.set(name, value)
    else query.delete(name)
  }
  redirect(`${location.pathname}${query.size > 0 ? `?${query}` : ''}`)
}

/** Intercepts only plain clicks, so that opening a link in a new tab works as usual. */
export function followLinks(): void {
  addEventListener('popstate', () => {
    if (mayLeave()) currentRoute.value = readRoute()
    else history.pushState(null, '', here)
  })
  addEventListener('beforeunload', (event) => {
    if (unsaved.value !== undefined) event.preventDefault()
  })
  document.addEventListener('click', (event) => {
    const link = (event.target as Element | null)?.closest('a')
    const isPlain = event.button === 0 && !event.ctrlKey && !event.metaKey && !event.shiftKey && !event.altKey
    if (!link || !isPlain || event.defaultPrevented || link.target || link.download) return
    if (link.origin !== location.origin || link.getAttribute('href')?.startsWith('#')) return
    if (link.pathname.startsWith('/terminal/')) return // a separate document
    event.preventDefault()
    navigate(link.href)
  })
}
