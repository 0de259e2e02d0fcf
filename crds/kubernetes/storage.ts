/** PersistentVolume and PersistentVolumeClaim. */
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import { REPLACED_VOLUME } from '../keys/volumes.ts'
import type { ApiObject, Column, Kind, ObjectOf, Violation } from '../kind/kind.ts'
import { LabelSelector, ObjectMeta, Quantity, StringMap } from '../kind/metadata.ts'
import { quantityNumber } from '../kind/quantity.ts'
import { recordAt } from '../kind/record.ts'
import { NodeSelector } from './pod/placement.ts'
import { checkClaimFields, checkVolumeFields } from './rules/storage.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { AGE } from './shared/columns.ts'
import { atomic, atomicList } from './shared/lists.ts'
import { CoreConditions, ObjectReference } from './shared/references.ts'
import { oneOf, required, unsupported } from './shared/violations.ts'

const text = z.string().optional()
const flag = z.boolean().optional()
const Texts = atomicList(z.string()).optional()
const Quantities = z.record(z.string(), Quantity).optional()
const SecretReference = atomic(z.strictObject({ name: text, namespace: text })).optional()
/** A cloud provider or legacy volume source, stored without validation. */
const Foreign = z.record(z.string(), z.unknown()).optional()

const sources = {
  hostPath: z.strictObject({ path: z.string(), type: z.string().default('') }).optional(),
  local: z.strictObject({ path: z.string(), fsType: text }).optional(),
  nfs: z.strictObject({ server: z.string(), path: z.string(), readOnly: flag }).optional(),
  csi: z
    .strictObject({
      driver: z.string(),
      volumeHandle: z.string(),
      readOnly: flag,
      fsType: text,
      volumeAttributes: StringMap.optional(),
      controllerPublishSecretRef: SecretReference,
      nodeStageSecretRef: SecretReference,
      nodePublishSecretRef: SecretReference,
      controllerExpandSecretRef: SecretReference,
      nodeExpandSecretRef: SecretReference,
    })
    .optional(),
  awsElasticBlockStore: Foreign,
  azureDisk: Foreign,
  azureFile: Foreign,
  cephfs: Foreign,
  cinder: Foreign,
  fc: Foreign,
  flexVolume: Foreign,
  flocker: Foreign,
  gcePersistentDisk: Foreign,
  glusterfs: Foreign,
  iscsi: Foreign,
  photonPersistentDisk: Foreign,
  portworxVolume: Foreign,
  quobyte: Foreign,
  rbd: Foreign,
  scaleIO: Foreign,
  storageos: Foreign,
  vsphereVolume: Foreign,
}
const SOURCES = Object.keys(sources)
const POLICIES = ['Delete', 'Recycle', 'Retain']
const MODES: ReadonlyMap<string, string> = new Map([
  ['ReadWriteOnce', 'RWO'],
  ['ReadOnlyMany', 'ROX'],
  ['ReadWriteMany', 'RWX'],
  ['ReadWriteOncePod', 'RWOP'],
])
const VOLUME_MODES = ['Block', 'Filesystem']

export const PersistentVolume = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'PersistentVolume',
  plural: 'persistentvolumes',
  shortNames: ['pv'],
  scope: 'Cluster',
  status: true,
  returnsDeletedObject: true,
  description: 'Storage that exists independently of any pod.',
  fields: () => ({
    spec: z.strictObject({
      ...sources,
      capacity: Quantities,
      accessModes: Texts,
      claimRef: ObjectReference.optional(),
      persistentVolumeReclaimPolicy: text,
      storageClassName: text,
      mountOptions: Texts,
      volumeMode: text,
      nodeAffinity: z.strictObject({ required: NodeSelector.optional() }).optional(),
      volumeAttributesClassName: text,
    }),
    status: z.strictObject({ phase: text, message: text, reason: text, lastPhaseTransitionTime: text }).optional(),
  }),
  columns: [
    cell('Capacity', '.spec.capacity', 'Size of the volume.', ({ spec }) => recordAt(spec, 'capacity')?.storage),
    cell('Access Modes', '.spec.accessModes', 'How the volume can be mounted.', ({ spec }) => modesText(spec)),
    cell(
      'Reclaim Policy',
      '.spec.persistentVolumeReclaimPolicy',
      'What happens to the volume after its claim is deleted.',
      (pv) => recordAt(pv, 'spec')?.persistentVolumeReclaimPolicy,
    ),
    cell('Status', '.status.phase', 'Available, Bound, Released …', phaseText),
    cell('Claim', '.spec.claimRef', 'Claim that the volume is bound to.', ({ spec }) => {
      const claim = recordAt(spec, 'claimRef')
      return claim && `${String(claim.namespace)}/${String(claim.name)}`
    }),
    cell(
      'StorageClass',
      '.spec.storageClassName',
      'Name of the StorageClass.',
      (pv) => recordAt(pv, 'spec')?.storageClassName,
    ),
    cell(
      'VolumeAttributesClass',
      '.spec.volumeAttributesClassName',
      'Name of the VolumeAttributesClass.',
      (pv) => recordAt(pv, 'spec')?.volumeAttributesClassName ?? '<unset>',
    ),
    cell(
      'Reason',
      '.status.reason',
      'Reason for the current phase.',
      ({ status }) => recordAt({ status }, 'status')?.reason,
    ),
    AGE,
    {
      ...cell('VolumeMode', '.spec.volumeMode', 'Filesystem or Block.', (pv) => recordAt(pv, 'spec')?.volumeMode),
      priority: 1,
    },
  ],
  applyDefaults: (object) => {
    setDefaults(recordAt(object, 'spec'), { persistentVolumeReclaimPolicy: 'Retain', volumeMode: 'Filesystem' })
    object.status ??= { phase: 'Pending' }
  },
  check: checkVolume,
  ratcheted: (volume) => [...checkNfs(recordAt(volume.spec, 'nfs'), ['spec', 'nfs']), ...checkVolumeFields(volume)],
})

