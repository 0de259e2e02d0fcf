/** Runs the diagnosis in the CLI, on listed objects, for a server that predates the diagnosis API. */
import { CHECKED_KINDS } from '../../../api-server/diagnosis/assess.ts'
import { createDiagnoser } from '../../../api-server/diagnosis/index.ts'
import { createMemorySource } from '../../../api-server/diagnosis/memory-source.ts'
import type { Viewer } from '../../../api-server/diagnosis/source.ts'
import {
  EndpointSlice,
  Event,
  Lease,
  Namespace,
  NetworkPolicy,
  Secret,
  StorageClass,
  Subnet,
} from '../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { apiVersionOf, type ResourceType } from '../../../lib/client/resources.ts'
import type { LocalDiagnosis } from '../../cli/client/diagnosis-fallback.ts'
import { listObjects } from '../../cli/client/objects.ts'
import type { Reference } from '../../cli/client/reference.ts'
import type { Session } from '../../cli/client/session.ts'

const RELATED: readonly Kind[] = [
  EndpointSlice,
  Event,
  IngressClass,
  Lease,
  Namespace,
  NetworkPolicy,
  StorageClass,
  Subnet,
]

/** Reads the namespaces of `references`, or everything if there are none. */
export async function openLocalDiagnosis(
  { api, signal }: Pick<Session, 'api' | 'signal'>,
  references: readonly Reference[],
): Promise<LocalDiagnosis> {
  const objects: ApiObject[] = []
  const readable = new Set<string>()
  const load = async (kind: Kind, namespace?: string): Promise<void> => {
    const type = { ...kind, versions: [kind.version], namespaced: kind.scope === 'Namespaced' }
    const fieldSelector = kind.key === Event.key ? 'type=Warning' : undefined
    try {
      for (const item of (await listObjects(api, type, { namespace, fieldSelector, signal })).items) objects.push(item)
    } catch (error) {
      if (isApiError(error, 403)) return type.namespaced && !namespace ? await load(kind, api.namespace) : undefined
      if (!isApiError(error, 404)) throw error
    }
    readable.add(`${kind.key} ${namespace}`)
  }
  const kinds = [...CHECKED_KINDS, ...RELATED]
  for (const { type } of references)
    if (!kinds.some(({ kind, group }) => kind === type.kind && group === type.group)) kinds.push(kindOf(type))
  const namespaces = references.length === 0 ? [undefined] : [...new Set(references.map(({ namespace }) => namespace))]
  await Promise.all(
    kinds.flatMap((kind) => (kind.scope === 'Namespaced' ? namespaces : [undefined]).map((one) => load(kind, one))),
  )
  const withIngresses = objects.filter(({ kind }) => kind === Ingress.kind).map(({ metadata }) => metadata.namespace)
  for (const namespace of new Set(withIngresses)) await load(Secret, namespace)
  const canRead = ({ key }: Kind, namespace?: string) =>
    readable.has(`${key} undefined`) || readable.has(`${key} ${namespace}`)
  const diagnoser = createDiagnoser(createMemorySource(kinds, objects))
  const viewer: Viewer = { canRead, controlPlane: undefined }
  return { fleet: () => diagnoser.fleet(viewer), objects: (query) => diagnoser.objects(viewer, query) }
}

/** The diagnosis uses only the names and the scope of a kind that has no health checks. */
function kindOf(type: ResourceType): Kind {
  const key = `${type.plural}.${type.group}`
  const scope = type.namespaced ? 'Namespaced' : 'Cluster'
  return { ...type, key, scope, apiVersion: apiVersionOf(type) } as unknown as Kind
}
