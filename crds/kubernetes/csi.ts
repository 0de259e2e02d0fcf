/** The kinds that CSI drivers and their sidecars use. They are only stored, because no driver is called. */
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import type { ApiObject, Column, Kind, Violation } from '../kind/kind.ts'
import { LabelSelector, Quantity, StringMap } from '../kind/metadata.ts'
import { type Json, recordAt, recordsAt } from '../kind/record.ts'
import { checkLabelSelector } from './label-rules.ts'
import {
  all,
  distinct,
  driverName,
  exactlyOne,
  immutable,
  invalidIf,
  mandatory,
  notNegative,
  notNegativeQuantity,
  present,
  qualifiedName,
  ruleTable,
  subdomain,
} from './rules/table.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { AGE, CREATED_AT } from './shared/columns.ts'
import { atomic, atomicList, keyedList } from './shared/lists.ts'
import { required } from './shared/violations.ts'
import { cell, PersistentVolume } from './storage.ts'
import { CSI_STORED_ONLY } from './storage-classes.ts'

const COMMON = {
  group: 'storage.k8s.io',
  version: 'v1',
  storedOnly: CSI_STORED_ONLY,
  unconditionalUpdate: false,
} as const

const text = z.string().optional()

const NodeDriver = z.strictObject({
  name: z.string(),
  nodeID: z.string().describe('Name of the node in the storage system.'),
  topologyKeys: atomicList(z.string()).optional(),
  allocatable: z.strictObject({ count: z.int().optional() }).optional(),
})

const CSINode = defineBuiltIn({
  ...COMMON,
  kind: 'CSINode',
  plural: 'csinodes',
  scope: 'Cluster',
  returnsDeletedObject: true,
  description: 'The CSI drivers that are installed on a node. Stored, but not used.',
  fields: () => ({ spec: z.strictObject({ drivers: keyedList(NodeDriver, 'name') }) }),
  columns: [
    {
      name: 'Drivers',
      type: 'integer',
      jsonPath: '.spec.drivers',
      description: 'Number of drivers.',
      cell: ({ spec }) => recordsAt(spec, 'drivers').length,
    },
    AGE,
  ],
  check: (object, previous) => [...checkNodeDrivers(object), ...checkDriverUpdate(object, previous)],
})

const checkNodeDrivers = ruleTable({
  'spec.drivers': distinct('name'),
  'spec.drivers[].name': driverName,
  'spec.drivers[].nodeID': present,
  'spec.drivers[].topologyKeys': distinct(),
  'spec.drivers[].topologyKeys[]': qualifiedName,
  'spec.drivers[].allocatable.count': notNegative,
})

/** A driver can be added and removed, but not changed. */
function checkDriverUpdate({ spec }: ApiObject, previous: ApiObject | undefined): Violation[] {
  const stored = new Map(recordsAt(previous?.spec, 'drivers').map((driver) => [driver.name, driver]))
  return recordsAt(spec, 'drivers').flatMap((driver, at) => {
    const isChanged = stored.has(driver.name) && !isDeepStrictEqual(stored.get(driver.name), driver)
    return isChanged ? { path: ['spec', 'drivers', at], message: 'field is immutable' } : []
  })
}

const CSIStorageCapacity = defineBuiltIn({
  ...COMMON,
  kind: 'CSIStorageCapacity',
  plural: 'csistoragecapacities',
  scope: 'Namespaced',
  description: 'The space that a CSI driver has for a storage class on some nodes. Stored, but not used.',
  fields: () => ({
    storageClassName: z.string(),
    nodeTopology: atomic(LabelSelector).optional().describe('Nodes that can reach the storage.'),
    capacity: Quantity.optional(),
    maximumVolumeSize: Quantity.optional(),
  }),
  columns: [CREATED_AT],
  check: (object, previous) => [
    ...checkCapacity(object),
    ...immutable(object, previous, ['nodeTopology', 'storageClassName']),
  ],
})

const checkCapacity = ruleTable({
  nodeTopology: (path, selector) => checkLabelSelector(path, selector as Json | undefined),
  storageClassName: subdomain,
  capacity: notNegativeQuantity,
})

const VolumeError = z.strictObject({ time: z.string().nullish(), message: text, errorCode: z.int().optional() })

const ATTACHED: Column = {
  name: 'Attached',
  type: 'boolean',
  jsonPath: '.status.attached',
  description: 'Whether the attacher has reported success.',
  cell: (object) => recordAt(object, 'status')?.attached === true,
}

const VolumeAttachment = defineBuiltIn({
  ...COMMON,
  kind: 'VolumeAttachment',
  plural: 'volumeattachments',
  scope: 'Cluster',
  status: true,
  returnsDeletedObject: true,
  description: 'A request to a CSI driver to attach a volume to a node. Stored, but not used.',
  fields: () => ({
    spec: z.strictObject({
      attacher: z.string().describe('Name of the driver.'),
      nodeName: z.string(),
      source: z.strictObject({
        persistentVolumeName: text,
        inlineVolumeSpec: PersistentVolume.schema.shape.spec.optional(),
      }),
    }),
    status: z
      .strictObject({
        attached: z.boolean(),
        attachmentMetadata: StringMap.optional(),
        attachError: VolumeError.optional(),
        detachError: VolumeError.optional(),
      })
      .optional(),
  }),
  columns: [
    cell('Attacher', '.spec.attacher', 'Name of the driver.', (object) => recordAt(object, 'spec')?.attacher),
    cell(
      'PV',
      '.spec.source.persistentVolumeName',
      'Volume to attach.',
      ({ spec }) => recordAt(spec, 'source')?.persistentVolumeName,
    ),
    cell('Node', '.spec.nodeName', 'Node to attach it to.', (object) => recordAt(object, 'spec')?.nodeName),
    ATTACHED,
    AGE,
  ],
  applyDefaults: (object) => {
    object.status ??= { attached: false }
  },
  check: (object, previous) => [...checkAttachment(object), ...immutable(object, previous, ['spec'])],
})

const checkAttachment = ruleTable({
  'spec.attacher': driverName,
  'spec.nodeName': subdomain,
  'spec.source': exactlyOne('inlineVolumeSpec', 'persistentVolumeName'),
  'spec.source.persistentVolumeName': subdomain,
})

const VolumeAttributesClass = defineBuiltIn({
  ...COMMON,
  kind: 'VolumeAttributesClass',
  plural: 'volumeattributesclasses',
  shortNames: ['vac'],
  scope: 'Cluster',
  unconditionalUpdate: true,
  returnsDeletedObject: true,
  description: 'Volume settings that a CSI driver can change after provisioning. Stored, but not used.',
  fields: () => ({ driverName: z.string(), parameters: StringMap.optional() }),
  columns: [cell('DriverName', '.driverName', 'Name of the driver.', ({ driverName }) => driverName), AGE],
  check: (object, previous) => [
    ...checkAttributes(object),
    ...immutable(object, previous, ['driverName', 'parameters']),
  ],
})

const checkAttributes = ruleTable({
  driverName: mandatory((path, name, parent) => qualifiedName(path, String(name).toLowerCase(), parent)),
  parameters: all(
    (path, parameters) => (Object.keys(parameters ?? {}).length === 0 ? [required(...path)] : []),
    invalidIf((parameters) => Object.hasOwn(parameters as object, ''), 'a key cannot be empty'),
  ),
})

export const CSI: readonly Kind[] = [CSINode, CSIStorageCapacity, VolumeAttachment, VolumeAttributesClass]
