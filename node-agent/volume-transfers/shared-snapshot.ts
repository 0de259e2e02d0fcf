/** Checks that the members of a replicated database can all start from the files of one member. */
import { haveSameTemplate, withOrdinal } from '../../crds/backup/replica-backups.ts'
import type { VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { ETCD_DATABASE, findDataFile, GALERA_STATE } from '../backups/database-files.ts'

/** Rejects if they cannot, which fails the group before it switches. Resolves with a warning if a manual step remains. */
export async function checkSharedSnapshot(
  directory: string,
  snapshotID: string,
  { metadata, spec, status }: Pick<VolumeTransfer, 'metadata' | 'spec' | 'status'>,
): Promise<string | undefined> {
  const { claimName = '', group } = spec
  // The transfer that the user created has no group.
  const claimNames = group?.claimNames ?? Object.keys(status?.memberMachines ?? {})
  const isShared = claimNames.some((name) => name !== claimName && haveSameTemplate(name, claimName))
  if (!isShared) return undefined

  const database = await findDataFile(directory, ETCD_DATABASE)
  if (database !== undefined) {
    const first = `pvc/${metadata.namespace}/${withOrdinal(claimName, 0)}`
    throw new Error(
      'the backup contains the identity of one etcd member, which the others cannot share; ' +
        `run "flotilla volume restore ${first} --snapshot ${snapshotID} --as etcd-backup", ` +
        `download that claim with "flotilla volume export", run "etcdutl snapshot restore ${database} --skip-hash-check" ` +
        `with the name and peer URL of the first member, and upload the result with "flotilla volume import ${first} --from DIR"`,
    )
  }
  const state = await findDataFile(directory, GALERA_STATE)
  if (state === undefined) return undefined
  return (
    'warning: Galera will not start until you bootstrap it; delete gvwstate.dat on all members, ' +
    `then set "safe_to_bootstrap: 1" in ${state} of the first one, and start it with --wsrep-new-cluster`
  )
}
