/** Admission of the requests that store no object: sessions and proxying (CONNECT), evictions and token requests. */
import type { ApiObject, Author, Kind } from '../../crds/kind/kind.ts'
import { isTrue } from '../../lib/http/query.ts'
import { type AdmissionTarget, createAdmission, selectPlugins } from '../registry/admission.ts'
import type { Registry } from '../registry/registry.ts'

type Options = AdmissionTarget['options']

interface RequestTarget {
  readonly kind: Kind
  readonly namespace: string | undefined
  readonly name: string | undefined
  readonly subresource: string | undefined
}

/** Admits the creation of `object` in the target's subresource. Returns warnings; throws if it is rejected. */
export function admitPayload(
  registry: Registry,
  target: RequestTarget,
  object: object,
  options: Options,
  operation: AdmissionTarget['operation'] = 'CREATE',
): Promise<readonly string[]> {
  const { kind, namespace, name, subresource = '' } = target
  const [viaSubresource] = subresource.split('/')
  return run(
    registry,
    { operation, kind, namespace, name, part: 'payload', options: { ...options, viaSubresource } },
    object,
  )
}

async function run({ plugins }: Registry, target: AdmissionTarget, object: object): Promise<readonly string[]> {
  const admission = createAdmission(selectPlugins(plugins, target), target, { previous: undefined })
  await admission?.mutate(object as ApiObject)
  await admission?.run('validate', object as ApiObject)
  return admission?.warnings ?? []
}

/** The subresources that are a CONNECT, with their part of the options' kind. Reading logs is not one. */
const CONNECT_SUBRESOURCES: ReadonlyMap<string, string> = new Map([
  ['exec', 'Exec'],
  ['attach', 'Attach'],
  ['portforward', 'PortForward'],
  ['proxy', 'Proxy'],
  ['action', 'Action'],
  ['images', 'Images'],
  ['import', 'Import'],
  ['export', 'Export'],
  ['files', 'Files'],
])

/** Call after authorization, before a request is forwarded to an agent or a pod. Throws if it is rejected. */
export async function admitConnect(
  registry: Registry,
  target: RequestTarget,
  query: URLSearchParams,
  author: Author | undefined,
): Promise<void> {
  const [subresource = '', ...path] = (target.subresource ?? '').split('/')
  const type = CONNECT_SUBRESOURCES.get(subresource)
  if (type === undefined) return
  const { apiVersion, kind } = target.kind
  const fields = subresource === 'proxy' ? { path: `/${path.join('/')}` } : sessionOptions(query)
  // A proxy target has the form [scheme:]name[:port].
  const parts = subresource === 'proxy' ? (target.name ?? '').split(':') : [target.name]
  const named = { ...target, name: parts[parts.length === 3 ? 1 : 0] }
  await admitPayload(registry, named, { apiVersion, kind: `${kind}${type}Options`, ...fields }, { author }, 'CONNECT')
}

function sessionOptions(query: URLSearchParams): object {
  const streams = ['stdin', 'stdout', 'stderr', 'tty'].filter((name) => isTrue(query.get(name)))
  const ports = query.getAll('ports').flatMap((list) => list.split(',').map(Number))
  return {
    ...Object.fromEntries(streams.map((name) => [name, true])),
    ...(query.has('container') && { container: query.get('container') }),
    ...(query.has('command') && { command: query.getAll('command') }),
    ...(query.has('do') && { action: query.get('do') }),
    ...(query.has('path') && { path: query.get('path') }),
    ...(ports.length > 0 && { ports }),
  }
}
