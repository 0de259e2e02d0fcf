/** The keys of volumes, their claims and the transfers of their data. */
import { annotation, finalizer, identifier, type KeyDeclaration } from './declaration.ts'

export const DIRECTORY_PROVISIONER = 'flotilla.dev/folders'
export const DIRECTORY_MACHINE = 'flotilla.dev/folder-on'
/** Release 0.1.0 sets none. */
export const DIRECTORY_STATE = 'flotilla.dev/directory'
export const BINDING_MODE = 'flotilla.dev/volume-binding-mode'
export const SAME_MACHINE_AS = 'flotilla.dev/same-machine-as'
export const NAMESPACE_UID = 'flotilla.dev/namespace-uid'
export const USED_BYTES = 'flotilla.dev/used-bytes'
export const PINNED_TO = 'flotilla.dev/pinned-to'
export const SHARED_PATH = 'flotilla.dev/shared-path'
/** A later drain or rollout may leave pods on only one machine. */
export const USED_ON_SEVERAL = 'flotilla.dev/used-on-several-machines'
export const SCRATCH = 'flotilla.dev/scratch'
export const DELETED_IN_USE = 'flotilla.dev/deleted-in-use'
/** Unlike the DataCopy, it outlives the namespace. */
export const RELEASE_TIME = 'flotilla.dev/release-time'
export const KEEP_UNTIL = 'flotilla.dev/keep-until'
export const PREVIOUS_RECLAIM_POLICY = 'flotilla.dev/previous-reclaim-policy'
export const HELD_BY = 'flotilla.dev/held-by'
export const REPLACED_BY = 'flotilla.dev/replaced-by'
export const REPLACED_VOLUME = 'flotilla.dev/replaced-volume'
/** It outlasts the VolumeTransfer. */
export const DATA_REPLACED_AT = 'flotilla.dev/data-replaced-at'
export const SWITCHED_TOGETHER = 'flotilla.dev/switched-together'
export const RESTORED_FROM = 'flotilla.dev/restored-from'
export const SUPERSEDED_BY = 'flotilla.dev/superseded-by'
export const NEWER_COPY = 'flotilla.dev/newer-copy'
export const SOLE_REQUEST = 'flotilla.dev/sole-request'
export const REQUESTED_BY = 'flotilla.dev/drain-request'
export const SEPARATION = 'flotilla.dev/separation'
export const SUPERSEDED_BY_TRANSFER = 'flotilla.dev/superseded-by'
export const TRANSFER_FINALIZER = 'flotilla.dev/volume-transfer'

