/** Keeps a project's history in one Secret, where every checkout finds it and the role `view` cannot read it. */
import { gunzipSync, gzipSync } from 'node:zlib'
import { ROLLBACK_IMAGES } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordAt } from '../../../crds/kind/record.ts'
import { HISTORY_KEY, HISTORY_SECRET } from '../../../crds/kubernetes/compose-labels.ts'
import { SECRETS } from '../../../lib/client/resources.ts'
import { projectLabels } from '../../../lib/domain/compose/names.ts'
import { toImageUser } from '../../../lib/domain/images/usage.ts'
import type { ProjectState } from '../../../lib/domain/operations/compose/state.ts'
import type { Listed } from '../../../lib/domain/operations/rollout/references.ts'
import { canonicalJson } from '../../../lib/encoding/json.ts'
import type { History } from './revision.ts'

const MAX_HISTORY_BYTES = 32 * 2 ** 20

export function isHistory({ type, name }: Listed): boolean {
  return type === SECRETS && name === HISTORY_SECRET
}

/** Empty if the Secret is missing or damaged. The next apply then starts a new history. */
export function readHistory({ own }: ProjectState): History {
  const secret = own.find(isHistory)
  const encoded = String(recordAt(secret?.object, 'data')?.[HISTORY_KEY] ?? '')
  try {
    return JSON.parse(gunzipSync(Buffer.from(encoded, 'base64'), { maxOutputLength: MAX_HISTORY_BYTES }).toString())
  } catch {
    return { settings: {} }
  }
}

export function toHistorySecret(state: ProjectState, history: History): ApiObject {
  const images = new Set(listRetainedObjects(history).flatMap((object) => [...toImageUser(object).references]))
  return {
    apiVersion: 'v1',
    kind: SECRETS.kind,
    metadata: {
      name: HISTORY_SECRET,
      namespace: state.namespace,
      labels: { ...projectLabels(state.label) },
      annotations: { [ROLLBACK_IMAGES]: [...images].toSorted().join(',') },
    },
    data: { [HISTORY_KEY]: gzipSync(canonicalJson(history)).toString('base64') },
  }
}

/** The manifests whose Secrets and images a rollback may need. */
export function listRetainedObjects({ previous, unfinished }: History): ApiObject[] {
  return [...(previous?.objects ?? []), ...(unfinished?.fallback.objects ?? [])]
}
