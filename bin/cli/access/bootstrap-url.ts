/** `flotilla token create --bootstrap`: prints a bootstrap URL without contacting anything. */

import { parseDurationMs } from '../../../crds/kind/duration.ts'
import { newToken } from '../../../lib/domain/access/bootstrap-token.ts'
import {
  formatBootstrapUrl,
  type Location,
  parseDiscoveryUrl,
  parsePeers,
  parseSize,
} from '../../../lib/domain/join/bootstrap-url.ts'
import type { CommandContext } from '../client/session.ts'

export interface CreateFlags {
  readonly size?: string
  readonly peers?: string
  readonly discovery?: string
  readonly serviceCidr?: string
  readonly ttl?: string | undefined
}

const MAX_TTL_MS = 100 * 365 * 86_400_000

export async function createBootstrapUrl(flags: CreateFlags, { print, note }: CommandContext): Promise<void> {
  const { ttl = '24h' } = flags
  const size = parseSize(flags.size ?? '3')
  const ttlMs = parseDurationMs(ttl)
  if (ttlMs > MAX_TTL_MS) throw new Error(`--ttl ${ttl} is too long: use --ttl 0 for a URL that never expires`)
  const expiresAt = ttlMs === 0 ? undefined : new Date(Date.now() + ttlMs)
  const token = newToken()
  await print(
    formatBootstrapUrl({ location: locationOf(flags, size), size, expiresAt, serviceCidr: flags.serviceCidr, token }),
  )
  if (size % 2 === 0) note(`warning: ${size} servers tolerate no more failures than ${size - 1}; prefer an odd --size`)
  note('keep it secret, and give it to every host: as the discovery URL of a cloud-config, or to "flotilla join URL"')
  note(
    `valid ${ttlMs === 0 ? 'until revoked' : `for ${ttl}`}; once the fleet runs, "flotilla token delete ${token.id}" revokes it`,
  )
}

function locationOf({ peers, discovery }: CreateFlags, size: number): Location {
  if (peers !== undefined && discovery === undefined) return { peers: parsePeers(peers, size) }
  if (discovery !== undefined && peers === undefined) return { discovery: parseDiscoveryUrl(discovery) }
  throw new Error('--bootstrap needs exactly one of --peers A,B,C and --discovery URL')
}
