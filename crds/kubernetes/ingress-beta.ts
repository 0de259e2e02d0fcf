/** A view of Ingress in the API version that kubectl 1.20 and earlier request when pruning. */
import * as z from 'zod'
import { ALL_VERBS, type ApiObject, type Kind } from '../kind/kind.ts'
import { isRecord, type Json, recordAt, recordsAt } from '../kind/record.ts'
import { Ingress, routingFields } from './network.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { PortNumberOrName } from './shared/references.ts'

const text = z.string().optional()
const Backend = z.strictObject({
  serviceName: text,
  servicePort: PortNumberOrName.optional(),
  resource: z.strictObject({ apiGroup: text, kind: z.string(), name: z.string() }).optional(),
})

export const IngressBeta = defineBuiltIn({
  group: 'extensions',
  version: 'v1beta1',
  kind: 'Ingress',
  plural: 'ingresses',
  scope: 'Namespaced',
  description: 'The Ingresses of networking.k8s.io/v1, in the legacy format.',
  // Clients that watch all kinds should use only the current version.
  verbs: ALL_VERBS.filter((verb) => verb !== 'watch'),
  view: { of: Ingress as unknown as Kind, allowsCreate: true, project, applyToSource: absorb },
  fields: () => ({
    spec: z
      .strictObject({
        ingressClassName: text,
        backend: Backend.optional(),
        ...routingFields(Backend),
      })
      .optional(),
    status: z.record(z.string(), z.unknown()).optional(),
  }),
  columns: Ingress.columns,
})

function project(ingress: ApiObject): ApiObject {
  const { defaultBackend, ...spec } = withBackends(recordAt(ingress, 'spec') ?? {}, olderBackend)
  const backend = isRecord(defaultBackend) ? { backend: olderBackend(defaultBackend) } : {}
  return { ...ingress, apiVersion: 'extensions/v1beta1', spec: { ...spec, ...backend } }
}

function absorb(source: ApiObject, changed: ApiObject): ApiObject {
  const { backend, ...spec } = withBackends(recordAt(changed, 'spec') ?? {}, newerBackend)
  const defaultBackend = isRecord(backend) ? { defaultBackend: newerBackend(backend) } : {}
  return { ...source, metadata: changed.metadata, spec: { ...spec, ...defaultBackend } }
}

function withBackends(spec: Json, convert: (backend: Json) => Json): Json {
  if (!Array.isArray(spec.rules)) return spec
  const rules = recordsAt(spec, 'rules').map((rule) => {
    const http = recordAt(rule, 'http')
    if (http === undefined) return rule
    const paths = recordsAt(http, 'paths').map((path) => ({
      pathType: 'ImplementationSpecific',
      ...path,
      backend: convert(recordAt(path, 'backend') ?? {}),
    }))
    return { ...rule, http: { ...http, paths } }
  })
  return { ...spec, rules }
}

function olderBackend(backend: Json): Json {
  if (backend.resource) return { resource: backend.resource }
  const service = recordAt(backend, 'service')
  const { name, number } = recordAt(service, 'port') ?? {}
  return { serviceName: service?.name, servicePort: name ?? number }
}

function newerBackend({ serviceName, servicePort, resource }: Json): Json {
  if (resource) return { resource }
  const port = typeof servicePort === 'number' ? { number: servicePort } : { name: servicePort }
  return { service: { name: serviceName ?? '', port } }
}