// biome-ignore lint/complexity/noExcessiveLinesPerFunction: a table
export function declareVolumeKeys(): KeyDeclaration[] {
  return [
    identifier(
      DIRECTORY_PROVISIONER,
      {
        on: ['StorageClass', 'PersistentVolumeClaim', 'PersistentVolume'],
        writers: ['user', 'controller'],
        isPublic: true,
      },
      'The provisioner and CSI driver of volumes that are directories on machines.',
    ),
    annotation(
      DIRECTORY_MACHINE,
      { on: ['PersistentVolume'], writers: ['controller'], value: 'name', undo: 'keep' },
      'The machine that stores the directory.',
    ),
    annotation(
      DIRECTORY_STATE,
      {
        on: ['PersistentVolume'],
        writers: ['controller', 'agent'],
        value: ['Pending', 'Created', 'Missing', 'Removed'],
        undo: 'forget',
      },
      'The state of the directory, which the agent creates only while it is `Pending`.',
    ),
    annotation(
      BINDING_MODE,
      { on: ['PersistentVolumeClaim'], writers: ['controller'], value: ['WaitForFirstConsumer'], undo: 'forget' },
      "The binding mode of the claim's class, for the scheduler.",
    ),
    annotation(
      SAME_MACHINE_AS,
      { on: ['PersistentVolumeClaim'], writers: ['user', 'command'], value: 'list', undo: 'restore', isPublic: true },
      'Claims of the same namespace; this one is provisioned beside the first that has a volume.',
    ),
    annotation(
      NAMESPACE_UID,
      { on: ['PersistentVolume'], writers: ['server', 'controller'], value: 'uid', undo: 'keep' },
      'The namespace in which the volume was last bound, because a later one may have the same name.',
    ),
    annotation(
      USED_BYTES,
      {
        on: ['PersistentVolume', 'PersistentVolumeClaim'],
        writers: ['agent', 'controller'],
        value: 'integer',
        undo: 'forget',
        isPublic: true,
      },
      'The measured disk usage of the volume, which is copied to its claim.',
    ),
    annotation(
      PINNED_TO,
      { on: ['PersistentVolume'], writers: ['controller'], value: 'name', undo: 'keep', isPublic: true },
      'The machine that has the data, if the node affinity also admits machines that lack it.',
    ),
    annotation(
      SHARED_PATH,
      { on: ['PersistentVolume'], writers: ['user'], value: 'boolean', undo: 'restore', isPublic: true },
      'Declares that the path has the same data on every machine, so the volume is not pinned.',
    ),
    annotation(
      USED_ON_SEVERAL,
      { on: ['PersistentVolume'], writers: ['controller'], value: 'boolean', undo: 'keep', isPublic: true },
      'Pods have used this `ReadWriteMany` volume on several machines at once, so it stays unpinned.',
    ),
    annotation(
      SCRATCH,
      {
        on: ['PersistentVolumeClaim', 'Namespace'],
        writers: ['user'],
        value: 'boolean',
        undo: 'restore',
        isPublic: true,
      },
      'The data is erased with the claim, even if the claim is deleted while in use.',
    ),
    annotation(
      SCRATCH,
      { on: ['PersistentVolume'], writers: ['server'], value: 'uid', undo: 'keep' },
      'The deleted claim whose data was scratch data.',
    ),
    annotation(
      DELETED_IN_USE,
      { on: ['PersistentVolume'], writers: ['server', 'controller'], value: 'uid', undo: 'keep' },
      'The claim that was deleted while in use, so that the volume is retained at its release.',
    ),
    annotation(
      RELEASE_TIME,
      { on: ['PersistentVolume'], writers: ['controller'], value: 'time', undo: 'keep' },
      'When the pods of a claim that was deleted in use had stopped.',
    ),
    annotation(
      KEEP_UNTIL,
      { on: ['PersistentVolume'], writers: ['controller'], value: 'time', undo: 'forget' },
      'When the source of a move, or the volume of a claim that was deleted in use, expires.',
    ),
    annotation(
      PREVIOUS_RECLAIM_POLICY,
      { on: ['PersistentVolume'], writers: ['controller'], value: 'text', undo: 'forget' },
      'The reclaim policy that a retained volume gets back in a revert.',
    ),
    annotation(
      HELD_BY,
      { on: ['PersistentVolume', 'Unit'], writers: ['controller'], value: 'uid', undo: 'forget' },
      'The VolumeTransfer that is replacing the data, which no workload may start to use.',
    ),
    annotation(
      REPLACED_BY,
      { on: ['PersistentVolume'], writers: ['controller'], value: 'name', undo: 'forget' },
      'The volume that has replaced this one.',
    ),
    annotation(
      REPLACED_VOLUME,
      { on: ['PersistentVolumeClaim'], writers: ['controller'], value: 'name', undo: 'forget' },
      "The claim's previous volume; a write that sets it may change the otherwise immutable `volumeName`.",
    ),
    annotation(
      DATA_REPLACED_AT,
      { on: ['PersistentVolumeClaim'], writers: ['controller'], value: 'time', undo: 'forget', isPublic: true },
      "The time of the claim's latest restore, import, revert or reset.",
    ),
    annotation(
      SWITCHED_TOGETHER,
      { on: ['PersistentVolume'], writers: ['controller'], value: 'list', undo: 'keep' },
      'The volumes that one switchover replaced and that are reverted together, each as `CLAIM=VOLUME`.',
    ),
    annotation(
      RESTORED_FROM,
      { on: ['PersistentVolume'], writers: ['command', 'controller'], value: 'text', undo: 'keep' },
      '`REVISION@TIME`: the server was restored at that time, from a backup of that store revision.',
    ),
    annotation(
      SUPERSEDED_BY,
      { on: ['PersistentVolume'], writers: ['agent', 'user'], value: 'text', undo: 'keep' },
      "`VOLUME@MACHINE`: the volume that replaced this one after the server's backup was taken.",
    ),
    annotation(
      NEWER_COPY,
      { on: ['PersistentVolume', 'PersistentVolumeClaim'], writers: ['controller'], value: 'name', undo: 'forget' },
      "A DataCopy that was in use after the server's backup was taken; pods wait for a decision on it.",
    ),
    annotation(
      SOLE_REQUEST,
      {
        on: ['VolumeTransfer'],
        writers: ['user', 'command', 'controller'],
        value: 'boolean',
        undo: 'none',
        isPublic: true,
      },
      "The client creates no transfers for the application's other claims, so the controller adds them at once.",
    ),
    annotation(
      REQUESTED_BY,
      { on: ['VolumeTransfer'], writers: ['controller'], value: 'text', undo: 'none' },
      '`MACHINE_UID/ID` of the drain request that created the transfer.',
    ),
    annotation(
      SEPARATION,
      { on: ['VolumeTransfer'], writers: ['controller'], value: 'boolean', undo: 'none' },
      'Marks the move of a database replica that cannot start because its volume is beside another member.',
    ),
    annotation(
      SUPERSEDED_BY_TRANSFER,
      { on: ['VolumeTransfer'], writers: ['controller'], value: 'name', undo: 'none' },
      'The later attempt because of which this failure is no longer a problem.',
    ),
    finalizer(
      TRANSFER_FINALIZER,
      { on: ['VolumeTransfer'], writers: ['controller'] },
      'Keeps a transfer until the controller has cleaned up after it.',
    ),
  ]
}
