/** The name of a claim's data or a Unit's state. Imports only types, so that the console can use it. */
import type { BackupSource } from './volume-backup.ts'

/** `pvc/NAMESPACE/NAME` or `unit/NAME`. Commands accept it, and snapshots are tagged with it. */
export function sourceKey({ kind, namespace, name }: BackupSource): string {
  return kind === 'Unit' ? `unit/${name}` : `pvc/${namespace}/${name}`
}
