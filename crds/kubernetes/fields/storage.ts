/** The fields of claims, PersistentVolumes and StorageClasses. controllers/persistent-volumes binds and provisions them. */

import { DIRECTORY_PROVISIONER } from '../../keys/volumes.ts'
import { type Json, recordAt } from '../../kind/record.ts'
import { STORAGE_DRIVERS } from '../pod/unsupported.ts'
import { LABEL_SELECTOR, NODE_SELECTOR, TEMPLATE_METADATA } from './shared.ts'
import { type Field, type FieldTable, honored, honoredExcept, honoredWithNote, ignored, object } from './table.ts'

const VOLUME_MODE = honoredExcept({
  values: 'Block',
  when: (mode) => mode === 'Block',
  consequence: 'pods that use the volume will not start',
  blocksPod: true,
})

/** A source without a kind means "none". */
function dataSource(...fields: readonly string[]): Field {
  const hasKind = (source: unknown) => Boolean((source as Json).kind)
  const cloning = honoredExcept(
    {
      values: 'cloning or restoring a volume',
      when: (source, { parent }) => hasKind(source) && !parent.volumeName,
      consequence: 'the claim stays Pending, and pods that use it will not start',
      blocksPod: true,
    },
    {
      values: 'filling the volume in volumeName',
      when: (source, { parent }) => hasKind(source) && Boolean(parent.volumeName),
      consequence: 'nothing is copied into the volume',
    },
  )
  return { ...cloning, fields: honored('apiGroup', 'kind', 'name', ...fields) }
}

/** Whether the claim can get a directory of the built-in class, which is the default unless another was chosen. */
function mayGetDirectory({ storageClassName = 'local-path', volumeName, selector }: Json): boolean {
  return storageClassName === 'local-path' && !volumeName && !selector
}

export const CLAIM_SPEC: FieldTable = {
  ...honored('storageClassName', 'volumeName'),
  accessModes: honoredExcept({
    values: 'sharing a local-path volume between machines',
    isPerEntry: true,
    when: (mode, { parent }) => (mode === 'ReadWriteMany' || mode === 'ReadOnlyMany') && mayGetDirectory(parent),
    consequence:
      'with that class, all pods that use the claim run on one machine; bind it to an nfs volume to spread them',
  }),
  resources: object({
    requests: honoredWithNote('The size selects a volume, but is not enforced.'),
    limits: { limitations: [{ isPerEntry: true, consequence: 'the size of a volume is not enforced' }] },
  }),
  selector: { fields: LABEL_SELECTOR, note: 'The claim waits for an existing volume that matches.' },
  volumeMode: VOLUME_MODE,
  dataSource: dataSource(),
  dataSourceRef: dataSource('namespace'),
  volumeAttributesClassName: ignored('no attributes are applied, and no new volume is provisioned for the claim'),
}

/** Every claim gets this finalizer. */
const CLAIM_PROTECTION = 'kubernetes.io/pvc-protection'

/** As in Kubernetes, the type and the status of a template are not copied. */
export const CLAIM_TEMPLATE: FieldTable = {
  ...honored('apiVersion', 'kind'),
  metadata: object({
    ...TEMPLATE_METADATA,
    finalizers: honoredExcept({
      values: 'a custom finalizer',
      isPerEntry: true,
      when: (finalizer) => finalizer !== CLAIM_PROTECTION,
      consequence: 'the claims are created without it',
    }),
  }),
  spec: object(CLAIM_SPEC),
  status: object({
    ...honored('phase', 'accessModes', 'capacity', 'allocatedResources', 'allocatedResourceStatuses'),
    ...honored('currentVolumeAttributesClassName'),
    conditions: object({
      ...honored('type', 'status', 'reason', 'message', 'observedGeneration'),
      ...honored('lastProbeTime', 'lastTransitionTime', 'lastUpdateTime', 'lastHeartbeatTime'),
    }),
    modifyVolumeStatus: object(honored('status', 'targetVolumeAttributesClassName')),
  }),
}

