/** The input and the result of planning `restore --all`. */
import type { BackupSource, VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import type { PersistentVolumeClaim, StatefulSet } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import type { CheckedCopies } from './check-copies.ts'

export interface Inventory extends CheckedCopies {
  readonly backups: readonly Readonly<VolumeBackup>[]
  readonly claims: readonly PersistentVolumeClaim[]
  readonly statefulSets?: readonly StatefulSet[]
  readonly units: readonly Unit[]
  readonly machines: readonly Machine[]
}

export type Decision =
  | { readonly do: 'restore'; readonly backup: Readonly<VolumeBackup>; readonly target: BackupSource }
  /** `ask` is for data that is or may be lost, and that only the user can deal with. */
  | { readonly do: 'skip' | 'ask'; readonly reason: string }
