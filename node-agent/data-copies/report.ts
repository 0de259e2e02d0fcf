/** Writes a part of a DataCopy's report. */

import { type CopyReport, DataCopy, type LastKnownVolume } from '../../crds/machine/data-copy.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { Copy } from '../../lib/domain/data-copies/copies.ts'
import { sameJson } from '../../lib/encoding/same-json.ts'
import { withDeadline } from '../../lib/time/deadline.ts'

/** Null removes a field. */
export type ReportPatch = { readonly [Field in keyof CopyReport]?: CopyReport[Field] | null }

export const REQUEST_TIMEOUT_MS = 10_000

/** Removes the fields that are undefined in `report`, and keeps those that it omits. Undefined if nothing changes. */
export function diffReport({ status }: Copy, report: CopyReport): ReportPatch | undefined {
  const fields = Object.keys(report) as (keyof CopyReport)[]
  if (fields.every((field) => sameJson(report[field], status?.report?.[field]))) return undefined
  const change = Object.fromEntries(fields.map((field) => [field, report[field] ?? null]))
  // A merge patch would keep the time of an earlier release.
  return report.volume ? { ...change, volume: { releaseTime: null, ...report.volume } as LastKnownVolume } : change
}

/** Rejects with a 409 if the record has changed since `copy` was read. */
export function patchReport(client: ApiClient, copy: Copy, report: ReportPatch, signal: AbortSignal): Promise<Copy> {
  const { name, namespace = '', resourceVersion } = copy.metadata
  const body = { metadata: { resourceVersion }, status: { report } }
  return withDeadline(signal, REQUEST_TIMEOUT_MS, (stop) =>
    client.patch(DataCopy, name, { namespace, subresource: 'status', type: 'merge', body, signal: stop }),
  )
}
