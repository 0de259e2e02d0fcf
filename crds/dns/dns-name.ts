import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { type ApiObject, defineKind, type ObjectOf, type Violation } from '../kind/kind.ts'
import { Conditions } from '../kind/metadata.ts'
import { checkSubdomain } from '../kubernetes/shared/names.ts'

/** The namespace of `spec.secretRef`. */
export const DNS_SECRET_NAMESPACE = 'kube-system'

/** A reboot waits for one TTL, which must fit into the deadline of its lock. */
export const MAX_TTL_SECONDS = 600

/** The reasons of the Ready condition, which is True only with Published. */
export type DNSNameReason =
  | 'Published'
  | 'DryRun'
  | 'ProviderFailed'
  | 'ZoneFull'
  | 'ForeignRecords'
  | 'OwnedByAnotherFleet'
  | 'NoPublicAddress'
  | 'NoHealthyProxy'

const Spec = z.strictObject({
  zone: z.string().optional().describe('DNS zone that contains the name. By default, it is discovered.'),
  provider: z.enum(['rfc2136', 'cloudflare']).describe('How the zone is updated.'),
  server: z.string().describe("HOST[:PORT] of the server that accepts updates, or the URL of Cloudflare's API."),
  secretRef: z
    .strictObject({
      name: z.string().min(1).describe('Name of a Secret in kube-system, such as flotilla-acme-credentials.'),
      key: z.string().min(1).describe('Entry of the Secret.'),
    })
    .describe('Location of the TSIG key or API token.'),
  ttlSeconds: z
    .int()
    .min(1)
    .max(MAX_TTL_SECONDS)
    .default(60)
    .describe('TTL of the records. A planned reboot waits this long.'),
  private: z.boolean().optional().describe('If true, private addresses are published too.'),
  takeOverFrom: z.string().optional().describe('Set it to status.otherOwnerID to take the name from that fleet.'),
  dryRun: z.boolean().optional().describe('If true, the key and the records are checked, but no record is changed.'),
  syncRequest: z.string().optional().describe('Set it to a new value to have the key and the records checked at once.'),
})

const Withdrawal = z.strictObject({
  address: z.string().describe('Address that was removed from the records.'),
  machineName: z.string().optional().describe('Machine whose failure caused the removal.'),
  cachedUntil: z.string().describe('Time until which resolvers may still return it.'),
  planned: z.boolean().describe('True if it was removed for a reboot or a removal, and not for a failure.'),
})

const Status = z.strictObject({
  observedGeneration: z.int().optional().describe('Generation of the spec that this status refers to.'),
  addresses: z.array(z.string()).optional().describe("The fleet's A records, as last read back from the provider."),
  withdrawn: z.array(Withdrawal).optional().describe('Addresses of machines that are no longer published.'),
  ownerID: z.string().optional().describe('ID in the TXT record _flotilla.NAME. A restored fleet gets a new one.'),
  otherOwnerID: z.string().optional().describe('ID in the TXT record, if another fleet owns the name.'),
  conditions: Conditions.optional().describe('Ready is True if the records were read back and are as intended.'),
})

export const DNSName = defineKind({
  ...FLOTILLA,
  kind: 'DNSName',
  plural: 'dnsnames',
  scope: 'Cluster',
  status: true,
  description:
    'A host name, such as shop.example or *.shop.example, whose A records follow the healthy Ingress proxies. Deleting it leaves the A records in place.',
  fields: () => ({ spec: Spec, status: Status.optional() }),
  columns: [
    { name: 'Status', type: 'string', jsonPath: '.status.conditions[0].reason', description: 'The last result.' },
    {
      name: 'Addresses',
      type: 'string',
      jsonPath: '.status.addresses',
      description: 'The published addresses.',
      cell: ({ status }) => (status as z.output<typeof Status> | undefined)?.addresses?.join(',') || null,
    },
    { name: 'Provider', type: 'string', jsonPath: '.spec.provider', description: 'How the zone is updated.' },
    { name: 'TTL', type: 'integer', jsonPath: '.spec.ttlSeconds', description: 'TTL of the records, in seconds.' },
    { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp', description: 'Time since creation.' },
  ],
  checkName: checkHostName,
  check: checkSpec,
})
export type DNSName = ObjectOf<typeof DNSName>
export type Withdrawal = z.output<typeof Withdrawal>

export function checkHostName(name: string): string | undefined {
  if (name.split('.').some((label) => label.length > 63)) return 'each label must be no more than 63 characters'
  return checkSubdomain(name.replace(/^\*\./, ''))
}

/** The token is sent to this URL, so it must not cross the network unencrypted. */
const API_URL = /^(https:\/\/[\w.-]+|http:\/\/127\.0\.0\.1)(:\d+)?(\/[\w/.-]*)?$/
const MIN_CLOUDFLARE_TTL_SECONDS = 30

function checkSpec({ metadata, spec }: ApiObject): Violation[] {
  const { zone, provider, server, ttlSeconds } = spec as z.output<typeof Spec>
  const invalid = (field: string, message: string): Violation[] => [{ path: ['spec', field], message }]
  if (zone !== undefined && (checkSubdomain(zone) !== undefined || !`.${metadata.name}`.endsWith(`.${zone}`)))
    return invalid('zone', `must be a zone that contains ${metadata.name}`)
  if (provider === 'rfc2136') return /^[\w.:[\]-]+$/.test(server) ? [] : invalid('server', 'must be HOST or HOST:PORT')
  if (!API_URL.test(server)) return invalid('server', 'must be an https:// URL, or an http:// URL of 127.0.0.1')
  if (ttlSeconds < MIN_CLOUDFLARE_TTL_SECONDS)
    return invalid('ttlSeconds', 'must be at least 60 for Cloudflare, or 30 in an Enterprise zone')
  return []
}
