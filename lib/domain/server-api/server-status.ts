/** The status that servers with a shared store publish on their Leases. */
import * as z from 'zod'

export interface CertificateStatus {
  /** The name in the `pki` directory, or the flag that names the file. */
  readonly file: string
  readonly validFrom: string
  readonly validTo: string
  /** Set if the operator provides the certificate, and must renew it. */
  readonly isProvided?: boolean | undefined
}

/** What one API server knows about its own host. */
export interface ServerStatus {
  readonly name: string
  readonly version: string
  readonly canDenyLegacyClients?: boolean | undefined
  readonly hasTimeline?: boolean | undefined
  /** The file system of the data directory. */
  readonly disk?: { readonly path: string; readonly freeBytes: number; readonly totalBytes: number } | undefined
  readonly certificates: readonly CertificateStatus[]
  /** How far its clock is ahead of the answering server's. */
  readonly clockOffsetMs?: number | undefined
}

/** Holds a `ServerStatus` as JSON. */
export const SERVER_STATUS_ANNOTATION = 'flotilla.dev/server-status'

const Published = z.object({
  name: z.string(),
  version: z.string(),
  canDenyLegacyClients: z.boolean().optional(),
  hasTimeline: z.boolean().optional(),
  disk: z.object({ path: z.string(), freeBytes: z.number(), totalBytes: z.number() }).optional(),
  certificates: z.array(
    z.object({ file: z.string(), validFrom: z.string(), validTo: z.string(), isProvided: z.boolean().optional() }),
  ),
})

export function parseServerStatus(annotation: string | undefined): ServerStatus | undefined {
  try {
    return Published.parse(JSON.parse(annotation ?? ''))
  } catch {
    return undefined
  }
}
