/** `flotilla acme zone`: edits the zones for DNS-01. */
import { domainToASCII } from 'node:url'
import { ACME_DIRECTORY, ACME_ZONES } from '../../../crds/keys/ingress.ts'
import { checkSubdomain } from '../../../crds/kubernetes/shared/names.ts'
import { parseToken, parseTsigKey } from '../../../lib/domain/acme/credentials.ts'
import { parseServer, readZones, type Zone } from '../../../lib/domain/acme/zones.ts'
import { CLASS_NAME, type IngressClass } from '../../../lib/domain/ingress/class.ts'
import type { Session } from '../client/session.ts'
import type { OutputOptions } from '../terminal/options.ts'
import { tablePrinter } from '../terminal/table.ts'
import { annotate, readKeyFile, requireCredentialPermissions, storeCredential } from './acme.ts'
import { readBuiltInClass } from './objects.ts'

export interface ZoneOptions {
  readonly namespaces?: string[]
  readonly rfc2136?: string
  readonly cloudflare?: boolean
  readonly cloudflareApi?: string
  readonly delegated?: boolean
  readonly keyFile?: string
  readonly nameservers?: string[]
}

const CLOUDFLARE_API = 'https://api.cloudflare.com/client/v4'

/** Settings of an existing zone that are not given keep their values. */
export async function setZone(session: Session, written: string, options: ZoneOptions): Promise<void> {
  const { name, old, others, metadata } = await findZoneEntry(session, written)
  const chosen = chooseProvider(options, old)
  if (chosen === undefined) throw new Error('specify --rfc2136, --cloudflare or --delegated')
  const { provider, server } = chosen
  const { namespaces = old?.namespaces ?? [], nameservers = old?.nameservers ?? [], keyFile } = options
  if (namespaces.length === 0) throw new Error('specify the namespaces that may order in the zone with --namespaces')
  const invalid = namespaces.find((one) => one !== '*' && !/^[a-z\d-]{1,63}$/.test(one))
  if (invalid !== undefined) throw new Error(`${JSON.stringify(invalid)} is not the name of a namespace`)
  for (const one of [...nameservers, ...(provider === 'rfc2136' ? [server] : [])]) parseServer(one)
  if (keyFile === undefined && provider !== 'delegated' && provider !== old?.provider)
    throw new Error('specify the file with the TSIG key or API token with --key-file')
  const key = keyFile && (await readKeyFile(session, keyFile, provider === 'rfc2136' ? parseTsigKey : parseToken))
  const changesKey = Boolean(key) || provider === 'delegated'
  if (changesKey) await requireCredentialPermissions(session)
  const version = changesKey ? await storeCredential(session, name, key) : {}
  const zones = [...others, { name, namespaces, provider, server, ...(nameservers.length > 0 && { nameservers }) }]
  await annotate(session, { ...version, [ACME_ZONES]: JSON.stringify(zones) }, metadata.resourceVersion)
  await session.out.line(`Hosts in ${name} are validated with DNS-01, for the namespaces ${namespaces.join(', ')}.`)
  if (!metadata.annotations?.[ACME_DIRECTORY]) session.out.note('Run "flotilla acme enable" to order certificates.')
}

export async function removeZone(session: Session, written: string): Promise<void> {
  const { name, old, others, metadata } = await findZoneEntry(session, written)
  if (old === undefined)
    throw new Error(`the zone ${name} is not configured; run "flotilla acme zone list" to list them`)
  await requireCredentialPermissions(session)
  // First, because the server refuses this while a DNSName uses the key.
  await storeCredential(session, name, undefined)
  await annotate(session, { [ACME_ZONES]: others.length > 0 ? JSON.stringify(others) : null }, metadata.resourceVersion)
  await session.out.line(`Removed the zone ${name}. Its hosts are validated with HTTP-01, which excludes wildcards.`)
}

export async function listZones(session: Session, { output }: OutputOptions): Promise<void> {
  const { out } = session
  const builtIn = await readBuiltInClass(session)
  const zones = readZones(builtIn?.metadata)
  if (output === 'json') return await out.json(zones)
  if (zones.length === 0) return out.note('there are no zones: add one with flotilla acme zone set')
  const columns = ['name', 'provider', 'server', 'namespaces'].map((name) => ({ name }))
  const rows = zones.map(({ name, provider, server, namespaces }) => ({
    cells: [name, provider, server, namespaces.join(',')],
  }))
  await out.write(tablePrinter(columns, { paint: out.paint }).print(rows))
}

async function findZoneEntry(session: Session, written: string) {
  const name = domainToASCII(written).replace(/\.$/, '')
  if (checkSubdomain(name.replace(/^_acme-challenge\./, '')) !== undefined)
    throw new Error(`${JSON.stringify(written)} is not a DNS zone; specify a name such as shop.example`)
  const metadata: IngressClass['metadata'] = (await readBuiltInClass(session))?.metadata ?? { name: CLASS_NAME }
  const zones = readZones(metadata)
  const old = zones.find((zone) => zone.name === name)
  return { name, old, others: zones.filter((zone) => zone !== old), metadata }
}

type ProviderChoice = Pick<Zone, 'provider' | 'server'>

/** Returns `old` if no option names a provider. */
export function chooseProvider(options: ZoneOptions, old: ProviderChoice | undefined): ProviderChoice | undefined {
  const { rfc2136, cloudflare, cloudflareApi, delegated } = options
  if (rfc2136 !== undefined) return { provider: 'rfc2136', server: rfc2136 }
  if (delegated) return { provider: 'delegated', server: '' }
  if (!cloudflare && cloudflareApi === undefined) return old
  const server = cloudflareApi ?? (old?.provider === 'cloudflare' ? old.server : CLOUDFLARE_API)
  if (!/^(https:\/\/[\w.-]+|http:\/\/127\.0\.0\.1)(:\d+)?(\/[\w/.-]*)?$/.test(server))
    throw new Error('--cloudflare-api must be an https:// URL, or an http:// URL of 127.0.0.1')
  return { provider: 'cloudflare', server: server.replace(/\/$/, '') }
}
