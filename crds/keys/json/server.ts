/** The JSON values of the Leases that servers write. */
import * as z from 'zod'
import { CREDENTIAL_ANNOTATION } from '../access.ts'
import { SERVER_STATUS_ANNOTATION } from '../server.ts'
import { withSchema } from './with-schema.ts'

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
