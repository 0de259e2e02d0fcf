/**
 * The shared console plans a rollback in the server's process, and a tenant can write any history. So the console reads
 * only a history that is cheap to plan.
 */
import { gunzipSync } from 'node:zlib'
import * as z from 'zod'
import { isRecord, recordAt, recordsAt } from '../../../crds/kind/record.ts'
import { HISTORY_KEY, HISTORY_SECRET } from '../../../crds/kubernetes/compose-labels.ts'
import { MAX_OBJECTS } from '../../../crds/rollout/steps.ts'
import type { Api } from '../../cli/client/api.ts'

const MAX_HISTORY_BYTES = 2 * 2 ** 20

const List = z.array(z.unknown()).max(MAX_OBJECTS)
const Settings = z.record(z.string(), z.unknown()).refine((settings) => {
  const dependencies = Object.values(settings).map((service) => (isRecord(service) ? service.dependsOn : undefined))
  return dependencies.every(Array.isArray) && dependencies.length + dependencies.flat().length <= MAX_OBJECTS
})
const Revision = z.object({ objects: List, settings: Settings, tasks: List, failing: List.optional() })
const History = z.object({
  settings: Settings,
  previous: Revision.optional(),
  unfinished: z.object({ fallback: Revision }).optional(),
})

/** Checks every list, because the history can change between two reads. */
export function withHistoryLimit(api: Api): Api {
  const request: Api['request'] = async (...call) => {
    const response = await api.request(...call)
    const history = recordsAt(response.value, 'items').find(
      (item) => recordAt(item, 'metadata')?.name === HISTORY_SECRET,
    )
    const encoded = recordAt(history, 'data')?.[HISTORY_KEY]
    if (encoded === undefined || isWithinLimits(String(encoded))) return response
    throw new Error('the history of this project is damaged, or too large for the console; use "flotilla compose"')
  }
  return { ...api, request }
}

function isWithinLimits(encoded: string): boolean {
  try {
    const text = gunzipSync(Buffer.from(encoded, 'base64'), { maxOutputLength: MAX_HISTORY_BYTES }).toString()
    return History.safeParse(JSON.parse(text)).success
  } catch {
    return false
  }
}
