/** The schemas of the keys whose values are JSON. Each is built on first use, because a command needs few of them. */
import * as z from 'zod'
import { LabelSelector } from '../kind/metadata.ts'
import { CREDENTIAL_ANNOTATION } from './access.ts'
import { BACKUP_STATUS_ANNOTATION, RESTORES } from './backups.ts'
import { DISPLACEMENT, SHARED_NETWORKS } from './compose.ts'
import { HEALTH_CHECK_LABEL } from './containers.ts'
import { SOURCE_MANIFESTS } from './images.ts'
import { ACME_ATTEMPTS, ACME_ZONES } from './ingress.ts'
import { type JsonKey, jsonKey } from './json-key.ts'
import { SERVER_STATUS_ANNOTATION } from './server.ts'
import { EXITS, FILE_OWNERS, IMAGE_HEALTH_CHECK, LAST_FAILED_RUN, TMPFS } from './workloads.ts'

function withSchema<T>(key: string, build: () => z.ZodType<T>): JsonKey<T> & { readonly schema: z.ZodType<T> } {
  const schema = z.lazy(build)
  return { ...jsonKey(key, (value) => schema.safeParse(value).data), schema }
}

/** A week. Timers overflow at 24 days. */
export const MAX_HEALTH_CHECK_SECONDS = 604_800

function buildHealthCheckTiming() {
  return z.strictObject({
    periodSeconds: z.number().positive().max(MAX_HEALTH_CHECK_SECONDS).optional(),
    timeoutSeconds: z.number().positive().max(MAX_HEALTH_CHECK_SECONDS).optional(),
    failureThreshold: z.int().positive().optional(),
    startPeriodSeconds: z.number().nonnegative().max(MAX_HEALTH_CHECK_SECONDS).optional(),
  })
}

export const HealthCheckTimingJson = withSchema(IMAGE_HEALTH_CHECK, buildHealthCheckTiming)

export const ImageHealthCheckJson = withSchema(HEALTH_CHECK_LABEL, () =>
  buildHealthCheckTiming().extend({ command: z.array(z.string()).min(1) }),
)

/** crds/kubernetes/docker-mounts.ts checks the texts. */
const buildTextByPath = () => z.record(z.string().startsWith('/'), z.string())

export const TmpfsJson = withSchema(TMPFS, buildTextByPath)

export const FileOwnersJson = withSchema(FILE_OWNERS, buildTextByPath)

export const ExitsJson = withSchema(EXITS, () =>
  z.array(
    z.object({
      podName: z.string(),
      uid: z.string(),
      /** Only for a StatefulSet's pod. */
      revision: z.string().optional(),
      exitCode: z.int(),
      startedAt: z.string().optional(),
      finishedAt: z.string().optional(),
    }),
  ),
)

export const FailedRunJson = withSchema(LAST_FAILED_RUN, () =>
  z.object({
    job: z.string(),
    createdAt: z.string(),
    reason: z.string(),
    message: z.string(),
    containersHash: z.string(),
  }),
)

export const SharedNetworksJson = withSchema(SHARED_NETWORKS, () => z.record(z.string(), z.array(LabelSelector)))

export const DisplacementJson = withSchema(DISPLACEMENT, () =>
  z.object({
    sinceMs: z.number(),
    /** Since when all displaced services have been running, ready or not. */
    runningSinceMs: z.number().optional(),
    /** When all displaced services were back. */
    untilMs: z.number().optional(),
    /** The names of workloads. */
    displaced: z.array(z.string()),
    restarted: z.array(z.string()),
  }),
)

/** Times are RFC 3339. */
export const BackupStatusJson = withSchema(BACKUP_STATUS_ANNOTATION, () =>
  z.object({
    /** The server's host name. */
    server: z.string(),
    directory: z.string(),
    /** The file on that server that decrypts the backups. */
    keyFile: z.string(),
    intervalSeconds: z.number(),
    /** The number of files to keep. */
    retention: z.number(),
    /** When the server published this. It does so after each attempt, and at least every five minutes. */
    reportedAt: z.string(),
    /** The newest verified backup. */
    lastSuccess: z.object({ time: z.string(), file: z.string(), bytes: z.number() }).optional(),
    /** Present only while the latest attempt has failed. The message names the cause and the next step. */
    lastFailure: z.object({ time: z.string(), message: z.string() }).optional(),
    /** The file system of `directory`. Backups leave `reservedBytes` of it free. */
    disk: z.object({ freeBytes: z.number(), totalBytes: z.number(), reservedBytes: z.number() }).optional(),
  }),
)

export const RestoresJson = withSchema(RESTORES, () =>
  z.array(
    z.object({
      time: z.string(),
      /** The writes between these two revisions were lost. */
      backupRevision: z.int(),
      /** Set when the server first runs. */
      resumedRevision: z.int().optional(),
      /** The `toNameHash` of each image from before the restore that the server has had since. */
      known: z.array(z.string()),
    }),
  ),
)

export const SourceManifestsJson = withSchema(SOURCE_MANIFESTS, () => z.object({ manifests: z.array(z.string()) }))

export const AcmeZonesJson = withSchema(ACME_ZONES, () =>
  z.array(
    z.object({
      name: z.string(),
      /** May contain `*`. */
      namespaces: z.array(z.string()),
      /** A delegated zone is not updated: its challenge names are CNAME records that point into another zone. */
      provider: z.enum(['rfc2136', 'cloudflare', 'delegated']),
      /** The `host:port` that accepts updates, or the URL of Cloudflare's API. */
      server: z.string().default(''),
      /** The servers that show the zone as the CA sees it. By default, the provider lists them. */
      nameservers: z.array(z.string()).optional(),
    }),
  ),
)

export const AcmeAttemptsJson = withSchema(ACME_ATTEMPTS, () =>
  z.record(
    z.string(),
    z.object({
      directory: z.string(),
      /** A hash of the hosts and settings. Changing them resets the backoff. */
      inputs: z.string(),
      count: z.int().min(1),
      retryAt: z.iso.datetime(),
      /** From the CA's Retry-After header. It applies even if the inputs change. */
      retryAfter: z.iso.datetime().optional(),
      /** Absent while the order is in progress. */
      error: z.string().optional(),
    }),
  ),
)

export const CredentialJson = withSchema(CREDENTIAL_ANNOTATION, () =>
  z.object({
    user: z.string(),
    issuer: z.string(),
    validFrom: z.string(),
    validTo: z.string(),
    /** The address that first used the certificate. */
    source: z.string(),
    isRenewable: z.boolean(),
  }),
)

export const ServerStatusJson = withSchema(SERVER_STATUS_ANNOTATION, () =>
  z.object({
    name: z.string(),
    version: z.string(),
    canDenyLegacyClients: z.boolean().optional(),
    hasTimeline: z.boolean().optional(),
    disk: z.object({ path: z.string(), freeBytes: z.number(), totalBytes: z.number() }).optional(),
    certificates: z.array(
      z.object({ file: z.string(), validFrom: z.string(), validTo: z.string(), isProvided: z.boolean().optional() }),
    ),
  }),
)