export function checkNfs(nfs: Record<string, unknown> | undefined, path: Violation['path']): Violation[] {
  if (nfs === undefined) return []
  const missing = ['server', 'path'].filter((field) => !nfs[field]).map((field) => required(...path, field))
  const isRelative = nfs.path && !String(nfs.path).startsWith('/')
  return isRelative ? [...missing, { path: [...path, 'path'], message: 'must be an absolute path' }] : missing
}

function checkVolume(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const spec = recordAt(object, 'spec') ?? {}
  const given = SOURCES.filter((source) => source in spec)
  const violations = [...checkModes(spec, ['spec']), ...checkAmount(recordAt(spec, 'capacity'), ['spec', 'capacity'])]
  violations.push(...checkExclusive(object, previous))
  if (recordAt(spec, 'capacity') === undefined) violations.push(required('spec', 'capacity'))
  if (given.length === 0) violations.push({ ...required('spec'), message: 'must specify a volume type' })
  for (const source of given.slice(1))
    violations.push({
      path: ['spec', source],
      message: 'may not specify more than 1 volume type',
      reason: 'FieldValueForbidden',
    })
  if (given[0] === 'local' && spec.nodeAffinity === undefined)
    violations.push({ ...required('spec', 'nodeAffinity'), message: 'Local volume requires node affinity' })
  violations.push(...oneOf(['spec', 'persistentVolumeReclaimPolicy'], spec.persistentVolumeReclaimPolicy, POLICIES))
  violations.push(...oneOf(['spec', 'volumeMode'], spec.volumeMode, VOLUME_MODES))
  const before = recordAt(previous, 'spec')
  if (before && SOURCES.some((source) => !isDeepStrictEqual(before[source], spec[source])))
    violations.push({
      path: ['spec', 'persistentvolumesource'],
      message: 'spec.persistentvolumesource is immutable after creation',
      reason: 'FieldValueForbidden',
    })
  return violations
}

const TypedReference = { apiGroup: text, kind: z.string(), name: z.string() }

const ClaimSpec = z.strictObject({
  accessModes: Texts,
  resources: z.strictObject({ requests: Quantities, limits: Quantities }).optional(),
  selector: atomic(LabelSelector).optional(),
  storageClassName: text,
  volumeMode: text,
  volumeName: text,
  dataSource: atomic(z.strictObject(TypedReference)).optional(),
  dataSourceRef: z.strictObject({ ...TypedReference, namespace: text }).optional(),
  volumeAttributesClassName: text,
})

const ClaimStatus = z.strictObject({
  phase: text,
  accessModes: Texts,
  capacity: Quantities,
  conditions: CoreConditions.optional(),
  allocatedResources: Quantities,
  allocatedResourceStatuses: StringMap.optional(),
  currentVolumeAttributesClassName: text,
  modifyVolumeStatus: z.strictObject({ status: z.string(), targetVolumeAttributesClassName: text }).optional(),
})

/** The template from which a StatefulSet or an `ephemeral` volume creates a claim for each pod. */
export const PersistentVolumeClaimTemplate = z.strictObject({
  apiVersion: text,
  kind: text,
  metadata: ObjectMeta.optional(),
  spec: ClaimSpec.optional(),
  status: ClaimStatus.optional(),
})

