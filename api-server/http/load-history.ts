/** `nodes/NAME/history` and the like in `metrics.k8s.io`: what an agent remembers of the last quarter of an hour. */
import { HISTORY } from '../../crds/load.ts'
import { badRequest } from '../registry/errors.ts'
import { type Call, placeOf } from './call.ts'
import { sendBytes } from './reply.ts'

const RFC_3339 = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/

export async function getHistory(call: Call): Promise<void> {
  const { load, registry, query, reply } = call
  const { kind, name, namespace } = placeOf(call)
  const since = query.get('since') || undefined
  if (since !== undefined && !(RFC_3339.test(since) && Date.parse(since)))
    throw badRequest(`since=${since} is no time such as 2026-01-01T10:00:00Z`)
  await registry.fresh.ensure()
  const source = registry.get({ kind: kind.measures ?? kind, name, namespace })
  const told = await load.history(kind, source, since)
  const head = { kind: HISTORY.kind, apiVersion: kind.apiVersion, metadata: { name, ...(namespace && { namespace }) } }
  sendBytes(reply, 200, JSON.stringify({ ...head, ...told }))
}
