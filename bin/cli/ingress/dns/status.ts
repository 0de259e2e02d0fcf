/** `flotilla ingress dns status`: the maintained names, with the result of the controller's last check. */
import type { DNSName } from '../../../../crds/dns/dns-name.ts'
import { DNS_NAMES } from '../../../../lib/client/resources.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import { requireFeature } from '../../../../lib/domain/operations/client/fleet-info.ts'
import { listObjects } from '../../../../lib/domain/operations/client/objects.ts'
import { printable } from '../../../../lib/util/printable.ts'
import type { Session } from '../../client/session.ts'
import type { OutputOptions } from '../../terminal/options.ts'
import { tablePrinter } from '../../terminal/table.ts'

interface Summary extends Pick<DNSName['spec'], 'provider' | 'server' | 'ttlSeconds'> {
  readonly name: string
  readonly status: string
  readonly message: string
  readonly addresses: readonly string[]
  readonly withdrawn: readonly string[]
}

const COLUMNS = ['name', 'status', 'addresses', 'withdrawn', 'provider', 'ttl'].map((name) => ({ name }))
const PENDING = { reason: 'Pending', message: 'the controllers have not checked the current settings yet' }

export async function showNames(session: Session, { output }: OutputOptions): Promise<void> {
  const { api, out, signal } = session
  await requireFeature(session, 'DNSNames')
  const summaries = (await listObjects(api, DNS_NAMES, { signal })).items.map(summarize)
  if (output === 'json') return await out.json(summaries)
  if (summaries.length === 0) return out.note('the fleet maintains no names; add one with "flotilla ingress dns add"')
  const rows = summaries.map(({ name, status, addresses, withdrawn, provider, ttlSeconds }) => ({
    cells: [name, status, addresses.join(',') || null, withdrawn.join(',') || null, provider, ttlSeconds],
  }))
  await out.write(tablePrinter(COLUMNS, { paint: out.paint }).print(rows))
  for (const { name, status, message } of summaries)
    if (status !== 'Published') await out.line(printable(`${name}: ${message}`))
}

function summarize({ metadata, spec, status }: Readonly<DNSName>): Summary {
  const isCurrent = status?.observedGeneration === metadata.generation
  const ready = isCurrent ? findCondition(status?.conditions, 'Ready') : undefined
  const { reason, message } = ready ?? PENDING
  return {
    name: metadata.name,
    status: reason,
    message,
    addresses: status?.addresses ?? [],
    withdrawn: (status?.withdrawn ?? []).map(({ address }) => address),
    provider: spec.provider,
    server: spec.server,
    ttlSeconds: spec.ttlSeconds,
  }
}
