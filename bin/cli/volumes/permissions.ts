/** The permissions of the volume commands that write more than once. */
import type { BackupSource } from '../../../crds/backup/volume-backup.ts'
import { TRANSFERS, UNITS } from '../../../lib/client/resources.ts'
import type { ResourcePermission } from '../../../lib/domain/operations/client/permissions.ts'

/** To create a transfer into `target`, and to follow it. */
export function transferPermissions({ kind, name, namespace }: BackupSource): ResourcePermission[] {
  const transfers = { group: TRANSFERS.group, resource: TRANSFERS.plural, namespace }
  const permissions = ['create', 'get', 'list'].map((verb) => ({ ...transfers, verb }))
  const updateUnit = { verb: 'update', group: UNITS.group, resource: UNITS.plural, name }
  return kind === 'Unit' ? [...permissions, updateUnit] : permissions
}
