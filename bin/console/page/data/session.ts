/**
 * The user's session. On loopback, the link's secret is exchanged for a token that is kept in localStorage and is valid
 * until the console exits. The shared console uses an HttpOnly cookie instead.
 */
import { signal } from '@preact/signals'

export interface Session {
  readonly mode: 'loopback' | 'served'
  /** Null if not signed in. */
  readonly user: string | null
  readonly server: string
  readonly oidc: boolean
  /** The namespace of the kubeconfig's context, if it has one. */
  readonly namespace?: string
}

const TOKEN_STORAGE_KEY = 'flotilla-token'

/** Undefined while loading. */
export const session = signal<Session | undefined>(undefined)

export function token(): string | undefined {
  return localStorage.getItem(TOKEN_STORAGE_KEY) ?? undefined
}

export function authorization(): Record<string, string> {
  const kept = token()
  return kept === undefined ? {} : { authorization: `Bearer ${kept}` }
}

/** Browsers cannot set WebSocket headers, so the token is sent as a subprotocol, as in Kubernetes. */
export function authSubprotocols(): readonly string[] {
  const kept = token()
  if (kept === undefined) return []
  const encoded = btoa(kept).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')
  return [`base64url.bearer.authorization.k8s.io.${encoded}`]
}

/** Removes the single-use secret from the URL immediately, so that it is not copied with the link. */
export async function openSession(): Promise<void> {
  const secret = /^#k=([\w-]+)$/.exec(location.hash)?.[1]
  if (secret !== undefined) {
    history.replaceState(null, '', location.pathname + location.search)
    await signIn({ secret })
  }
  await readSession()
}

export async function readSession(): Promise<void> {
  const answer = await fetch('/session', { headers: authorization() })
  session.value = (await answer.json()) as Session
}

/** Signs in with a link's `secret` or an API `token`. Returns an error message on failure. */
export async function signIn(
  proof: { readonly secret: string } | { readonly token: string },
): Promise<string | undefined> {
  const headers = { 'content-type': 'application/json' }
  const answer = await fetch('/session', { method: 'POST', headers, body: JSON.stringify(proof) })
  const responseBody = (await answer.json().catch(() => ({}))) as { readonly token?: string; readonly message?: string }
  if (!answer.ok) return responseBody.message ?? `HTTP ${answer.status}`
  if (responseBody.token !== undefined) localStorage.setItem(TOKEN_STORAGE_KEY, responseBody.token)
  return undefined
}

export async function signOut(): Promise<void> {
  await fetch('/session', { method: 'DELETE', headers: authorization() })
  localStorage.removeItem(TOKEN_STORAGE_KEY)
  location.assign('/')
}
