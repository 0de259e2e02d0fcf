/** The interface shared by all sign-in methods. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import type { Guard } from './origin-guard.ts'

/** Returns the user's authentication headers, which are added to those of the console's kubeconfig. */
export type AuthHeaderSource = () => Promise<Readonly<Record<string, string>>>

export interface UserSession {
  readonly authHeaders: AuthHeaderSource
  /** Undefined if the name must be requested from the API server. */
  readonly name: string | undefined
  /** The namespace of the kubeconfig with which the user signed in. */
  readonly namespace?: string | undefined
  /** Aborted when the session ends, which closes its sockets. */
  readonly ended: AbortSignal
  /** Called when the API server rejects the credentials. */
  onUnauthorized(): void
}

export interface Sessions {
  readonly mode: 'loopback' | 'served'
  readonly hasOidc: boolean
  find(request: FastifyRequest): UserSession | undefined
  /** Resolves with the response body, or rejects with an `HttpError`. */
  signIn(body: Readonly<Record<string, unknown>>, reply: FastifyReply): Promise<object>
  /** Does nothing if the request has no session. */
  signOut(request: FastifyRequest): void
  /** Adds the plugins and routes that this sign-in method needs. */
  install?(app: FastifyInstance, guard: Guard): Promise<void>
}
