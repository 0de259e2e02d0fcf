/** Resolves a route's backend to a port of its Service. Pure. */
import type { Service } from '../../../crds/kubernetes/index.ts'
import type { Ingress } from './class.ts'
import type { ServiceBackend } from './plan.ts'
import { type Problem, quote } from './problem.ts'

export type ServicePort = NonNullable<Service['spec']['ports']>[number]

/** The Services that the rules and the default backend name, whether or not they are served. */
export function listServiceBackends({ spec }: Ingress): ServiceBackend[] {
  const paths = (spec?.rules ?? []).flatMap(({ http }) => http?.paths ?? [])
  const services = [spec?.defaultBackend, ...paths.map(({ backend }) => backend)].flatMap((each) => each?.service ?? [])
  return services.flatMap(({ name = '', port }) => {
    const wanted = port?.number ?? port?.name
    return wanted === undefined ? [] : [{ name, port: wanted }]
  })
}

export function resolvePort(
  service: Readonly<Service> | undefined,
  { name, port: wanted }: ServiceBackend,
): { readonly port: ServicePort } | { readonly problem: Problem } {
  const failure = (reason: string, cause: string) => ({
    problem: { reason, message: `Service ${quote(name)} ${cause}, so its routes answer 503` },
  })
  if (service === undefined) return failure('ServiceNotFound', 'does not exist')
  if (service.spec.type === 'ExternalName')
    return failure('UnsupportedBackend', 'is of type ExternalName and has no endpoints')
  const port = service.spec.ports?.find(
    (each) => (each.protocol ?? 'TCP') === 'TCP' && (each.name === wanted || each.port === wanted),
  )
  return port ? { port } : failure('ServicePortNotFound', `has no TCP port ${quote(String(wanted))}`)
}
