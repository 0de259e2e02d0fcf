/** The kinds of dynamic resource allocation. They are only stored, and a pod that refers to a claim is not scheduled. */
import * as z from 'zod'
import type { ApiObject, Kind } from '../../kind/kind.ts'
import { ObjectMeta } from '../../kind/metadata.ts'
import { recordAt, recordsAt } from '../../kind/record.ts'
import { immutable } from '../rules/table.ts'
import { defineBuiltIn } from '../shared/built-in.ts'
import { AGE } from '../shared/columns.ts'
import { cell } from '../storage.ts'
import { checkClaimSpec, checkClaimStatus, checkDeviceClassSpec, checkResourceSlice } from './rules.ts'
import { DeviceClassSpec, ResourceClaimSpec, ResourceClaimStatus, ResourceSliceSpec } from './schemas.ts'

const COMMON = {
  group: 'resource.k8s.io',
  version: 'v1',
  returnsDeletedObject: true,
  storedOnly: 'is stored, but devices are not allocated: a pod with spec.resourceClaims is not scheduled',
} as const

const DeviceClass = defineBuiltIn({
  ...COMMON,
  kind: 'DeviceClass',
  plural: 'deviceclasses',
  scope: 'Cluster',
  generation: true,
  description: 'A category of devices that claims can request. Stored, but not used.',
  fields: () => ({ spec: DeviceClassSpec }),
  columns: [AGE],
  check: ({ spec }) => checkDeviceClassSpec(spec, ['spec']),
})

const ResourceClaim = defineBuiltIn({
  ...COMMON,
  kind: 'ResourceClaim',
  plural: 'resourceclaims',
  scope: 'Namespaced',
  status: true,
  description: 'A request for devices. Stored, but never allocated.',
  fields: () => ({ spec: ResourceClaimSpec, status: ResourceClaimStatus.optional() }),
  columns: [cell('State', '.status', 'Whether the claim is allocated and reserved.', stateText), AGE],
  applyDefaults: (object) => {
    applyClaimDefaults(object.spec)
    object.status ??= {}
  },
  check: (object, previous) => [
    ...checkClaimSpec(object.spec, ['spec']),
    ...checkClaimStatus(object.status, ['status']),
    ...immutable(object, previous, ['spec']),
  ],
})

function applyClaimDefaults(spec: unknown): void {
  for (const request of recordsAt(recordAt(spec, 'devices'), 'requests'))
    for (const choice of [recordAt(request, 'exactly'), ...recordsAt(request, 'firstAvailable')]) {
      if (choice === undefined) continue
      choice.allocationMode ||= 'ExactCount'
      if (choice.allocationMode === 'ExactCount') choice.count ||= 1
    }
}

function stateText({ metadata, status }: ApiObject): string {
  const states = [
    metadata.deletionTimestamp && 'deleted',
    recordAt(status, 'allocation') && 'allocated',
    recordsAt(status, 'reservedFor').length > 0 && 'reserved',
  ]
  return states.filter(Boolean).join(',') || 'pending'
}

const ResourceClaimTemplate = defineBuiltIn({
  ...COMMON,
  kind: 'ResourceClaimTemplate',
  plural: 'resourceclaimtemplates',
  scope: 'Namespaced',
  description: 'A template for the ResourceClaims of pods. Stored, but no claim is created from it.',
  fields: () => ({ spec: z.strictObject({ metadata: ObjectMeta.optional(), spec: ResourceClaimSpec }) }),
  columns: [AGE],
  applyDefaults: ({ spec }) => applyClaimDefaults(recordAt(spec, 'spec')),
  check: (object, previous) => [
    ...checkClaimSpec(recordAt(object.spec, 'spec'), ['spec', 'spec']),
    ...immutable(object, previous, ['spec']),
  ],
})

const ResourceSlice = defineBuiltIn({
  ...COMMON,
  kind: 'ResourceSlice',
  plural: 'resourceslices',
  scope: 'Cluster',
  generation: true,
  description: 'Devices that a driver offers. Stored, but not used.',
  selectableFields: ['spec.nodeName', 'spec.driver'],
  fields: () => ({ spec: ResourceSliceSpec }),
  columns: [
    cell('Node', '.spec.nodeName', 'Node that has the devices.', (object) => recordAt(object, 'spec')?.nodeName),
    cell('Driver', '.spec.driver', 'Name of the driver.', (object) => recordAt(object, 'spec')?.driver),
    cell('Pool', '.spec.pool.name', 'Pool that the devices belong to.', ({ spec }) => recordAt(spec, 'pool')?.name),
    AGE,
  ],
  check: (object, previous) => [
    ...checkResourceSlice(object),
    ...immutable(object, previous, ['spec.pool.name', 'spec.driver', 'spec.nodeName']),
  ],
})

export const DEVICES: readonly Kind[] = [DeviceClass, ResourceClaim, ResourceClaimTemplate, ResourceSlice]
