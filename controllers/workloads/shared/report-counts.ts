/** Tells what a set's pods come to. */
import type { ApiObject, Kind } from '../../../crds/kind.ts'
import { unlessChanged } from '../../../lib/api-error.ts'
import type { ApiWriter } from '../../../lib/client.ts'

/** Writes nothing where the object says all of `status` already. */
export async function reportCounts(
  client: Pick<ApiWriter, 'patch'>,
  kind: Kind,
  { metadata: { name, namespace = '' }, status: before }: Readonly<ApiObject>,
  status: object,
  signal: AbortSignal,
): Promise<void> {
  const told = (before ?? {}) as Readonly<Record<string, unknown>>
  if (Object.entries(status).every(([field, value]) => told[field] === value)) return
  const call = { namespace, type: 'merge', subresource: 'status', body: { status }, signal } as const
  await unlessChanged(async () => void (await client.patch(kind, name, call)))
}
