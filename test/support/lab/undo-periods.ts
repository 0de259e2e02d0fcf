/** Lets the undo period of a kept copy end without waiting for seven days. */
import { DataCopy } from '../../../crds/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import type { Copy } from '../../../lib/domain/data-copies/copies.ts'
import { until } from '../until.ts'

const LONG_AGO = '2020-01-01T00:00:00Z'

type RunOnMachine = (machine: string, script: string) => Promise<unknown>

/** Backdates the machine's record and then the server's, because each of the two keeps the copy on its own. */
export async function expireCopy({ metadata, spec }: Copy, api: ApiClient, on: RunOnMachine): Promise<void> {
  const { name, namespace = '' } = metadata
  const hasBegun = async () => (await api.get(DataCopy, name, { namespace })).status?.report?.keepUntil
  await until(hasBegun, { what: `the undo period of ${name}`, timeoutMs: 60_000 })
  await on(spec.machineName, `printf ${LONG_AGO} >/var/lib/flotilla/agent/undo-periods/${name}`)
  await api.patch(DataCopy, name, { namespace, type: 'merge', body: { spec: { keepUntil: LONG_AGO } } })
}
