/**
 * `GET /flotilla.dev/backup` streams a snapshot of the store at one revision, in the backup file format
 * (store/snapshot). It contains every Secret, so it is restricted to administrators.
 */
import type { ServerResponse } from 'node:http'
import type { FastifyInstance, FastifyReply } from 'fastify'
import { drained } from '../../../lib/async/drained.ts'
import { BACKUP_PATH } from '../../../lib/domain/server-api/backup.ts'
import { methodNotAllowed, tooManyRequests, unauthorized } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import type { Access } from '../filters/access.ts'
import { requireAdministrator } from '../filters/administrators.ts'
import { addRoute } from '../server/route.ts'

/** Each running backup makes the store retain an old revision. */
const MAX_CONCURRENT_BACKUPS = 2
/** Disconnects a client that stops reading. */
const STALLED_MS = 60_000

export async function backupRoutes(
  app: FastifyInstance,
  { backups, access }: { readonly backups: Backups; readonly access: Access },
) {
  addRoute(app, {
    method: 'ALL',
    url: BACKUP_PATH,
    authorize: ({ method, raw, record }) => {
      const { identity } = access.caller(raw)
      if (identity.groups.includes('system:unauthenticated')) throw unauthorized()
      requireAdministrator(access.authorizer, { identity }, 'take a backup')
      if (method !== 'GET') throw methodNotAllowed()
      record.isLongRunning = true
      record.isAudited = true
    },
    serve: (_, reply) => backups.send(reply),
  })
}

export class Backups {
  readonly #registry: Registry
  readonly #running = new Map<ServerResponse, Promise<void>>()

  constructor(registry: Registry) {
    this.#registry = registry
  }

  /** Aborts the running backups. Resolves when they no longer read the store. */
  async end(): Promise<void> {
    for (const response of this.#running.keys()) response.destroy()
    await Promise.all(this.#running.values())
  }

  async send(reply: FastifyReply): Promise<void> {
    const response = reply.raw
    if (this.#running.size >= MAX_CONCURRENT_BACKUPS) throw tooManyRequests()
    const sent = stream(this.#registry, reply)
    this.#running.set(
      response,
      sent.catch(() => undefined),
    )
    try {
      await sent
    } finally {
      this.#running.delete(response)
    }
  }
}

async function stream(registry: Registry, reply: FastifyReply): Promise<void> {
  const backup = await registry.backup()
  const response = reply.hijack().raw
  response.writeHead(200, { 'content-type': 'application/octet-stream', 'cache-control': 'no-store' })
  try {
    for await (const bytes of backup) {
      if (response.destroyed) return
      if (!response.write(bytes)) await waitForDrain(response)
    }
    response.end()
  } catch (error) {
    // The status was already sent. The client detects the failure by the truncated stream.
    response.destroy()
    throw error
  }
}

async function waitForDrain(response: ServerResponse): Promise<void> {
  const stalled = setTimeout(() => response.destroy(), STALLED_MS)
  await drained(response)
  clearTimeout(stalled)
}
