/** Writes a part of a DataCopy's report. */
import { type CopyReport, DataCopy } from '../../crds/machine/data-copy.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { Copy } from '../../lib/data-copies/copies.ts'
import { withDeadline } from '../../lib/time/deadline.ts'

/** Null removes a field. */
export type ReportPatch = { readonly [Field in keyof CopyReport]?: CopyReport[Field] | null }

export const REQUEST_TIMEOUT_MS = 10_000

/** Rejects with a 409 if the record has changed since `copy` was read. */
export function patchReport(client: ApiClient, copy: Copy, report: ReportPatch, signal: AbortSignal): Promise<Copy> {
  const { name, namespace = '', resourceVersion } = copy.metadata
  const body = { metadata: { resourceVersion }, status: { report } }
  return withDeadline(signal, REQUEST_TIMEOUT_MS, (stop) =>
    client.patch(DataCopy, name, { namespace, subresource: 'status', type: 'merge', body, signal: stop }),
  )
}
