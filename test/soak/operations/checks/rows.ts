/** Judges the applications' data, and their backups, by the rows that clients were told had been stored. */
import { type Finding, requireSome } from '../../evidence.ts'
import { type StoreName, storeOfVolume } from '../applications.ts'
import { type Evidence, formatTime, type HttpResult, overlaps, type Reading, type Span } from '../evidence.ts'

type Writes = Pick<Evidence, 'requests' | 'commands' | 'steps'>

/** A restore discards the rows from its backup's time until its switch, which is over when its step has settled. */
interface Restore extends Span {
  readonly store: StoreName | undefined
  readonly startedMs: number
}

/** A revert restores the data of the time at which the copy was last used. */
const RESTORING =
  /^(\S+): (?:restoring the backup of|switching back to the copy \S+ on \S+ (?:last used|replaced) at) ([^\s,]+)/gm

/** The volumes that a command has begun to restore, with the time of their data. */
export function parseRestores(output: string): { readonly volume: string; readonly backupMs: number }[] {
  return [...output.matchAll(RESTORING)].map(([, volume = '', time = '']) => ({ volume, backupMs: Date.parse(time) }))
}

function findRestores({ commands, steps }: Writes): Restore[] {
  return commands.flatMap((command) => {
    const toMs = steps.find(({ number }) => number === command.step)?.toMs ?? command.toMs
    return parseRestores(command.output).map(({ volume, backupMs }) => ({
      store: storeOfVolume(volume),
      startedMs: command.fromMs,
      fromMs: backupMs,
      toMs,
    }))
  })
}

export const isAcknowledged = ({ row, error }: HttpResult): boolean => row !== undefined && error === undefined

/** The writes that were acknowledged before the reading began, and that neither it nor a restore accounts for. */
function findMissing(reading: Reading, requests: readonly HttpResult[], allRestores: readonly Restore[]): HttpResult[] {
  const present = new Set<number | undefined>(reading.rows)
  const restores = allRestores.filter(({ store, startedMs }) => store === reading.store && startedMs <= reading.toMs)
  return requests
    .filter((write) => write.application === reading.store && isAcknowledged(write) && write.toMs < reading.fromMs)
    .filter((write) => !present.has(write.row) && !restores.some((restore) => overlaps(restore, write)))
}

function describeMissing(missing: readonly HttpResult[]): string {
  const [first, last] = [missing[0], missing.at(-1)].map((write) => `${write?.row} at ${formatTime(write?.toMs ?? 0)}`)
  return `lacks ${missing.length} acknowledged rows, from ${first} to ${last}`
}

/** A lost machine accounts for rows only through the restore that follows, so no more may be lost than since a backup. */
export function judgeRows(evidence: Writes & Pick<Evidence, 'readings'>): Finding {
  const { requests, readings } = evidence
  const restores = findRestores(evidence)
  const reported = new Set<HttpResult>()
  const problems = readings.flatMap((reading) => {
    const missing = findMissing(reading, requests, restores).filter((write) => !reported.has(write))
    for (const write of missing) reported.add(write)
    return missing.length === 0 ? [] : `at ${formatTime(reading.fromMs)}, ${reading.store} ${describeMissing(missing)}`
  })
  const rows = requests.filter(isAcknowledged).length
  return {
    summary: `${rows} acknowledged rows, read back ${readings.length} times, with ${restores.length} restored volumes`,
    problems: [...requireSome(rows, 'acknowledged rows'), ...requireSome(readings.length, 'readings'), ...problems],
  }
}

/** Between the loss of its volume and its restore, an application may run without its data, and be backed up so. */
export function judgeBackups(evidence: Writes & Pick<Evidence, 'backups'>): Finding {
  const { requests, steps, backups } = evidence
  const restores = findRestores(evidence)
  const problems = backups.flatMap((backup) => {
    const name = `the backup of ${backup.store} at ${formatTime(backup.fromMs)} (${backup.snapshots.join(', ')})`
    if (backup.error !== undefined) return `${name} does not restore to a database that starts: ${backup.error}`
    if (steps.some((step) => step.lostStores.includes(backup.store) && overlaps(step, backup))) return []
    const missing = findMissing(backup, requests, restores)
    return missing.length === 0 ? [] : `${name} ${describeMissing(missing)}`
  })
  return {
    summary: `${backups.length} backups restored and started`,
    problems: [...requireSome(backups.length, 'backups'), ...problems],
  }
}
