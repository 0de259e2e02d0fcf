/**
 * `/flotilla.dev/secret-keys`: administration of the Secret encryption keys. GET lists the keys and the number of
 * Secrets under each. POST purges the history of all Secrets, starts a background rotation and returns the same
 * report. Key material is never returned.
 */
import type { FastifyInstance } from 'fastify'
import { SECRET_KEYS_PATH } from '../../../lib/domain/server-api/secret-keys.ts'
import { methodNotAllowed, StatusError } from '../../registry/errors.ts'
import { purgeSecretHistory } from '../../registry/history/retention.ts'
import type { Registry } from '../../registry/registry.ts'
import type { Access } from '../filters/access.ts'
import { requireAdministrator } from '../filters/administrators.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'

export interface SecretKeyManager {
  /** The reason why Secrets cannot be encrypted yet, if any. */
  obstacle(): Promise<string | undefined>
  rotate(): Promise<void>
  report(): Promise<object>
}

interface Options {
  readonly keys: SecretKeyManager
  readonly access: Access
  readonly registry: Registry
}

export async function secretKeysRoutes(app: FastifyInstance, { keys, access, registry }: Options) {
  addRoute(app, {
    method: 'ALL',
    url: SECRET_KEYS_PATH,
    isAdministrative: true,
    authorize: ({ method, raw }) => {
      requireAdministrator(access.authorizer, access.caller(raw), 'manage the encryption keys of Secrets')
      if (method !== 'GET' && method !== 'POST') throw methodNotAllowed()
    },
    serve: async ({ method }, reply) => {
      if (method === 'POST') await rotate(keys, registry)
      sendBytes(reply, 200, JSON.stringify(await keys.report()), { 'cache-control': 'no-store' })
    },
  })
}

async function rotate(keys: SecretKeyManager, registry: Registry): Promise<void> {
  const obstacle = await keys.obstacle()
  if (obstacle !== undefined) throw new StatusError(409, 'Conflict', obstacle, {})
  // Purging comes first, so that the rotation's compaction also removes the purged values from the store's files.
  await purgeSecretHistory(registry)
  await keys.rotate()
}
