/**
 * Resolves a pod or a Service to tunnel targets. Users can write Endpoints, EndpointSlices and a pod's status, so the
 * addresses in them are never dialed: they only name a pod or a unit, whose agent knows where it listens.
 */

import { UNITS_NAMESPACE } from '../../crds/group.ts'
import { EndpointSlice, Pod, Service, Unit } from '../../crds/index.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { SERVICE_NAME_LABEL } from '../../crds/kubernetes/well-known-keys.ts'
import { isMirror } from '../../crds/machine/mirror.ts'
import type { TunnelTarget } from '../../lib/domain/agent-api/tunnel.ts'
import { objectOf } from '../registry/entry.ts'
import { badRequest, StatusError, unavailable } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'

export interface ServicePort {
  readonly namespace: string
  readonly name: string
  /** The number or the name of one of the Service's ports. Empty selects the only one. */
  readonly port: number | string
}

export interface PodPort {
  readonly namespace: string
  readonly name: string
  /** Defaults to the first declared port, or else 80. */
  readonly port?: number | undefined
}

export interface Backend extends TunnelTarget {
  readonly machine: string
}

/** A 503 for a Service that cannot be dialed. `cause` is the reason in an APIService's Available condition. */
export class UnresolvedService extends StatusError {
  override readonly cause: 'ServicePortError' | 'MissingEndpoints'

  constructor(cause: UnresolvedService['cause'], message: string) {
    super(503, 'ServiceUnavailable', message)
    this.cause = cause
  }
}

const HTTP_PORT = 80

const isTcp = ({ protocol = 'TCP' }: { readonly protocol?: string | undefined }): boolean => protocol === 'TCP'

/** Throws 400, 404 or 503. */
export function resolvePod(registry: Registry, { namespace, name, port }: PodPort): Backend {
  const pod = objectOf(registry.get({ kind: Pod as Kind, namespace, name })) as Readonly<Pod>
  const backend = backendOfPod(pod, port ?? declaredPorts(pod)[0] ?? HTTP_PORT)
  if (backend instanceof Error) throw backend
  return backend
}

function declaredPorts({ spec }: Readonly<Pod>): number[] {
  return [...spec.containers, ...(spec.initContainers ?? [])]
    .flatMap(({ ports = [] }) => ports.filter(isTcp))
    .map(({ containerPort }) => containerPort)
}

function backendOfPod(pod: Readonly<Pod>, port: number): Backend | StatusError {
  const { namespace = '', name, uid } = pod.metadata
  const { nodeName: machine, hostNetwork } = pod.spec
  if (!machine) return badRequest(`pod ${name} does not have a host assigned`)
  // A mirror pod does not share the UID of its static pod.
  if (!hostNetwork) return { machine, port, pod: { namespace, name, ...(!isMirror(pod) && { uid }) } }
  if (!declaredPorts(pod).includes(port))
    return badRequest(
      `pod ${name} uses the host network, so only its declared ports are reachable; add containerPort ${port}`,
    )
  return pod.status?.phase === 'Running' ? { machine, port } : unavailable(`pod ${name} is not running`)
}

/** Returns up to `limit` ready backends in random order, and at least one. Throws 404 or `UnresolvedService`. */
export function resolveService(registry: Registry, wanted: ServicePort, limit: number): Backend[] {
  const { namespace, name } = wanted
  const service = objectOf(registry.get({ kind: Service as Kind, namespace, name })) as Readonly<Service>
  const candidates = readyEndpoints(registry, wanted, portNameOf(service, wanted.port))
  const hasCandidates = candidates.length > 0
  const backends: Backend[] = []
  while (backends.length < limit && candidates.length > 0) {
    const [candidate] = candidates.splice(Math.floor(Math.random() * candidates.length), 1)
    const backend = candidate && verify(registry, namespace, candidate)
    if (backend) backends.push(backend)
  }
  if (backends.length > 0) return backends
  const why =
    hasCandidates || service.spec.type === 'ExternalName'
      ? ': the API server connects only to pods of the same namespace and to declared ports of units'
      : ''
  throw new UnresolvedService('MissingEndpoints', `no endpoints available for service "${name}"${why}`)
}

function portNameOf({ metadata, spec }: Readonly<Service>, wanted: number | string): string {
  const ports = (spec.ports ?? []).filter(isTcp)
  const found =
    wanted === '' && ports.length === 1 ? ports[0] : ports.find(({ name, port }) => port === wanted || name === wanted)
  if (found) return found.name ?? ''
  const known = ports.map(({ name, port }) => name || port).join(', ') || 'none'
  const problem = wanted === '' ? 'a port must be specified' : `no service port ${wanted} found`
  throw new UnresolvedService('ServicePortError', `${problem} for service "${metadata.name}"; its TCP ports: ${known}`)
}

interface Candidate {
  readonly endpoint: EndpointSlice['endpoints'][number]
  readonly port: number
}

function readyEndpoints(registry: Registry, { namespace, name }: ServicePort, portName: string): Candidate[] {
  return [...registry.feed.cache(EndpointSlice as Kind).entries.from('', `${namespace}/`)]
    .filter(({ labels }) => labels?.[SERVICE_NAME_LABEL] === name)
    .flatMap((entry) => {
      const { ports = [], endpoints = [] } = objectOf(entry) as Partial<EndpointSlice>
      const port = ports.find((one) => (one.name ?? '') === portName && isTcp(one))?.port
      const ready = endpoints.filter(({ conditions }) => conditions?.ready !== false)
      return port ? ready.map((endpoint) => ({ endpoint, port })) : []
    })
}

function verify(registry: Registry, namespace: string, { endpoint, port }: Candidate): Backend | undefined {
  const { kind, name = '', namespace: claimed } = endpoint.targetRef ?? {}
  if (kind === 'Unit') return namespace === UNITS_NAMESPACE ? backendOfUnit(registry, name, port) : undefined
  if (kind !== 'Pod' || (claimed || namespace) !== namespace) return undefined
  const entry = registry.find({ kind: Pod as Kind, namespace, name })
  const backend = entry && backendOfPod(objectOf(entry) as Readonly<Pod>, port)
  return backend instanceof Error ? undefined : backend
}

function backendOfUnit(registry: Registry, name: string, port: number): Backend | undefined {
  const entry = registry.find({ kind: Unit, namespace: undefined, name })
  if (entry === undefined) return undefined
  const { spec, status } = objectOf(entry) as Readonly<Unit>
  const isDeclared = spec.ports?.some((one) => one.port === port && isTcp(one))
  return isDeclared && status?.machineName && status.currentState === 'launched'
    ? { machine: status.machineName, port, isUnit: true }
    : undefined
}