export const PersistentVolumeClaim = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'PersistentVolumeClaim',
  plural: 'persistentvolumeclaims',
  shortNames: ['pvc'],
  scope: 'Namespaced',
  status: true,
  returnsDeletedObject: true,
  description: 'A request for persistent storage.',
  fields: () => ({ spec: ClaimSpec.default({}), status: ClaimStatus.optional() }),
  columns: [
    cell('Status', '.status.phase', 'Pending, Bound or Lost.', phaseText),
    cell(
      'Volume',
      '.spec.volumeName',
      'Volume that the claim is bound to.',
      (claim) => recordAt(claim, 'spec')?.volumeName,
    ),
    cell(
      'Capacity',
      '.status.capacity',
      'Size of the bound volume.',
      ({ status }) => recordAt(status, 'capacity')?.storage,
    ),
    cell('Access Modes', '.status.accessModes', 'How the volume can be mounted.', ({ status }) => modesText(status)),
    cell(
      'StorageClass',
      '.spec.storageClassName',
      'Name of the StorageClass.',
      (claim) => recordAt(claim, 'spec')?.storageClassName,
    ),
    cell(
      'VolumeAttributesClass',
      '.spec.volumeAttributesClassName',
      'Name of the VolumeAttributesClass.',
      (claim) => recordAt(claim, 'spec')?.volumeAttributesClassName ?? '<unset>',
    ),
    AGE,
    {
      ...cell('VolumeMode', '.spec.volumeMode', 'Filesystem or Block.', (claim) => recordAt(claim, 'spec')?.volumeMode),
      priority: 1,
    },
  ],
  applyDefaults: (object) => {
    setDefaults(recordAt(object, 'spec'), { volumeMode: 'Filesystem' })
    object.status ??= { phase: 'Pending' }
  },
  check: (object, previous) => [
    ...checkClaimSpec(recordAt(object, 'spec') ?? {}),
    ...checkClaimChange(object, previous),
    ...checkExclusive(object, previous),
  ],
  ratcheted: checkClaimFields,
})

/** Objects that were stored with such modes stay updatable. */
function checkExclusive(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const modes = recordAt(object, 'spec')?.accessModes
  if (!Array.isArray(modes) || isDeepStrictEqual(modes, recordAt(previous, 'spec')?.accessModes)) return []
  if (!modes.includes('ReadWriteOncePod') || new Set(modes).size === 1) return []
  const message = 'may not use ReadWriteOncePod with other access modes'
  return [{ path: ['spec', 'accessModes'], message, reason: 'FieldValueForbidden' }]
}

export function checkClaimSpec(spec: Record<string, unknown>, at: Violation['path'] = ['spec']): Violation[] {
  const requests = recordAt(recordAt(spec, 'resources'), 'requests')
  const path = [...at, 'resources']
  return [
    ...checkModes(spec, at),
    ...(requests?.storage === undefined ? [required(...path, 'requests', 'storage')] : []),
    ...checkAmount(requests, [...path, 'requests']),
    ...oneOf([...at, 'volumeMode'], spec.volumeMode ?? 'Filesystem', VOLUME_MODES),
  ]
}

/** Only the size, and a volume name or class that was unset, may change. A VolumeTransfer replaces the volume. */
function checkClaimChange(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  if (previous === undefined) return []
  const fixed = (claim: ApiObject) => {
    const {
      resources: _size,
      volumeAttributesClassName: _class,
      volumeName: _volume,
      ...rest
    } = recordAt(claim, 'spec') ?? {}
    return rest
  }
  const { volumeName: before, storageClassName } = recordAt(previous, 'spec') ?? {}
  const isReplaced = object.metadata.annotations?.[REPLACED_VOLUME] === before
  const isMoved = before !== undefined && !isReplaced && before !== recordAt(object, 'spec')?.volumeName
  const isClassed = storageClassName === undefined && before === undefined
  const allowed = { ...fixed(previous), ...(isClassed && { storageClassName: fixed(object).storageClassName }) }
  if (!isMoved && isDeepStrictEqual(plain(allowed), plain(fixed(object)))) return []
  const message =
    'spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims'
  return [{ path: ['spec'], message, reason: 'FieldValueForbidden' }]
}

/** Drops undefined fields. */
const plain = (spec: object) => Object.fromEntries(Object.entries(spec).filter(([, value]) => value !== undefined))

function checkModes(spec: Record<string, unknown>, path: Violation['path']): Violation[] {
  const modes = Array.isArray(spec.accessModes) ? spec.accessModes : []
  if (modes.length === 0)
    return [{ ...required(...path, 'accessModes'), message: 'at least 1 access mode is required' }]
  const bad = modes.find((mode) => !MODES.has(String(mode)))
  return bad === undefined ? [] : [{ ...unsupported([...path, 'accessModes'], [...MODES.keys()].sort()), value: bad }]
}

function checkAmount(amounts: Record<string, unknown> | undefined, path: Violation['path']): Violation[] {
  if (amounts?.storage === undefined || quantityNumber(amounts.storage) > 0) return []
  return [{ path: [...path, 'storage'], message: 'must be greater than zero' }]
}

export function cell(
  name: string,
  jsonPath: string,
  description: string,
  read: (object: ApiObject) => unknown,
): Column {
  return { name, type: 'string', jsonPath, description, cell: (object) => String(read(object) ?? '') }
}

function modesText(owner: unknown): string {
  const modes = recordAt({ owner }, 'owner')?.accessModes
  return Array.isArray(modes) ? modes.map((mode) => MODES.get(String(mode)) ?? mode).join(',') : ''
}

function phaseText(object: ApiObject): unknown {
  return object.metadata.deletionTimestamp ? 'Terminating' : recordAt(object, 'status')?.phase
}

export type PersistentVolume = ObjectOf<typeof PersistentVolume>
export type PersistentVolumeClaim = ObjectOf<typeof PersistentVolumeClaim>

export const VOLUMES: readonly Kind[] = [PersistentVolume, PersistentVolumeClaim]
