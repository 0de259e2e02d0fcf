/** The status that servers with a shared store publish on their Leases. */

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
