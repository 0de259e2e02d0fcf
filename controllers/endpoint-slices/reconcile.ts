/** Reconciles the slices and Endpoints of one Service. */

import type { ApiObject } from '../../crds/kind/kind.ts'
import type { EndpointSlice, Endpoints, Service } from '../../crds/kubernetes/index.ts'
import { SERVICE_NAME_LABEL } from '../../crds/kubernetes/well-known-keys.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import type { Batching } from '../../lib/controller/batching.ts'
import { DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { controllerUid } from '../../lib/domain/workloads/owner-references.ts'
import type { MutationCache } from '../mutation-cache.ts'
import type { Backend } from './backends.ts'
import { maxBatchDelayMs } from './batching.ts'
import { buildEndpoints, endpointsMatch, hasLostAddress, isMirrored, mirrorEndpoints } from './legacy-endpoints.ts'
import { type Action, type Group, groupEndpoints, plan } from './plan.ts'
import { type WriterOptions, writeEndpoints, writeSlice } from './writer.ts'

export interface ServiceReconcilerOptions {
  readonly client: WriterOptions['client']
  readonly getService: (key: string) => Readonly<Service> | undefined
  readonly backendsOf: (service: Readonly<Service>) => readonly Backend[]
  readonly slices: MutationCache<EndpointSlice>
  readonly legacyEndpoints: MutationCache<Endpoints>
  readonly batching: Batching
}

const AT_ONCE = 8
const MANAGED_BY = 'endpointslice.kubernetes.io/managed-by'
const HEADLESS = 'service.kubernetes.io/headless'
/** The managed-by values that Kubernetes uses. Clients identify slices by them. */
const FROM_SELECTOR = 'endpointslice-controller.k8s.io'
const FROM_ENDPOINTS = 'endpointslicemirroring-controller.k8s.io'

/** Key of the Service that the slice belongs to. */
export function serviceOf({ metadata }: Readonly<EndpointSlice>): string | undefined {
  const name = metadata.labels?.[SERVICE_NAME_LABEL]
  return name && `${metadata.namespace}/${name}`
}

/** Returns undefined if the user manages the Service's endpoints. */
export function selectorOf({ spec }: Readonly<Service>): Readonly<Record<string, string>> | undefined {
  const { type, selector = {} } = spec
  return type === 'ExternalName' || Object.keys(selector).length === 0 ? undefined : selector
}

export function createServiceReconciler(options: ServiceReconcilerOptions): Reconcile {
  const { client, getService, backendsOf, slices, legacyEndpoints, batching } = options
  return async ({ name: key }, { signal }) => {
    const service = getService(key)
    const classic = legacyEndpoints.get(key)
    const isSelecting = service !== undefined && selectorOf(service) !== undefined
    const planSlices = (owner: Readonly<ApiObject>, by: string, groups: readonly Group[]): Action[] => {
      const isHeadless = service?.spec.clusterIP === 'None'
      const labels = { ...owner.metadata.labels, ...(isHeadless && { [HEADLESS]: '' }), ...markOf(key, by) }
      // A recreated Service has a new uid, so the slices of its predecessor are deleted.
      const [own, left] = partition(slicesManagedBy(by), (slice) => controllerUid(slice) === owner.metadata.uid)
      return [...plan({ groups, labels }, own), ...left.map((slice) => ({ do: 'delete', slice }) as const)]
    }
    const write = (owner: Readonly<ApiObject>, actions: readonly Action[]): Promise<void> =>
      forEachConcurrently(actions, AT_ONCE, (one) => writeSlice({ client, sliceCache: slices, signal }, owner, one))
    const slicesManagedBy = (by: string) =>
      slices.childrenOf(key).filter(({ metadata }) => metadata.labels?.[MANAGED_BY] === by)
    const syncSelected = async (service: Readonly<Service>): Promise<void> => {
      const backends = backendsOf(service)
      const actions = planSlices(service, FROM_SELECTOR, groupEndpoints(backends))
      const replacesMirror = slicesManagedBy(FROM_ENDPOINTS).length > 0
      const canWait = actions.length > 0 && !replacesMirror && !hasLostAddress(classic, backends)
      const maxDelayMs = canWait ? maxBatchDelayMs(service, slicesManagedBy(FROM_SELECTOR), backends) : 0
      if (batching.postpone(key, maxDelayMs)) return
      await write(service, actions)
      // Pods that have changed during that write would otherwise cost a second write of the Endpoints.
      const mayHaveChanged = actions.length > 0 && getService(key) === service
      const content = buildEndpoints(service, mayHaveChanged ? backendsOf(service) : backends)
      const isOwn = classic !== undefined && controllerUid(classic) === service.metadata.uid
      if (!(isOwn && endpointsMatch(classic, content)))
        legacyEndpoints.recordWrite(await writeEndpoints({ client, signal }, service, classic, content))
    }
    if (isSelecting) await syncSelected(service)
    else batching.forget(key)
    const isMirror = service !== undefined && !isSelecting && classic !== undefined && isMirrored(classic)
    if (isMirror) await write(classic, planSlices(classic, FROM_ENDPOINTS, mirrorEndpoints(classic)))
    else if (service && slicesManagedBy(FROM_ENDPOINTS).length > 0)
      await write(service, planSlices(service, FROM_ENDPOINTS, []))
    return DONE
  }
}

function partition<T>(all: readonly T[], holds: (one: T) => boolean): readonly [T[], T[]] {
  return [all.filter(holds), all.filter((one) => !holds(one))]
}

function markOf(key: string, by: string) {
  return { [SERVICE_NAME_LABEL]: key.slice(key.indexOf('/') + 1), [MANAGED_BY]: by }
}
