/** `flotilla volume restore --all`. Repeating it restores only what is still lost. */

import { REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { isReplicaBackup, listRestorableSources } from '../../../crds/backup/replica-backups.ts'
import { type BackupSource, sourceKey, sourceOf, UNIT_BACKUP_NAMESPACE } from '../../../crds/backup/volume-backup.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import { transferTarget, type VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import {
  BACKUP_REPOSITORIES,
  CLAIMS,
  MACHINES,
  STATEFUL_SETS,
  UNITS,
  VOLUME_BACKUPS,
} from '../../../lib/client/resources.ts'
import { type Copy, type CopyProblem, findCopyProblems, ownerKey } from '../../../lib/domain/data-copies/copies.ts'
import { describeProblem } from '../../../lib/domain/data-copies/messages.ts'
import { listObjects, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import { requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { NOT_ENABLED } from '../../../lib/domain/restic/repository.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { awaitApplication } from './application.ts'
import { checkCopies } from './check-copies.ts'
import { BackupNotFoundError, findSet } from './choose-backup.ts'
import { pollCopies } from './copies.ts'
import { planRecovery } from './lost-volumes.ts'
import { transferPermissions } from './permissions.ts'
import type { Decision, Inventory } from './recovery-types.ts'
import { type RestoreOptions, restoreSet } from './restore.ts'
import { confirmRestore, NotConfirmedError } from './unnamed-claims.ts'

type Outcome = 'restored' | 'unchanged' | 'failed'

export async function restoreAll(session: Session, options: RestoreOptions): Promise<number> {
  const { out } = session
  const timeoutMs = parseTimeoutMs(options.timeout)
  await checkCatalog(session)
  const inventory = await loadInventory(session, options)
  const decisions = planRecovery(inventory)
  const targets = [...decisions.values()].flatMap((decision) => (decision.do === 'restore' ? decision.target : []))
  if (!options.dryRun) await requirePermissions(session, targets.flatMap(transferPermissions))
  const outcomes = new Map<string, Outcome>()
  const restarted: VolumeTransfer[][] = []
  for (const [key, decision] of decisions) {
    if (decision.do !== 'restore' || outcomes.has(key)) continue
    const { keys, outcome, transfers } = await restoreApplication(session, decision, { ...inventory, targets }, options)
    for (const member of keys) outcomes.set(member, outcome)
    if (transfers && !options.dryRun) restarted.push(transfers)
  }
  // An application may need another one, so the wait begins when all have their data.
  const recoveries = await Promise.all(restarted.map((transfers) => awaitApplication(session, transfers, timeoutMs)))
  for (const [key, decision] of decisions)
    if (decision.do !== 'restore' && !outcomes.has(key)) outcomes.set(key, await printOmission(session, key, decision))
  const isResolved = options.dryRun || (await confirmRestores(session, outcomes, options.namespace))

  const count = (wanted: Outcome): number => [...outcomes.values()].filter((outcome) => outcome === wanted).length
  const restored = `${count('restored')} ${options.dryRun ? 'to restore' : 'restored'}`
  await out.line(`${restored}, ${count('unchanged')} left unchanged, ${count('failed')} not restored`)
  return count('failed') > 0 || recoveries.includes(false) || !isResolved ? 1 : 0
}

async function printOmission(
  { out }: Session,
  key: string,
  decision: Exclude<Decision, { do: 'restore' }>,
): Promise<Outcome> {
  if (decision.do === 'ask') {
    out.note(printable(`error: ${key} was not restored: ${decision.reason}`))
    return 'failed'
  }
  await out.line(printable(`${key} is left unchanged: ${decision.reason}`))
  return 'unchanged'
}

async function restoreApplication(
  session: Session,
  { backup, target }: Extract<Decision, { do: 'restore' }>,
  inventory: Inventory & { readonly targets: readonly BackupSource[] },
  options: RestoreOptions,
): Promise<{ keys: string[]; outcome: Outcome; transfers?: VolumeTransfer[] | undefined }> {
  try {
    const set = findSet(inventory.backups, backup)
    if (target.kind !== 'Unit') {
      const { namespace } = target
      const lost = inventory.targets.filter((other) => other.kind === target.kind && other.namespace === namespace)
      await confirmRestore(session, backup, { namespace, named: lost.map(({ name }) => name) }, options)
    }
    const transfers = await restoreSet(session, set, target, options)
    const covered = listRestorableSources(backup).map((name) => ({ ...sourceOf(backup), name }))
    const replicas = isReplicaBackup(backup) ? [target, ...(transfers ?? []).map(transferTarget)] : []
    const keys = [...covered, ...replicas].map(sourceKey)
    return { keys, outcome: transfers ? 'restored' : 'failed', transfers }
  } catch (error) {
    if (!(error instanceof BackupNotFoundError || error instanceof NotConfirmedError || isApiError(error, 400)))
      throw error
    const key = sourceKey(isReplicaBackup(backup) ? target : sourceOf(backup))
    session.out.note(printable(`error: ${key} was not restored: ${error.message}`))
    return { keys: [key], outcome: 'failed' }
  }
}

/** A restored server knows only the backups up to its own, until it has listed the repository. */
async function checkCatalog({ api, out, signal }: Session): Promise<void> {
  const repository = await readObjectIfExists(api, BACKUP_REPOSITORIES, REPOSITORY_NAME, { signal }).catch(
    explainForbidden,
  )
  if (repository === undefined) throw new Error(NOT_ENABLED)
  const error = repository.status?.retention?.error
  if (error) out.note(printable(`warning: the list of backups may be out of date: ${error}`))
}

function explainForbidden(error: unknown): never {
  if (!isApiError(error, 403)) throw error
  throw new Error(
    `${error.message}\n--all needs permission to read the whole fleet; "flotilla volume list" shows your lost volumes, and "flotilla volume restore pvc/NAME" restores one`,
  )
}

async function loadInventory(session: Session, options: RestoreOptions): Promise<Inventory> {
  const { api, signal } = session
  const { namespace } = options
  const includesUnits = namespace === undefined || namespace === UNIT_BACKUP_NAMESPACE
  const { items: machines } = await listObjects(api, MACHINES, { signal })
  return {
    ...(await checkCopies(session, options, machines)),
    backups: (await listObjects(api, VOLUME_BACKUPS, { namespace, signal })).items,
    claims: (await listObjects(api, CLAIMS, { namespace, signal })).items,
    statefulSets: (await listObjects(api, STATEFUL_SETS, { namespace, signal })).items,
    units: includesUnits ? (await listObjects(api, UNITS, { signal })).items : [],
    machines,
  }
}

/** Resolves with false, after printing why, if the records of a restored volume still show a problem. */
async function confirmRestores(
  session: Session,
  outcomes: ReadonlyMap<string, Outcome>,
  namespace: string | undefined,
): Promise<boolean> {
  const restored = [...outcomes.keys()].filter((key) => outcomes.get(key) === 'restored')
  const listProblems = (copies: readonly Copy[]): CopyProblem[] =>
    restored.flatMap((key) => findCopyProblems(copies.filter((copy) => ownerKey(copy) === key)))
  const problems = listProblems(await pollCopies(session, namespace, (copies) => listProblems(copies).length === 0))
  for (const problem of problems)
    session.out.note(printable(`error: ${ownerKey(problem.copy)} was restored, but ${describeProblem(problem)}`))
  return problems.length === 0
}
