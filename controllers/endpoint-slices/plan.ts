/**
 * Plans the writes to a Service's slices. An endpoint stays in its slice, so a change to one pod rewrites one slice.
 * Pure.
 */

import type { EndpointSlice } from '../../crds/kubernetes/index.ts'
import { sameJson } from '../../lib/encoding/same-json.ts'
import type { Backend, Endpoint, Ports } from './backends.ts'

/** Endpoints with the same ports and address type, which can share a slice. */
export interface Group {
  readonly addressType: string
  readonly ports: Ports
  readonly endpoints: readonly Endpoint[]
}

export interface Content extends Group {
  readonly labels: Readonly<Record<string, string>>
}

export type Action =
  | { readonly do: 'create'; readonly content: Content }
  | { readonly do: 'update'; readonly slice: Readonly<EndpointSlice>; readonly content: Content }
  | { readonly do: 'delete'; readonly slice: Readonly<EndpointSlice> }

export interface DesiredSlices {
  readonly groups: readonly Group[]
  readonly labels: Readonly<Record<string, string>>
}

/** The Kubernetes default, which clients such as kube-proxy expect. */
const MAX_ENDPOINTS = 100

/** A Service without endpoints gets an empty slice, which shows that it was reconciled. */
const EMPTY: Group = { addressType: 'IPv4', ports: [], endpoints: [] }

export function groupEndpoints(backends: readonly Backend[]): Group[] {
  if (backends.length === 0) return [EMPTY]
  return backends.map(({ endpoint, ports }) => ({ addressType: 'IPv4', ports, endpoints: [endpoint] }))
}

function merged(groups: readonly Group[]): Group[] {
  const byKey = new Map<string, Group & { readonly endpoints: Endpoint[] }>()
  for (const group of groups) {
    const key = keyOf(group)
    const same = byKey.get(key)
    if (same) same.endpoints.push(...group.endpoints)
    else byKey.set(key, { ...group, endpoints: [...group.endpoints] })
  }
  return [...byKey.values()]
}

/** `slices`: those managed by this controller. Creates and updates precede deletions. */
export function plan(wanted: DesiredSlices, slices: readonly Readonly<EndpointSlice>[]): Action[] {
  const { labels } = wanted
  const groups = merged(wanted.groups)
  const free = new Set(slices)
  const take = (fits: (slice: Readonly<EndpointSlice>) => boolean) => {
    const taken = [...free].filter(fits)
    for (const slice of taken) free.delete(slice)
    return taken
  }
  const own = groups.map((group) => take((slice) => keyOf(slice) === keyOf(group)))
  const actions = groups.flatMap((group, at) => {
    // When the ports change for all endpoints, reuse the slice so that the Service is never without endpoints.
    const [before] = own[at]?.length === 0 ? [...free].filter((slice) => slice.addressType === group.addressType) : []
    if (before) free.delete(before)
    return fill(group, before ? [before] : (own[at] ?? []), labels)
  })
  const removals = [...free].map((slice) => ({ do: 'delete', slice }) as const)
  return [...actions.filter((action) => action.do !== 'delete'), ...actions.filter(isRemoval), ...removals]
}

const isRemoval = (action: Action) => action.do === 'delete'

function keyOf({ addressType, ports = [] }: Pick<EndpointSlice, 'addressType' | 'ports'>): string {
  return JSON.stringify([
    addressType,
    ...ports.map(({ name, port, protocol, appProtocol }) => [name, port, protocol, appProtocol]),
  ])
}

const idOf = ({ targetRef, addresses }: Endpoint) => targetRef?.uid || addresses.join()

interface SliceDraft {
  readonly slice?: Readonly<EndpointSlice>
  readonly endpoints: Endpoint[]
}

function fill(group: Group, slices: readonly Readonly<EndpointSlice>[], labels: DesiredSlices['labels']): Action[] {
  const missing = new Map(group.endpoints.map((endpoint) => [idOf(endpoint), endpoint]))
  const fillings: SliceDraft[] = slices.map((slice) => ({
    slice,
    endpoints: slice.endpoints.flatMap((endpoint) => {
      const now = missing.get(idOf(endpoint))
      missing.delete(idOf(endpoint))
      return now ?? []
    }),
  }))
  const rest = [...missing.values()]
  while (rest.length > 0) {
    const open = fillings.filter(({ endpoints }) => endpoints.length < MAX_ENDPOINTS)
    const fullest = open.toSorted((one, other) => other.endpoints.length - one.endpoints.length)[0]
    const filling = fullest ?? { endpoints: [] }
    if (fullest === undefined) fillings.push(filling)
    filling.endpoints.push(...rest.splice(0, MAX_ENDPOINTS - filling.endpoints.length))
  }
  if (fillings.length === 0) fillings.push({ endpoints: [] })
  const isEmpty = group.endpoints.length === 0
  return fillings.flatMap(({ slice, endpoints }, at): Action[] => {
    const content = { addressType: group.addressType, ports: group.ports, endpoints, labels }
    if (slice === undefined) return [{ do: 'create', content }]
    if (endpoints.length === 0 && !(isEmpty && at === 0)) return [{ do: 'delete', slice }]
    return sliceMatches(slice, content) ? [] : [{ do: 'update', slice, content }]
  })
}

function sliceMatches(slice: Readonly<EndpointSlice>, content: Content): boolean {
  const { endpoints, labels } = content
  return (
    keyOf(slice) === keyOf(content) && sameJson(slice.endpoints, endpoints) && sameJson(slice.metadata.labels, labels)
  )
}
