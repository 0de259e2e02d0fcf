/** The agent's endpoints for the import, export and files of volumes. */
import { VOLUME_FILES_PATH } from '../../lib/domain/agent-api/volume-files.ts'
import { VOLUME_EXPORT_PATH, VOLUME_IMPORT_PATH } from '../../lib/domain/agent-api/volume-streams.ts'
import { serveExport } from '../backups/export.ts'
import type { Host } from '../backups/target.ts'
import type { UpgradeHandler } from '../server/server.ts'
import { serveFiles } from './files.ts'
import type { Uploads } from './import/uploads.ts'

export function createVolumeStreams(host: Host, uploads: Uploads): ReadonlyMap<string, UpgradeHandler> {
  return new Map<string, UpgradeHandler>([
    [VOLUME_IMPORT_PATH, uploads.accept],
    [VOLUME_EXPORT_PATH, (request, socket, head) => serveExport(request, socket, head, host)],
    [VOLUME_FILES_PATH, (request, socket, head) => serveFiles(request, socket, head, host)],
  ])
}
