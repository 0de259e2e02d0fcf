/** Configures the backup repository and its key. Every route returns that key, so only administrators may call them. */
import type { FastifyInstance } from 'fastify'
import * as z from 'zod'
import {
  CREDENTIAL_NAMES,
  KEY_PATH,
  type KeyResponse,
  NEXT_KEY_PATH,
  REPOSITORY_PATH,
} from '../../../lib/domain/restic/repository.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { KeyResult, RepositoryManager } from '../../backups/repository.ts'
import { badRequest } from '../../registry/errors.ts'
import { decodeBody } from '../body.ts'
import type { Access } from '../filters/access.ts'
import { requireAdministrator } from '../filters/administrators.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'

type Body = Parameters<typeof decodeBody>[0]

const Request = z.strictObject({
  url: z.string().max(2_048),
  credentials: z.partialRecord(z.enum(CREDENTIAL_NAMES), z.string()),
  resume: z.boolean().default(true),
})

export async function backupRepositoryRoutes(
  app: FastifyInstance,
  { manager, access }: { readonly manager: RepositoryManager; readonly access: Access },
): Promise<void> {
  const add = (method: 'GET' | 'POST', url: string, handle: (body: Body) => Promise<KeyResult>): void =>
    addRoute(app, {
      method,
      url,
      isAdministrative: true,
      authorize: ({ raw, record }) => {
        requireAdministrator(access.authorizer, access.caller(raw), 'manage the backup repository and its key')
        record.isLongRunning = true
        record.isAudited = true
      },
      serve: async ({ body }, reply) => {
        const result = await handle(body)
        sendBytes(reply, 200, JSON.stringify(encodeResult(result)), { 'cache-control': 'no-store' })
      },
    })

  add('POST', REPOSITORY_PATH, async (body) => {
    const { data } = Request.safeParse((await decodeBody(body, 'application/json', 'BackupRepository')).value)
    if (data === undefined) throw badRequest('the body must have the fields "url" and "credentials"')
    const { resume, ...location } = data
    return (resume ? manager.enable(location) : manager.reconfigure(location)).catch(refuse)
  })
  add('GET', KEY_PATH, () => manager.readKey().catch(refuse))
  add('POST', NEXT_KEY_PATH, () => manager.beginRotation().catch(refuse))
  add('POST', KEY_PATH, () => manager.completeRotation().catch(refuse))
}

function refuse(error: unknown): never {
  throw badRequest(errorMessage(error))
}

/** An operator's key file may have any bytes. */
function encodeResult({ key, warning }: KeyResult): KeyResponse {
  const isBase64 = /[^ -~]/.test(key.toString('latin1'))
  return { key: key.toString(isBase64 ? 'base64' : 'latin1'), isBase64, warning }
}