const NOT_MOUNTED = 'pods that mount the volume will not start; use hostPath, local or nfs'
const isProvisioned = (spec: Json) => recordAt(spec, 'csi')?.driver === DIRECTORY_PROVISIONER
const SECRET_REFS = ['controllerPublish', 'controllerExpand', 'nodeStage', 'nodePublish', 'nodeExpand']
const NO_DRIVER = ignored('no CSI driver receives it')
const UNSUPPORTED_TYPE = ignored(NOT_MOUNTED)

export const PERSISTENT_VOLUME_SPEC: FieldTable = {
  ...honored('capacity', 'accessModes', 'storageClassName'),
  claimRef: object(honored('apiVersion', 'kind', 'namespace', 'name', 'uid', 'resourceVersion', 'fieldPath')),
  nodeAffinity: object({ required: NODE_SELECTOR }),
  hostPath: object(honored('path', 'type')),
  local: object({
    ...honored('path'),
    fsType: ignored('the path must be a directory; format and mount a disk on the machine'),
  }),
  nfs: object(honored('server', 'path', 'readOnly')),
  csi: object({
    driver: honoredExcept({
      values: `a driver other than ${DIRECTORY_PROVISIONER}`,
      when: (driver) => driver !== DIRECTORY_PROVISIONER,
      consequence: NOT_MOUNTED,
    }),
    ...honored('volumeHandle'),
    readOnly: honoredExcept({
      values: 'true',
      when: (isReadOnly) => isReadOnly === true,
      consequence: "pods can write to the volume; set readOnly in the pod's volume",
    }),
    fsType: NO_DRIVER,
    volumeAttributes: NO_DRIVER,
    ...Object.fromEntries(SECRET_REFS.map((use) => [`${use}SecretRef`, NO_DRIVER])),
  }),
  ...Object.fromEntries(STORAGE_DRIVERS.filter((type) => type !== 'gitRepo').map((type) => [type, UNSUPPORTED_TYPE])),
  persistentVolumeReclaimPolicy: honoredExcept(
    {
      values: 'deleting a volume that Flotilla did not provision',
      when: (policy, { parent }) => policy === 'Delete' && !isProvisioned(parent),
      consequence: 'the volume and its files are retained',
    },
    {
      values: 'Recycle',
      when: (policy) => policy === 'Recycle',
      consequence: 'the volume and its files are retained',
    },
  ),
  mountOptions: honoredExcept({
    values: 'an option for a volume other than nfs',
    when: (_, { parent }) => parent.nfs === undefined,
    consequence: 'the directory is used as the machine has mounted it',
  }),
  volumeMode: VOLUME_MODE,
  volumeAttributesClassName: ignored('no attributes are applied'),
}

const FOR_OTHER_PROVISIONERS = honoredExcept({
  values: `a value for ${DIRECTORY_PROVISIONER}`,
  when: (value, { parent }) => parent.provisioner === DIRECTORY_PROVISIONER && Object.keys(value as Json).length > 0,
  consequence: 'a volume is a directory on the machine of its first pod',
})

export const STORAGE_CLASS: FieldTable = {
  ...honored('reclaimPolicy'),
  provisioner: honoredWithNote(
    `With a name other than \`${DIRECTORY_PROVISIONER}\`, claims wait for an existing volume.`,
  ),
  volumeBindingMode: honoredWithNote(
    'A directory is provisioned once its first pod is scheduled, also with `Immediate`.',
  ),
  allowVolumeExpansion: honoredWithNote('The claim of a directory can always grow, because its size is not enforced.'),
  parameters: FOR_OTHER_PROVISIONERS,
  mountOptions: FOR_OTHER_PROVISIONERS,
  allowedTopologies: { ...FOR_OTHER_PROVISIONERS, fields: { matchLabelExpressions: object(honored('key', 'values')) } },
}
