/** The JSON values of automatic certificates. */
import * as z from 'zod'
import { ACME_ATTEMPTS, ACME_ZONES } from '../ingress.ts'
import { withSchema } from './with-schema.ts'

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
