/** One line of the audit log. */
import type { ClaimedIdentity } from '../auth/claimed-identity.ts'

/** Undefined fields are omitted from the line. */
export interface AuditRecord {
  readonly time: string
  /** Set for writes. */
  readonly requestId?: string | undefined
  /** Set for the legacy APIs. */
  readonly api?: string
  /** Undefined if authentication failed. */
  readonly user?: string | undefined
  readonly groups?: readonly string[] | undefined
  /** The pod that the caller's token is bound to. */
  readonly pod?: string | undefined
  /** The authenticated user, if `user` is impersonated. */
  readonly impersonatedBy?: string | undefined
  /** Undefined if the request could not be parsed. */
  readonly verb?: string | undefined
  /** Set for non-resource URLs and the legacy APIs. */
  readonly path?: string | undefined
  readonly group?: string | undefined
  readonly resource?: string | undefined
  readonly subresource?: string | undefined
  readonly namespace?: string | undefined
  readonly name?: string | undefined
  /** The first 100 names removed by a deletecollection. */
  readonly deleted?: readonly string[] | undefined
  readonly deletedCount?: number | undefined
  readonly dryRun?: true | undefined
  readonly code: number | undefined
  /** The reason for a rejection. `claimed` is the client's unverified identity. */
  readonly why?: string | undefined
  readonly claimed?: ClaimedIdentity | undefined
  /** Set by admission plugins, for example `pod-security.kubernetes.io/audit-violations`. */
  readonly annotations?: Readonly<Record<string, string>> | undefined
  /** Number of rejections from one address that this line summarizes. */
  readonly repeated?: number
  readonly resourceVersion?: string | undefined
  readonly latencyMs?: number
  readonly source: string | undefined
}
