/** StorageClass and CSIDriver. */
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import type { ApiObject, Column, Kind, ObjectOf, Violation } from '../kind/kind.ts'
import { StringMap } from '../kind/metadata.ts'
import { recordAt, recordsAt } from '../kind/record.ts'
import { checkStorageClassFields } from './rules/storage.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { AGE, NONE } from './shared/columns.ts'
import { atomic, atomicList } from './shared/lists.ts'
import { pathSegment } from './shared/names.ts'
import { oneOf, required } from './shared/violations.ts'
import { cell } from './storage.ts'

const text = z.string().optional()
const flag = z.boolean().optional()
const Texts = atomicList(z.string()).optional()

const DEFAULT_CLASS = 'storageclass.kubernetes.io/is-default-class'

export const StorageClass = defineBuiltIn({
  group: 'storage.k8s.io',
  version: 'v1',
  kind: 'StorageClass',
  plural: 'storageclasses',
  shortNames: ['sc'],
  scope: 'Cluster',
  returnsDeletedObject: true,
  description: 'Describes how a class of volumes is provisioned.',
  fields: () => ({
    provisioner: z.string().describe('Provisioner that creates the volumes.'),
    parameters: StringMap.optional(),
    reclaimPolicy: text,
    mountOptions: Texts,
    allowVolumeExpansion: flag,
    volumeBindingMode: text,
    allowedTopologies: atomicList(
      atomic(
        z.strictObject({
          matchLabelExpressions: atomicList(
            z.strictObject({ key: z.string(), values: atomicList(z.string()) }),
          ).optional(),
        }),
      ),
    ).optional(),
  }),
  columns: [
    {
      name: 'Name',
      type: 'string',
      jsonPath: '.metadata.name',
      description: 'Name of the object.',
      cell: ({ metadata }) => metadata.name + (metadata.annotations?.[DEFAULT_CLASS] === 'true' ? ' (default)' : ''),
    },
    {
      name: 'Provisioner',
      type: 'string',
      jsonPath: '.provisioner',
      description: 'Provisioner that creates the volumes.',
    },
    cell(
      'ReclaimPolicy',
      '.reclaimPolicy',
      'What happens to a volume after its claim is deleted.',
      ({ reclaimPolicy }) => reclaimPolicy,
    ),
    cell(
      'VolumeBindingMode',
      '.volumeBindingMode',
      'When volumes are provisioned and bound.',
      ({ volumeBindingMode: mode }) => mode,
    ),
    {
      name: 'AllowVolumeExpansion',
      type: 'string',
      jsonPath: '.allowVolumeExpansion',
      description: 'Whether volumes can be expanded.',
      cell: ({ allowVolumeExpansion }) => String(allowVolumeExpansion === true),
    },
    AGE,
  ],
  applyDefaults: (object) => setDefaults(object, { reclaimPolicy: 'Delete', volumeBindingMode: 'Immediate' }),
  ratcheted: checkStorageClassFields,
  check: (object, previous) => [
    ...(object.provisioner === '' ? [required('provisioner')] : []),
    ...oneOf(['reclaimPolicy'], object.reclaimPolicy, ['Delete', 'Retain']),
    ...oneOf(['volumeBindingMode'], object.volumeBindingMode, ['Immediate', 'WaitForFirstConsumer']),
    ...['provisioner', 'parameters', 'reclaimPolicy', 'volumeBindingMode']
      .filter((field) => previous && !isDeepStrictEqual(previous[field], object[field]))
      .map((field): Violation => {
        const message = 'updates to this field are forbidden.'
        return { path: [field], message, reason: 'FieldValueForbidden' }
      }),
  ],
})

export const CSI_STORED_ONLY = 'is stored, but CSI drivers are not supported yet'

const CSIDriver = defineBuiltIn({
  group: 'storage.k8s.io',
  version: 'v1',
  kind: 'CSIDriver',
  plural: 'csidrivers',
  scope: 'Cluster',
  checkName: pathSegment,
  returnsDeletedObject: true,
  description: 'Capabilities and requirements of a CSI driver. Stored, but not used.',
  storedOnly: CSI_STORED_ONLY,
  fields: () => ({
    spec: z.strictObject({
      attachRequired: flag,
      podInfoOnMount: flag,
      volumeLifecycleModes: Texts,
      storageCapacity: flag,
      fsGroupPolicy: text,
      tokenRequests: atomicList(
        z.strictObject({ audience: z.string(), expirationSeconds: z.int().optional() }),
      ).optional(),
      requiresRepublish: flag,
      seLinuxMount: flag,
      nodeAllocatableUpdatePeriodSeconds: z.int().optional(),
    }),
  }),
  columns: [
    yesNo('AttachRequired', 'attachRequired'),
    yesNo('PodInfoOnMount', 'podInfoOnMount'),
    yesNo('StorageCapacity', 'storageCapacity'),
    {
      name: 'TokenRequests',
      type: 'string',
      jsonPath: '.spec.tokenRequests',
      description: 'Audiences of the tokens that the driver requests.',
      cell: ({ spec }) =>
        recordsAt(spec, 'tokenRequests')
          .map(({ audience }) => String(audience))
          .join(',') || '<unset>',
    },
    yesNo('RequiresRepublish', 'requiresRepublish'),
    {
      name: 'Modes',
      type: 'string',
      jsonPath: '.spec.volumeLifecycleModes',
      description: 'Supported volume lifecycle modes.',
      cell: ({ spec }) => String(recordAt({ spec }, 'spec')?.volumeLifecycleModes ?? NONE),
    },
    AGE,
  ],
  applyDefaults: (object) =>
    setDefaults(recordAt(object, 'spec'), {
      attachRequired: true,
      podInfoOnMount: false,
      storageCapacity: false,
      fsGroupPolicy: 'ReadWriteOnceWithFSType',
      volumeLifecycleModes: ['Persistent'],
      requiresRepublish: false,
      seLinuxMount: false,
    }),
})

function yesNo(name: string, field: string): Column {
  const read = (object: ApiObject) => String(recordAt(object, 'spec')?.[field] === true)
  return { name, type: 'boolean', jsonPath: `.spec.${field}`, description: `Value of spec.${field}.`, cell: read }
}

export type StorageClass = ObjectOf<typeof StorageClass>

export const STORAGE_CLASSES: readonly Kind[] = [StorageClass, CSIDriver]
