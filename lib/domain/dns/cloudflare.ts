/** The records of a zone at Cloudflare. */
import * as z from 'zod'
import { CloudflareApi } from './cloudflare-api.ts'
import {
  DEFAULT_TTL_SECONDS,
  type DnsRecord,
  delegationError,
  type ListedRecord,
  listPossibleZones,
  type Provider,
  type ProviderAddress,
  type RecordType,
} from './provider.ts'

/** The TTL that means "automatic". Proxied records can have no other. */
const AUTOMATIC_TTL = 1
const AUTOMATIC_TTL_SECONDS = 300

const ApiZone = z.object({ id: z.string(), name: z.string(), name_servers: z.array(z.string()).nullish() })
type ApiZone = z.infer<typeof ApiZone>

const ApiRecord = z.object({
  id: z.string(),
  name: z.string(),
  type: z.string(),
  content: z.string(),
  ttl: z.number().default(AUTOMATIC_TTL),
  proxied: z.boolean().default(false),
})
type ApiRecord = z.infer<typeof ApiRecord>

export async function openCloudflare(address: ProviderAddress, token: string, signal: AbortSignal): Promise<Provider> {
  const api = new CloudflareApi(address.server, token, signal)
  const zone = await findZone(api, address.name)
  const path = `/zones/${zone.id}/dns_records`

  const find = async (name: string, type: RecordType | 'NS'): Promise<ApiRecord[]> => {
    const records = await api.list(path, { type, 'name.exact': name }, ApiRecord)
    return records.filter((record) => record.name === name && record.type === type)
  }

  /** Adds and removes values of one name and type. */
  const updateSet = async ({ name, type }: DnsRecord, add: string[], remove: string[], ttl: number): Promise<void> => {
    const siblings = await find(name, type)
    const obsolete = siblings.filter((record) => remove.includes(readValue(record)))
    // Otherwise the name would lose Cloudflare's proxy once its original records have been replaced.
    const proxied = siblings.some((record) => record.proxied)
    const settings = { proxied, ttl: proxied ? AUTOMATIC_TTL : ttl }
    for (const value of add) {
      const existing = siblings.find((record) => readValue(record) === value)
      if (existing === undefined) {
        const fields = { type, name, content: toContent(type, value), ...settings }
        const replaced = obsolete.shift()
        if (replaced) await api.request('PATCH', `${path}/${replaced.id}`, fields)
        else await api.request('POST', path, fields)
      } else if (!existing.proxied && existing.ttl !== ttl) {
        await api.request('PATCH', `${path}/${existing.id}`, { type, name, ttl })
      }
    }
    for (const { id } of obsolete) await api.request('DELETE', `${path}/${id}`)
  }

  return {
    zone: zone.name,
    nameservers: zone.name_servers ?? [],
    list: async (name, type) => (await find(name, type)).map(toListedRecord),
    update: async ({ add = [], remove = [], ttlSeconds = DEFAULT_TTL_SECONDS }) => {
      const sets = new Map([...add, ...remove].map((record) => [setOf(record), record]))
      for (const [set, record] of sets) await updateSet(record, valuesIn(set, add), valuesIn(set, remove), ttlSeconds)
    },
    checkAccess: async (name) => {
      const children = listPossibleZones(name).filter((child) => child.length > zone.name.length)
      for (const child of children) if ((await find(child, 'NS')).length > 0) throw delegationError(name, child)
      // Only a write reveals a read-only token. For a name without records, the first update does so.
      const [record] = await find(name, 'A')
      if (record) await api.request('PATCH', `${path}/${record.id}`, { type: 'A', name, ttl: record.ttl })
    },
  }
}

async function findZone(api: CloudflareApi, domain: string): Promise<ApiZone> {
  for (const name of listPossibleZones(domain).slice(0, -1)) {
    const zones = await api.list('/zones', { name }, ApiZone)
    const zone = zones.find((each) => each.name === name)
    if (zone) return zone
  }
  throw new Error(`Cloudflare lists no zone for ${domain}; check that the token may read the zone`)
}

function setOf({ name, type }: DnsRecord): string {
  return `${name} ${type}`
}

function valuesIn(set: string, records: readonly DnsRecord[]): string[] {
  return [...new Set(records.filter((record) => setOf(record) === set).map(({ value }) => value))]
}

function toContent(type: DnsRecord['type'], value: string): string {
  return type === 'TXT' ? `"${value}"` : value
}

/** The content of a TXT record is plain text, or one or more quoted strings. */
function readValue({ type, content }: ApiRecord): string {
  return type === 'TXT' ? content.replaceAll('" "', '').replaceAll('"', '') : content
}

function toListedRecord(record: ApiRecord): ListedRecord {
  const ttlSeconds = record.ttl === AUTOMATIC_TTL ? AUTOMATIC_TTL_SECONDS : record.ttl
  return { value: readValue(record), ttlSeconds: record.proxied ? undefined : ttlSeconds }
}
