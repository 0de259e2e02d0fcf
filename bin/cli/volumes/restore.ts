/** `flotilla volume restore`. */

import { REPOSITORY_SECRET } from '../../../crds/backup/backup-repository.ts'
import {
  findReceiverName,
  isBackupOf,
  isReplicaBackup,
  listRestorableSources,
} from '../../../crds/backup/replica-backups.ts'
import { type BackupSource, sourceFor, sourceKey, type VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import type { VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { CLAIMS, SECRETS, UNITS, VOLUME_BACKUPS } from '../../../lib/client/resources.ts'
import type { Choice } from '../../../lib/domain/backups/default-backup.ts'
import { isDump } from '../../../lib/domain/backups/empty-backups.ts'
import { listCaptureRisks } from '../../../lib/domain/backups/restore-risks.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { listObjects, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import { hasPermission, permissionFor } from '../../../lib/domain/operations/client/permissions.ts'
import { DUMP_FILE } from '../../../lib/domain/restic/snapshots.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { parseSinceMs } from '../journal/since.ts'
import { CONTROLLER_WAIT_MS, listBackups, namesStatefulSet, resolveSource } from './backups.ts'
import { BackupNotFoundError, chooseBackup, findSet } from './choose-backup.ts'
import { readCopiesIfAllowed } from './copies.ts'
import { findGlobalInstances } from './lost-volumes.ts'
import { ensureNamespace } from './namespace.ts'
import { finishReplacement } from './replaced-data.ts'
import { describeSharedMachines } from './shared-machines.ts'
import { createTransfer, haveSucceeded, runTransfers, type TransferRequest } from './transfers.ts'
import { type ConsentOptions, confirmRestore } from './unnamed-claims.ts'

export interface RestoreOptions extends ConsentOptions {
  readonly namespace?: string
  readonly to?: string
  readonly at?: string
  readonly snapshot?: string
  readonly as?: string
  readonly allowPartial?: boolean
  readonly timeout: string
}

type Backup = Readonly<VolumeBackup>

interface Selection extends Choice {
  /** The backups to restore, starting with the chosen one. */
  readonly set: readonly Backup[]
}

export async function restore(session: Session, word: string, options: RestoreOptions): Promise<number> {
  const { out } = session
  const timeoutMs = parseTimeoutMs(options.timeout)
  const source = await resolveSource(session, word, options.namespace)
  const { backup, set, note, skipsNewest } = await selectBackups(session, source, options)
  // The server warns about the chosen backup, but does not know which one was skipped. A refusal has no warnings.
  if (note && (skipsNewest || isReplicaBackup(backup) || !(await hasFeature(session, 'DataWarnings'))))
    out.note(printable(`warning: ${note}`))
  const isUnitState = source.kind === 'Unit' && !isDump(backup)
  const target = isUnitState
    ? await findTargetUnit(session, backup, options)
    : await findTargetClaim(session, source, backup, options)
  if (!isUnitState && options.as === undefined) {
    const named = namesStatefulSet(session, word) ? listRestorableSources(backup) : [target.name]
    await confirmRestore(session, backup, { namespace: target.namespace, named }, options)
  }
  const transfers = await restoreSet(session, set, target, options)
  if (transfers === undefined) return 1
  if (options.dryRun) return 0

  const exitCode = await finishReplacement(session, transfers, timeoutMs)
  if (isDump(backup)) out.note(describeRestoredDump(target))
  const { setMembers = [], snapshotTime } = backup.status ?? {}
  for (const name of setMembers.filter((member) => !set.some(({ spec }) => spec.source.name === member))) {
    const command = `flotilla volume restore ${sourceKey({ ...source, name })} --at ${snapshotTime} --as NAME`
    out.note(printable(`to copy another claim of the application from the same instant: ${command}`))
  }
  return exitCode
}

/** Restores the first backup into `target`, and the others into their own claims. Resolves with undefined on failure. */
export async function restoreSet(
  session: Session,
  set: readonly Backup[],
  target: BackupSource,
  { to, allowPartial, dryRun, snapshot }: RestoreOptions,
): Promise<VolumeTransfer[] | undefined> {
  const { out } = session
  const requests: TransferRequest[] = []
  const [chosen] = set
  if (chosen === undefined) return []
  for (const backup of set) {
    const name = backup === chosen ? target.name : findReceiverName(backup.spec.source.name, chosen, target.name)
    const receiver = { ...target, name }
    const { snapshotTime, machineName } = backup.status ?? {}
    const action = dryRun ? 'would restore' : 'restoring'
    await out.line(
      printable(`${sourceKey(receiver)}: ${action} the backup of ${snapshotTime}, taken on ${machineName}`),
    )
    if (!(await hasFeature(session, 'DataWarnings'))) listCaptureRisks(backup).forEach(out.warn)
    const spec = { backupName: backup.metadata.name, machineName: to, allowPartial }
    requests.push({ target: receiver, spec, acceptsEmpty: snapshot !== undefined })
  }
  if (dryRun) {
    if (requests[0]) await fetchWarnings(session, requests[0])
    return []
  }
  // Controllers that record no copies would restore only the requested claim, so they get the whole group.
  const needsGroup =
    requests.length > 1 && !isReplicaBackup(chosen) && !(await readCopiesIfAllowed(session, target))?.length
  const transfers = await runTransfers(session, needsGroup ? requests : requests.slice(0, 1))
  if (!haveSucceeded(transfers)) return undefined
  if (transfers.length < requests.length)
    throw new Error(
      `an older controller has restored only ${sourceKey(target)}; finish "flotilla upgrade", then restore it again`,
    )
  describeSharedMachines(transfers).forEach(out.warn)
  return transfers
}

/** A dry run also works for a viewer, and if the namespace is gone. */
async function fetchWarnings(session: Session, request: TransferRequest): Promise<void> {
  try {
    await createTransfer(session, { ...request, isDryRun: true })
  } catch (error) {
    if (!isApiError(error, 403, 404)) throw error
    session.out.warn(`the server has not checked this restore: ${error.message}`)
  }
}

/** Recreates the namespace if it was deleted, and waits for the controllers to list the backups in it. */
async function selectBackups(session: Session, source: BackupSource, options: RestoreOptions): Promise<Selection> {
  const { api, out, signal } = session
  const atMs = options.at === undefined ? undefined : parseSinceMs(options.at, Date.now())
  if (atMs !== undefined) out.note(`looking for the last backup up to ${new Date(atMs).toISOString()}`)
  const copies = await readCopiesIfAllowed(session, source)
  const select = (backups: readonly Backup[]): Selection => {
    const choice = chooseBackup(backups, source, { atMs, snapshot: options.snapshot, copies })
    return { ...choice, set: options.as ? [choice.backup] : findSet(backups, choice.backup) }
  }
  if (options.dryRun) return select(await listBackups(session, source.namespace))

  const { namespace } = source
  const remainingMs = CONTROLLER_WAIT_MS - (await ensureNamespace(session, namespace))
  const read = async (): Promise<readonly Backup[]> =>
    (await listObjects(api, VOLUME_BACKUPS, { namespace, signal })).items
  const isNamespaceNew = remainingMs > 0
  if (!isNamespaceNew) return select(await read())
  return await follow(session, {
    subject: 'the backups of the new namespace',
    read,
    check: (backups) => {
      try {
        return select(backups)
      } catch (error) {
        if (error instanceof BackupNotFoundError) return undefined
        throw error
      }
    },
    describe: () => 'the namespace is new; waiting for its backups to be read from the repository',
    timeoutMs: remainingMs,
    onTimeout: select,
  })
}

async function findTargetClaim(
  session: Session,
  source: BackupSource,
  backup: Backup,
  options: RestoreOptions,
): Promise<BackupSource> {
  const { api, signal } = session
  const { namespace } = source
  const name = options.as?.replace(/^pvc\//, '')
  if (name === undefined) {
    if (!isDump(backup)) return source
    const advice = await describeDumpAccess(session, backup)
    throw new Error(`the backup is a dump, which cannot replace the files; ${advice}`)
  }
  if (await readObjectIfExists(api, CLAIMS, name, { namespace, signal }))
    throw new Error(`pvc/${name} already exists in the namespace ${namespace}; choose another name for --as`)
  if (isBackupOf(backup, { ...source, name }) && listRestorableSources(backup).length > 1)
    throw new Error(`pvc/${name} is restored together with its application; omit --as, or choose another name`)
  return sourceFor({ namespace, name })
}

function describeRestoredDump(claim: BackupSource): string {
  const command = `flotilla volume export ${sourceKey(claim)} --to - | tar -xO ./${DUMP_FILE}`
  return `${sourceKey(claim)} has the file "${DUMP_FILE}"; to print it here, run: ${command}`
}

async function describeDumpAccess(session: Session, { status }: Backup): Promise<string> {
  const advice = 'restore it into a new claim with --as NAME'
  const mayRunRestic = await hasPermission(session, permissionFor('get', SECRETS, REPOSITORY_SECRET))
  if (!mayRunRestic) return advice
  return `${advice}, or to print it here, run: flotilla backups restic dump --no-lock ${status?.snapshotID} ${DUMP_FILE}`
}

/** The Unit that `--as` names, the instance of a Global unit on the machine that `--to` names, or the original. */
async function findTargetUnit(session: Session, backup: Backup, { as, to }: RestoreOptions): Promise<BackupSource> {
  const { api, signal } = session
  const name = as?.replace(/^unit\//, '') ?? backup.spec.source.name
  const unit = await readObjectIfExists(api, UNITS, name, { signal })
  if (unit && (to === undefined || to === unit.status?.machineName)) return sourceFor({ name })

  const instances = as ? [] : findGlobalInstances(backup, (await listObjects(api, UNITS, { signal })).items)
  const chosen = instances.find(({ spec }) => spec.machineName === to)
  if (chosen) return sourceFor(chosen.metadata)
  const machines = instances.map(({ spec }) => spec.machineName).join(', ')
  if (machines)
    throw new Error(`choose the machine that receives the state with --to; the Global unit runs on ${machines}`)
  if (unit) return sourceFor({ name })
  throw new Error(`unit/${name} does not exist; apply it first, or name an existing Unit with --as`)
}
