/** Finds the DNSName that provides the addresses of a host name. */
import { Resolver } from 'node:dns/promises'
import type { DNSName } from '../../crds/dns/dns-name.ts'

type ResolveAlias = (host: string) => Promise<string | undefined>

const MAX_ALIASES = 8
const QUERY_TIMEOUT_MS = 3_000

/** Follows CNAME records, which take precedence over a wildcard. Rejects if the resolver does not respond. */
export async function findMaintainedName(
  host: string,
  names: readonly DNSName[],
  resolveAlias: ResolveAlias = queryAlias,
): Promise<DNSName | undefined> {
  if (names.length === 0) return undefined
  let current = host
  for (let followed = 0; followed < MAX_ALIASES; followed++) {
    const exact = names.find(({ metadata }) => metadata.name === current)
    if (exact) return exact
    const target = await resolveAlias(current)
    if (target === undefined) return findWildcard(current, names)
    current = target.toLowerCase()
  }
  return undefined
}

function findWildcard(host: string, names: readonly DNSName[]): DNSName | undefined {
  const matching = names.filter(({ metadata: { name } }) => name.startsWith('*.') && host.endsWith(name.slice(1)))
  return matching.sort((one, other) => other.metadata.name.length - one.metadata.name.length)[0]
}

async function queryAlias(host: string): Promise<string | undefined> {
  try {
    const [target] = await new Resolver({ timeout: QUERY_TIMEOUT_MS, tries: 2 }).resolveCname(host)
    return target
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENODATA' || code === 'ENOTFOUND') return undefined
    throw error
  }
}
