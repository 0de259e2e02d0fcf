/** The WebSocket requests with which an API server relays the import or export of a volume to an agent. */
import * as z from 'zod'
import { tryParseObject } from '../../encoding/json.ts'

/** Its query parameter `transfer` is the UID of the VolumeTransfer. */
export const VOLUME_IMPORT_PATH = '/volume-import'
export const VOLUME_EXPORT_PATH = '/volume-export'
/** The subresource of a claim from which a client reads its files. */
export const EXPORT_SUBRESOURCE = 'export'
/** The pauses of a machine take turns, so a longer one would hold up the backups of other namespaces. */
export const MAX_EXPORT_PAUSE_SECONDS = 600

/** The query parameters that the client chooses. */
export const ExportSettings = z.object({
  maxPauseSeconds: z.coerce.number().positive().max(MAX_EXPORT_PAUSE_SECONDS).optional(),
  /** If set, the application is not paused, and the files may change while they are read. */
  allowLive: z.literal('true').optional(),
})

export const BoundClaim = z.object({
  namespace: z.string(),
  claimName: z.string(),
  volumeName: z.string().regex(/^[a-z0-9][a-z0-9.-]*$/),
})
export type BoundClaim = z.infer<typeof BoundClaim>

const ExportRequest = ExportSettings.extend(BoundClaim.shape)
export type ExportRequest = z.infer<typeof ExportRequest>

export function exportQuery(request: ExportRequest): URLSearchParams {
  return new URLSearchParams({ request: JSON.stringify(request) })
}

/** Returns undefined for an invalid query. */
export function parseExportQuery(query: URLSearchParams): ExportRequest | undefined {
  return ExportRequest.safeParse(tryParseObject(query.get('request') ?? '')).data
}
