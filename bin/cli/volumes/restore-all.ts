/** `flotilla volume restore --all`. Repeating it restores only what is still lost. */

import { type BackupRepository, REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { STATE_ROOT, stateDirectories } from '../../../crds/backup/state-directories.ts'
import { sourceKey, sourceOf, UNIT_BACKUP_NAMESPACE } from '../../../crds/backup/volume-backup.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import type { VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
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
import { withDeadline } from '../../../lib/time/deadline.ts'
import { readObjectIfExists } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { capture } from '../machines/exec.ts'
import { printable } from '../terminal/output.ts'
import { awaitApplication } from './application.ts'
import { list } from './backups.ts'
import { BackupNotFoundError, findSet } from './choose-backup.ts'
import { type Decision, type Inventory, planRecovery } from './lost-volumes.ts'
import { type RestoreOptions, restoreSet } from './restore.ts'

type Outcome = 'restored' | 'unchanged' | 'failed'

const AT_ONCE = 4
const INSPECT_TIMEOUT_MS = 30_000

export async function restoreAll(session: Session, options: RestoreOptions): Promise<number> {
  const { out } = session
  const timeoutMs = parseTimeoutMs(options.timeout)
  await checkCatalog(session)
  const inventory = await loadInventory(session, options.namespace)
  const decisions = planRecovery(inventory)
  const outcomes = new Map<string, Outcome>()
  const restarted: VolumeTransfer[][] = []
  for (const [key, decision] of decisions) {
    if (decision.do !== 'restore' || outcomes.has(key)) continue
    const { keys, outcome, transfers } = await restoreApplication(session, decision, inventory, options)
    for (const member of keys) outcomes.set(member, outcome)
    if (transfers && !options.dryRun) restarted.push(transfers)
  }
  // An application may need another one, so the wait begins when all have their data.
  const recoveries = await Promise.all(restarted.map((transfers) => awaitApplication(session, transfers, timeoutMs)))
  for (const [key, decision] of decisions) {
    if (decision.do === 'restore' || outcomes.has(key)) continue
    if (decision.do === 'skip') await out.line(printable(`${key} is left unchanged: ${decision.reason}`))
    else out.note(printable(`error: ${key} was not restored: ${decision.reason}`))
    outcomes.set(key, decision.do === 'skip' ? 'unchanged' : 'failed')
  }

  const count = (wanted: Outcome): number => [...outcomes.values()].filter((outcome) => outcome === wanted).length
  const restored = `${count('restored')} ${options.dryRun ? 'to restore' : 'restored'}`
  await out.line(`${restored}, ${count('unchanged')} left unchanged, ${count('failed')} not restored`)
  return count('failed') > 0 || recoveries.includes(false) ? 1 : 0
}

async function restoreApplication(
  session: Session,
  { backup, target }: Extract<Decision, { do: 'restore' }>,
  inventory: Inventory,
  options: RestoreOptions,
): Promise<{ keys: string[]; outcome: Outcome; transfers?: VolumeTransfer[] | undefined }> {
  try {
    const set = findSet(inventory.backups, backup)
    const transfers = await restoreSet(session, set, target, options)
    const keys = set.map(sourceOf).map(sourceKey)
    return { keys, outcome: transfers ? 'restored' : 'failed', transfers }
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
  const includesUnits = namespace === undefined || namespace === UNIT_BACKUP_NAMESPACE
  const units = includesUnits ? await list<Unit>(session, UNITS) : []
  const stateCreatedMs = new Map<string, number>()
  await forEachConcurrently(units, AT_ONCE, async (unit) => {
    const createdMs = await inspectState(session, unit)
    if (createdMs !== undefined) stateCreatedMs.set(unit.metadata.name, createdMs)
  })
  return {
    backups: await list(session, VOLUME_BACKUPS, namespace),
    claims: await list(session, CLAIMS, namespace),
    volumes: await list(session, VOLUMES),
    units,
    stateCreatedMs,
    machines: await list(session, MACHINES),
    transfers: await list(session, TRANSFERS, namespace),
  }
}

/** systemd recreates a missing state directory, so only its age shows that it was lost. See `stateCreatedMs`. */
async function inspectState(session: Session, unit: Unit): Promise<number | undefined> {
  const machineName = unit.status?.machineName
  const paths = stateDirectories(unit).map((name) => `${STATE_ROOT}/${name}`)
  if (!machineName || paths.length === 0) return undefined
  const command = ['env', 'LC_ALL=C', 'stat', '--dereference', '--format=%W', '--', ...paths]
  const result = await withDeadline(session.signal, INSPECT_TIMEOUT_MS, (signal) =>
    capture({ ...session, signal }, machineName, command),
  ).catch(() => session.signal.throwIfAborted()) // the plan reports a state that could not be checked
  if (!result) return undefined
  const seconds = (result.stdout.match(/^\d+$/gm) ?? []).map(Number)
  const missing = result.stderr.match(/^stat: .*No such file or directory$/gm) ?? []
  // 0 means that the file system does not record the time.
  if (seconds.includes(0) || seconds.length + missing.length !== paths.length) return undefined
  return Math.min(...seconds) * 1_000
}
