/** What is behind a Service, one by one: how a pod or a unit is reached, and whether it wants callers now. Pure. */
import type { EndpointSlice, Pod, Service } from '../../crds/core/index.ts'
import type { Unit } from '../../crds/unit.ts'
import { isServing } from '../../lib/unit-state.ts'
import { isReady, isTerminal } from '../pod-state.ts'

export type Endpoint = EndpointSlice['endpoints'][number]
export type Ports = NonNullable<EndpointSlice['ports']>
type ServicePort = NonNullable<Service['spec']['ports']>[number]

export interface Backend {
  readonly endpoint: Endpoint
  /** Where the ports of the Service lead to here. */
  readonly ports: Ports
}

/** Undefined where nobody can be sent to it: it has no address yet, or has ended. */
export function backendOfPod(service: Readonly<Service>, pod: Readonly<Pod>): Backend | undefined {
  const { metadata, spec, status } = pod
  if (!status?.podIP || isTerminal(pod)) return undefined
  const isNamed = spec.hostname && spec.subdomain === service.metadata.name
  const named = spec.containers.flatMap(({ ports = [] }) =>
    ports.map(({ name, containerPort, protocol }) => ({ name, port: containerPort, protocol })),
  )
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

/** `address`: that of its machine in the fleet's network. */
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
      conditions: conditionsOf(service, isServing(unit), Boolean(metadata.deletionTimestamp)),
      nodeName: machine,
      targetRef: { apiVersion, kind: 'Unit', name, uid },
    },
    // A unit shares its machine's ports with every other process, so only the declared ones are exposed.
    ports: portsOf(service, spec.ports).filter(({ port, protocol }) =>
      spec.ports?.some((declared) => declared.port === port && declared.protocol === protocol),
    ),
  }
}

/** Nobody new is sent to what is ending, though it may still serve. */
function conditionsOf({ spec }: Readonly<Service>, serving: boolean, terminating: boolean): Endpoint['conditions'] {
  const ready = spec.publishNotReadyAddresses === true || (serving && !terminating)
  return { ready, serving, terminating }
}

interface NamedPort {
  readonly name?: string | undefined
  readonly port: number
  readonly protocol: string
}

/** What has no port of the name that is asked for is not reached by that port. */
function portsOf({ spec }: Readonly<Service>, named: readonly NamedPort[]): Ports {
  return (spec.ports ?? []).flatMap(({ name = '', protocol, port, targetPort = port, appProtocol }: ServicePort) => {
    const found =
      typeof targetPort === 'number'
        ? targetPort
        : named.find((one) => one.name === targetPort && one.protocol === protocol)?.port
    return found === undefined ? [] : [{ name, port: found, protocol, ...(appProtocol && { appProtocol }) }]
  })
}
