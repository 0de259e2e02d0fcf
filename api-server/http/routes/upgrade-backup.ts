/** Takes the backup before an upgrade. The response only names the file, so the controllers may request it. */
import { hostname } from 'node:os'
import type { FastifyInstance } from 'fastify'
import { UPGRADE_BACKUP_PATH } from '../../../lib/domain/server-api/backup.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { UpgradeBackups } from '../../backups/before-upgrade.ts'
import { badRequest } from '../../registry/errors.ts'
import type { Access } from '../filters/access.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'

export async function upgradeBackupRoutes(
  app: FastifyInstance,
  { backups, access }: { readonly backups: UpgradeBackups; readonly access: Access },
): Promise<void> {
  addRoute(app, {
    method: 'POST',
    url: UPGRADE_BACKUP_PATH,
    isAdministrative: true,
    authorize: ({ method, path, raw, record }) => {
      access.authorizePath(raw, method, path)
      record.isLongRunning = true
    },
    serve: async (_, reply) => {
      const backup = await backups.take().catch((error: unknown) => {
        throw badRequest(`${hostname()}: ${errorMessage(error)}`)
      })
      sendBytes(reply, 200, JSON.stringify(backup))
    },
  })
}
