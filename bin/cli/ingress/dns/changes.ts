/** Turns the arguments of `flotilla ingress dns add` into specs, and validates all of them before anything is stored. */

import { type DNSName, MAX_TTL_SECONDS } from '../../../../crds/dns/dns-name.ts'
import { DNS_NAMES, INGRESS_CLASSES } from '../../../../lib/client/resources.ts'
import { CREDENTIALS, parseToken, parseTsigKey } from '../../../../lib/domain/acme/credentials.ts'
import { findZone, isInDomain, parseServer, readZones } from '../../../../lib/domain/acme/zones.ts'
import { DEFAULT_TTL_SECONDS } from '../../../../lib/domain/dns/provider.ts'
import { CLASS_NAME } from '../../../../lib/domain/ingress/class.ts'
import { createObject } from '../../../../lib/domain/operations/client/objects.ts'
import { permissionFor, requirePermissions } from '../../../../lib/domain/operations/client/permissions.ts'
import type { Session } from '../../client/session.ts'
import { readKeyFile } from '../acme.ts'
import { chooseProvider, type ZoneOptions } from '../acme-zones.ts'
import { readBuiltInClass } from '../objects.ts'
import { isKeyStored, newSecretRef } from './keys.ts'
import { findName, parseHostName } from './names.ts'

export interface NameOptions extends Pick<ZoneOptions, 'rfc2136' | 'cloudflare' | 'cloudflareApi' | 'keyFile'> {
  readonly zone?: string
  readonly ttl?: string
  readonly private?: boolean
}

export type Spec = DNSName['spec']
type Access = Pick<Spec, 'provider' | 'server' | 'secretRef'>

export interface Change {
  readonly host: string
  readonly previous: DNSName | undefined
  readonly spec: Spec
  /** To be stored at `spec.secretRef`. */
  readonly newKey: string | undefined
}

/** Settings that are not given keep their values. A new name defaults to the provider and key of its ACME zone. */
export async function prepareChanges(
  session: Session,
  hosts: readonly string[],
  options: NameOptions,
): Promise<Change[]> {
  const { api, signal } = session
  // The format depends on each name's provider, and standard input can be read only once.
  const key = options.keyFile === undefined ? undefined : await readKeyFile(session, options.keyFile, () => undefined)
  const changes: Change[] = []
  for (const host of hosts) {
    const previous = await findName(session, host)
    if (previous?.metadata.deletionTimestamp) throw new Error(`${host} is being removed; try again in a minute`)
    const isStored = key === undefined || (previous && (await isKeyStored(session, previous, key)))
    const newKey = isStored ? undefined : key
    const known = previous?.spec ?? (await findAcmeAccess(session, host, options))
    const access = chooseAccess(options, known, newKey)
    const spec: Spec = { ttlSeconds: DEFAULT_TTL_SECONDS, ...previous?.spec, ...access, ...parseSettings(options) }
    if (!previous) await createObject(api, DNS_NAMES, { metadata: { name: host }, spec }, { isDryRun: true, signal })
    changes.push({ host, previous, spec, newKey })
  }
  return changes
}

/** Reads the zones only if the options are incomplete, because that requires another permission. */
async function findAcmeAccess(session: Session, host: string, options: NameOptions): Promise<Access | undefined> {
  if (options.keyFile !== undefined && chooseProvider(options, undefined) !== undefined) return undefined
  const alternative = 'Instead of using an ACME zone, you can specify --key-file with --rfc2136 or --cloudflare.'
  await requirePermissions(session, [permissionFor('get', INGRESS_CLASSES, { name: CLASS_NAME })], alternative)
  const ingressClass = await readBuiltInClass(session)
  const zones = readZones(ingressClass?.metadata)
  // A zone may consist of only the host's challenge name.
  const containing = zones.filter(({ name }) => isInDomain(host, name))
  const zone = findZone(containing, host)
  if (zone === undefined || zone.provider === 'delegated') return undefined
  return { provider: zone.provider, server: zone.server, secretRef: { name: CREDENTIALS.name, key: zone.name } }
}

function chooseAccess(options: NameOptions, known: Access | undefined, newKey: string | undefined): Access {
  const { provider, server = '' } = chooseProvider(options, known) ?? {}
  if (provider !== 'rfc2136' && provider !== 'cloudflare') throw new Error('specify --rfc2136 or --cloudflare')
  if (provider === 'rfc2136') parseServer(server)
  if (newKey === undefined) {
    if (known?.provider !== provider) throw new Error('specify the file with the TSIG key or API token with --key-file')
    return { provider, server, secretRef: known.secretRef }
  }
  if (provider === 'rfc2136') parseTsigKey(newKey)
  else parseToken(newKey)
  return { provider, server, secretRef: newSecretRef() }
}

function parseSettings({ zone, ttl, private: isPrivate }: NameOptions): Partial<Spec> {
  return {
    ...(zone !== undefined && { zone: parseHostName(zone) }),
    ...(ttl !== undefined && { ttlSeconds: parseTtl(ttl) }),
    ...(isPrivate !== undefined && { private: isPrivate }),
  }
}

function parseTtl(text: string): number {
  const seconds = Number.parseInt(text, 10)
  if (/^\d+s?$/.test(text) && seconds >= 1 && seconds <= MAX_TTL_SECONDS) return seconds
  throw new Error(`--ttl must be a number of seconds from 1 to ${MAX_TTL_SECONDS}`)
}
