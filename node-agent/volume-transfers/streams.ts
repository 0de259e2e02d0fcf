/** The agent's endpoints for the import and export of volumes. */
import { VOLUME_EXPORT_PATH, VOLUME_IMPORT_PATH } from '../../lib/agent-api/volume-streams.ts'
import { serveExport } from '../backups/export.ts'
import type { Host } from '../backups/target.ts'
import type { UpgradeHandler } from '../server/server.ts'
import type { Uploads } from './import/uploads.ts'

export function createVolumeStreams(host: Host, uploads: Uploads): ReadonlyMap<string, UpgradeHandler> {
  return new Map<string, UpgradeHandler>([
    [VOLUME_IMPORT_PATH, uploads.accept],
    [VOLUME_EXPORT_PATH, (request, socket, head) => serveExport(request, socket, head, host)],
  ])
}
