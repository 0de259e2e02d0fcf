/** Builds the endpoint of a pod or unit behind a Service: its address, ports and readiness. Pure. */
import { isIPv4 } from 'node:net'
import type { EndpointSlice, Pod, Service } from '../../crds/kubernetes/index.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { hasLostContainers, isReady, isTerminal, servingPorts } from '../../lib/domain/workloads/pod-state.ts'
import { isLeavingMachine, isServing } from '../../lib/domain/workloads/unit-state.ts'

export type Endpoint = EndpointSlice['endpoints'][number]
export type Ports = NonNullable<EndpointSlice['ports']>
type ServicePort = NonNullable<Service['spec']['ports']>[number]

export interface Backend {
  readonly endpoint: Endpoint
  /** The Service's ports, resolved for this backend. */
  readonly ports: Ports
}

/** Returns undefined if the pod has no IPv4 address, has terminated or has lost its containers. */
export function backendOfPod(service: Readonly<Service>, pod: Readonly<Pod>): Backend | undefined {
  const { metadata, spec, status } = pod
  if (!status?.podIP || !isIPv4(status.podIP) || isTerminal(pod) || hasLostContainers(pod)) return undefined
  const isNamed = spec.hostname && spec.subdomain === service.metadata.name
  const named = servingPorts(pod).map(({ name, containerPort, protocol }) => ({ name, port: containerPort, protocol }))
  const { name, namespace = '', uid = '' } = metadata
  return {
    endpoint: {
      addresses: [status.podIP],
      conditions: conditionsOf(service, isReady(pod), Boolean(metadata.deletionTimestamp)),
      ...(isNamed && { hostname: spec.hostname }),
      ...(spec.nodeName && { nodeName: spec.nodeName }),
      targetRef: { kind: 'Pod', namespace, name, uid },
    },
    ports: portsOf(service, named),
  }
}

/** `address`: the address of the unit's machine in the pod network. */
export function backendOfUnit(
  service: Readonly<Service>,
  unit: Readonly<Unit>,
  address: string | undefined,
): Backend | undefined {
  const { metadata, spec, status, apiVersion } = unit
  const machine = status?.machineName
  if (!machine || address === undefined || !spec.ports?.length || status?.currentState !== 'launched') return undefined
  const { name, uid = '' } = metadata
  return {
    endpoint: {
      addresses: [address],
      conditions: conditionsOf(service, isServing(unit), isLeavingMachine(unit)),
      nodeName: machine,
      targetRef: { apiVersion, kind: 'Unit', name, uid },
    },
    // A unit shares its machine's ports with every other process, so only the declared ones are exposed.
    ports: portsOf(service, spec.ports).filter(({ port, protocol }) =>
      spec.ports?.some((declared) => declared.port === port && declared.protocol === protocol),
    ),
  }
}

/** A terminating backend is not ready, although it may still be serving. */
function conditionsOf({ spec }: Readonly<Service>, serving: boolean, terminating: boolean): Endpoint['conditions'] {
  const ready = spec.publishNotReadyAddresses === true || (serving && !terminating)
  return { ready, serving, terminating }
}

interface NamedPort {
  readonly name?: string | undefined
  readonly port: number
  readonly protocol: string
}

/** A Service port is omitted if the backend has no port with its target name. */
function portsOf({ spec }: Readonly<Service>, named: readonly NamedPort[]): Ports {
  return (spec.ports ?? []).flatMap(({ name = '', protocol, port, targetPort = port, appProtocol }: ServicePort) => {
    const found =
      typeof targetPort === 'number'
        ? targetPort
        : named.find((one) => one.name === targetPort && one.protocol === protocol)?.port
    return found === undefined ? [] : [{ name, port: found, protocol, ...(appProtocol && { appProtocol }) }]
  })
}
