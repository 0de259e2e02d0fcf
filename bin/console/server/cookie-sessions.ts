/**
 * Sessions for remote users over TLS, who sign in with a bearer token or through OIDC. The console holds the token; the
 * browser gets an HttpOnly cookie. Sessions are kept in memory and expire when idle.
 */
import { createHash, randomBytes } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import cookie from '@fastify/cookie'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { addLoginRoutes, type OpenIdClient } from './oidc-login.ts'
import { HttpError } from './responses.ts'
import type { AuthHeaderSource, Sessions, UserSession } from './sessions.ts'

const COOKIE = '__Host-flotilla'
const IDLE_MS = 12 * 3_600_000
const MAX_SESSIONS = 10_000

export interface CookieSessionsOptions {
  /** Resolves the user name. Rejects with a `HttpError` if the credentials are invalid. */
  readonly nameOf: (proof: AuthHeaderSource) => Promise<string>
  readonly openId: OpenIdClient | undefined
}

interface Session extends UserSession {
  /** Resets the idle timeout. */
  used(): void
}

export function createCookieSessions({ nameOf, openId }: CookieSessionsOptions): Sessions {
  /** Keyed by the hash of the cookie value, so that lookup timing reveals nothing about it. */
  const sessions = new Map<string, Session>()
  const start = async (
    proof: AuthHeaderSource,
    reply: FastifyReply,
    namespace?: string,
  ): Promise<{ readonly user: string }> => {
    const name = await nameOf(proof)
    if (sessions.size >= MAX_SESSIONS)
      throw new HttpError(503, 'The console has reached its session limit. Try again later.')
    const id = randomBytes(32).toString('base64url')
    const key = hash(id)
    sessions.set(key, { ...createSession(name, proof, () => sessions.delete(key)), namespace })
    reply.setCookie(COOKIE, id, { sameSite: 'strict' })
    return { user: name }
  }
  const sessionOf = ({ cookies }: FastifyRequest) => sessions.get(hash(cookies[COOKIE] ?? ''))
  return {
    mode: 'served',
    hasOidc: openId !== undefined,
    find: (request) => {
      const session = sessionOf(request)
      session?.used()
      return session
    },
    signIn: async ({ token }, reply) => {
      const authorization = `Bearer ${extractToken(token)}`
      return await start(async () => ({ authorization }), reply, extractNamespace(token))
    },
    signOut: (request) => sessionOf(request)?.onUnauthorized(),
    install: async (app, guard) => {
      await app.register(cookie, { parseOptions: { path: '/', secure: true, httpOnly: true } })
      if (openId) addLoginRoutes(app, openId, guard, start)
    },
  }
}

/** Accepts a token or a pasted kubeconfig, which a single-line input field delivers without line breaks. */
function extractToken(shown: unknown): string {
  const text = String(shown).trim()
  const [, token = ''] = /(?:^|\s)token:\s*["']?([^\s"']+)/.exec(text) ?? /^["']?([^\s"']+)["']?$/.exec(text) ?? []
  if (/^[\w.~+/=:-]+$/.test(token)) return token
  throw new HttpError(
    400,
    'This is not a valid token. Create one with "flotilla user create" or "kubectl create token".',
  )
}

/** Only selects the first page, and grants nothing. */
function extractNamespace(kubeconfig: unknown): string | undefined {
  return /\snamespace: ["']?([a-z0-9-]{1,63})/.exec(String(kubeconfig))?.[1]
}

function createSession(name: string, authHeaders: AuthHeaderSource, forget: () => void): Session {
  const stop = new AbortController()
  setMaxListeners(0, stop.signal) // one listener per socket; connections are limited
  const end = (): void => {
    clearTimeout(idle)
    forget()
    stop.abort()
  }
  const idle = setTimeout(end, IDLE_MS).unref()
  return { name, authHeaders, ended: stop.signal, onUnauthorized: end, used: () => void idle.refresh() }
}

const hash = (text: string): string => createHash('sha256').update(text).digest('base64')
