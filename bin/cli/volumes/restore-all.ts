/** `flotilla volume restore --all`. Repeating it restores only what is still lost. */
import { type BackupRepository, REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { sourceKey, sourceOf } from '../../../crds/backup/volume-backup.ts'
import {
  BACKUP_REPOSITORIES,
  CLAIMS,
  MACHINES,
  TRANSFERS,
  UNITS,
  VOLUME_BACKUPS,
  VOLUMES,
} from '../../../lib/client/resources.ts'
import { NOT_ENABLED } from '../../../lib/restic/repository.ts'
import { readObjectIfExists } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { list } from './backups.ts'
import { BackupNotFoundError, findSet } from './choose-backup.ts'
import { type Decision, type Inventory, planRecovery } from './lost-volumes.ts'
import { type RestoreOptions, restoreSet } from './restore.ts'

type Outcome = 'restored' | 'unchanged' | 'failed'

export async function restoreAll(session: Session, options: RestoreOptions): Promise<number> {
  const { out } = session
  await checkCatalog(session)
  const inventory = await loadInventory(session, options.namespace)
  const decisions = planRecovery(inventory)
  const outcomes = new Map<string, Outcome>()
  for (const [key, decision] of decisions) {
    if (decision.do !== 'restore' || outcomes.has(key)) continue
    const { keys, outcome } = await restoreApplication(session, decision, inventory, options)
    for (const member of keys) outcomes.set(member, outcome)
  }
  for (const [key, decision] of decisions) {
    if (decision.do === 'restore' || outcomes.has(key)) continue
    if (decision.do === 'skip') await out.line(printable(`${key} is left unchanged: ${decision.reason}`))
    else out.note(printable(`error: ${key} was not restored: ${decision.reason}`))
    outcomes.set(key, decision.do === 'skip' ? 'unchanged' : 'failed')
  }

  const count = (wanted: Outcome): number => [...outcomes.values()].filter((outcome) => outcome === wanted).length
  const restored = `${count('restored')} ${options.dryRun ? 'to restore' : 'restored'}`
  await out.line(`${restored}, ${count('unchanged')} left unchanged, ${count('failed')} not restored`)
  return count('failed') > 0 ? 1 : 0
}

async function restoreApplication(
  session: Session,
  { backup, target }: Extract<Decision, { do: 'restore' }>,
  inventory: Inventory,
  options: RestoreOptions,
): Promise<{ keys: string[]; outcome: Outcome }> {
  try {
    const set = findSet(inventory.backups, backup)
    const results = await restoreSet(session, set, target, options)
    return { keys: set.map(sourceOf).map(sourceKey), outcome: results ? 'restored' : 'failed' }
  } catch (error) {
    if (!(error instanceof BackupNotFoundError)) throw error
    const key = sourceKey(sourceOf(backup))
    session.out.note(printable(`error: ${key} was not restored: ${error.message}`))
    return { keys: [key], outcome: 'failed' }
  }
}

/** A restored server knows only the backups up to its own, until it has listed the repository. */
async function checkCatalog({ api, out, signal }: Session): Promise<void> {
  const repository = await readObjectIfExists(api, BACKUP_REPOSITORIES, REPOSITORY_NAME, { signal })
  if (repository === undefined) throw new Error(NOT_ENABLED)
  const error = (repository as BackupRepository).status?.retention?.error
  if (error) out.note(printable(`warning: the list of backups may be out of date: ${error}`))
}

async function loadInventory(session: Session, namespace: string | undefined): Promise<Inventory> {
  return {
    backups: await list(session, VOLUME_BACKUPS, namespace),
    claims: await list(session, CLAIMS, namespace),
    volumes: await list(session, VOLUMES),
    units: await list(session, UNITS),
    machines: await list(session, MACHINES),
    transfers: await list(session, TRANSFERS, namespace),
  }
}
