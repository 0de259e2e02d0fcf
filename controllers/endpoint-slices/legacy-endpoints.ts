/** The legacy Endpoints API: generated for legacy clients, and mirrored to slices if a user wrote the object. Pure. */
import { isIPv6 } from 'node:net'
import type { Endpoints, Service } from '../../crds/kubernetes/index.ts'
import { checkSpecialAddress } from '../../crds/subnet/endpoint-address.ts'
import { sameJson } from '../../lib/encoding/same-json.ts'
import type { Backend } from './backends.ts'
import type { Group } from './plan.ts'

type Subset = NonNullable<Endpoints['subsets']>[number]

/** Marks generated Endpoints, as in Kubernetes. */
const MANAGED_BY = 'endpoints.kubernetes.io/managed-by'
const HEADLESS = 'service.kubernetes.io/headless'
/** Kubernetes truncates at this size and sets the over-capacity annotation. */
const MAX_ADDRESSES = 1_000
const OVER_CAPACITY = 'endpoints.kubernetes.io/over-capacity'

export interface EndpointsContent {
  readonly labels: Readonly<Record<string, string>>
  readonly annotations: Readonly<Record<string, string>>
  readonly subsets: readonly Subset[]
}

export function buildEndpoints(service: Readonly<Service>, backends: readonly Backend[]): EndpointsContent {
  const shown = backends.filter(({ endpoint }) => !endpoint.conditions?.terminating || endpoint.conditions.ready)
  const subsets = new Map<string, Subset>()
  for (const { endpoint, ports } of shown.slice(0, MAX_ADDRESSES)) {
    const key = JSON.stringify(ports)
    const subset: Subset = subsets.get(key) ?? { ...(ports.length > 0 && { ports: ports.map(portOf) }) }
    const { addresses, hostname, nodeName, targetRef, conditions } = endpoint
    const address = { ip: addresses[0] ?? '', ...(hostname && { hostname }), ...(nodeName && { nodeName }), targetRef }
    const field = conditions?.ready ? 'addresses' : 'notReadyAddresses'
    subset[field] ??= []
    subset[field].push(address)
    subsets.set(key, subset)
  }
  return {
    labels: {
      ...service.metadata.labels,
      [MANAGED_BY]: 'endpoint-controller',
      ...(service.spec.clusterIP === 'None' && { [HEADLESS]: '' }),
    },
    annotations: shown.length > MAX_ADDRESSES ? { [OVER_CAPACITY]: 'truncated' } : {},
    subsets: [...subsets.values()].map(sorted),
  }
}

function portOf({ name, ...port }: Backend['ports'][number]) {
  return { ...port, port: port.port ?? 0, ...(name && { name }) }
}

function sorted({ addresses, notReadyAddresses, ...rest }: Subset): Subset {
  const byAddress = (one: { readonly ip: string }, other: { readonly ip: string }) => (one.ip < other.ip ? -1 : 1)
  return {
    ...rest,
    ...(addresses && { addresses: addresses.toSorted(byAddress) }),
    ...(notReadyAddresses && { notReadyAddresses: notReadyAddresses.toSorted(byAddress) }),
  }
}

export function endpointsMatch({ metadata, subsets = [] }: Readonly<Endpoints>, content: EndpointsContent): boolean {
  const { [OVER_CAPACITY]: cut } = metadata.annotations ?? {}
  return (
    sameJson(subsets, content.subsets) &&
    sameJson(metadata.labels, content.labels) &&
    cut === content.annotations[OVER_CAPACITY]
  )
}

/** Whether the Endpoints list an address as ready that no longer is. */
export function hasLostAddress(stored: Readonly<Endpoints> | undefined, backends: readonly Backend[]): boolean {
  const ready = new Set(backends.flatMap(({ endpoint }) => (endpoint.conditions?.ready ? endpoint.addresses : [])))
  return (stored?.subsets ?? []).some(({ addresses = [] }) => addresses.some(({ ip }) => !ready.has(ip)))
}

const SKIP = 'endpointslice.kubernetes.io/skip-mirror'
const LEADER = 'control-plane.alpha.kubernetes.io/leader'

/** Whether a user wrote them, for a Service without a selector. */
export function isMirrored({ metadata }: Readonly<Endpoints>): boolean {
  const { labels = {}, annotations = {} } = metadata
  return !(MANAGED_BY in labels) && labels[SKIP] !== 'true' && !(LEADER in annotations)
}

export function mirrorEndpoints({ subsets = [] }: Readonly<Endpoints>): Group[] {
  return subsets.flatMap(({ addresses = [], notReadyAddresses = [], ports = [] }) => {
    const endpoints = [
      ...addresses.map((address) => ({ address, ready: true })),
      ...notReadyAddresses.map((address) => ({ address, ready: false })),
    ].filter(({ address }) => checkSpecialAddress(address.ip) === undefined)
    return ['IPv4', 'IPv6'].flatMap((addressType) => {
      const own = endpoints.filter(({ address }) => isIPv6(address.ip) === (addressType === 'IPv6'))
      if (own.length === 0) return []
      return {
        addressType,
        ports: ports.map(({ name = '', ...port }) => ({ name, ...port })),
        endpoints: own.map(({ address: { ip, hostname, nodeName, targetRef }, ready }) => ({
          addresses: [ip],
          conditions: { ready },
          ...(hostname && { hostname }),
          ...(nodeName && { nodeName }),
          ...(targetRef && { targetRef }),
        })),
      }
    })
  })
}
