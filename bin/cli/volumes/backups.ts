/** `flotilla volume list` and `backup`, and the lookup of a backup for `restore`. */
import { setTimeout as delay } from 'node:timers/promises'
import { stateDirectories } from '../../../crds/backup/state-directories.ts'
import {
  type BackupSource,
  backupNamePrefix,
  backupsOf,
  backupTimeMs,
  completedBackups,
  isFinished,
  sourceFor,
  sourceKey,
  sourceOf,
  VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import { age } from '../../../crds/kind/age.ts'
import type { PersistentVolume, PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import { directoryMachine, usedBytes } from '../../../crds/machine/volume-directories.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import {
  CLAIMS,
  collectionPath,
  NAMESPACES,
  type ResourceType,
  UNITS,
  VOLUME_BACKUPS,
  VOLUMES,
} from '../../../lib/client/resources.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import { listObjects, readObject } from '../client/objects.ts'
import { parseReference } from '../client/reference.ts'
import { retryTransient } from '../client/retry.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { tablePrinter } from '../terminal/table.ts'

export interface ListOptions {
  readonly namespace?: string
  readonly output?: string
}

const POLL_MS = 250
/** How long the controllers may take to import the backups of a new namespace, or to accept a backup. */
const CONTROLLER_WAIT_MS = 45_000
const DATA_IS_GONE = ['Deleted', 'MachineRemoved', 'DirectoryMissing']

export function parseSource(word: string, namespace: string): BackupSource {
  const reference = word.includes('/') ? parseReference(word, namespace) : undefined
  if (reference?.type === CLAIMS || reference?.type === UNITS) return sourceFor(reference)
  throw new Error(`"${word}" is not a volume; use pvc/NAME or unit/NAME, as "flotilla volume list" prints them`)
}

export async function list<T>({ api, signal }: Session, type: ResourceType, namespace?: string): Promise<T[]> {
  return (await listObjects(api, type, { namespace, signal })).items as T[]
}

/** The newest completed backup at or before `at`. Throws if there is none. */
export async function findBackup(session: Session, source: BackupSource, at?: Date): Promise<Readonly<VolumeBackup>> {
  const { api, signal } = session
  const namespace = await readObject(api, NAMESPACES, source.namespace, { signal }).catch(ignoreApiError(403, 404))
  const ageMs = Math.max(0, Date.now() - Date.parse(namespace?.metadata.creationTimestamp ?? ''))
  const untilMs = performance.now() + CONTROLLER_WAIT_MS - ageMs
  for (let attempt = 0; ; attempt++) {
    const backups = completedBackups(await list(session, VOLUME_BACKUPS, source.namespace), source)
    const found = backups.find((backup) => at === undefined || backupTimeMs(backup) <= at.getTime())
    if (found) return found
    const oldest = backups.at(-1)?.status?.snapshotTime
    const hint = oldest
      ? ` that old; the oldest is from ${oldest}`
      : '; "flotilla volume list" shows those that have one'
    if (!(performance.now() < untilMs)) throw new Error(`${sourceKey(source)} has no backup${hint}`)
    if (attempt === 0) session.out.note('the namespace is new; waiting for its backups to be read from the repository')
    await delay(POLL_MS, undefined, { signal })
  }
}

export async function backUp(session: Session, word: string, options: ListOptions): Promise<void> {
  const { api, out, signal } = session
  const source = parseSource(word, options.namespace ?? api.namespace)
  const { namespace, kind, name } = source
  await readObject(api, kind === 'Unit' ? UNITS : CLAIMS, name, { namespace, signal })
  const metadata = { generateName: backupNamePrefix(source) }
  const body = {
    apiVersion: VolumeBackup.apiVersion,
    kind: VolumeBackup.kind,
    metadata,
    spec: { source: { kind, name } },
  }
  let backup = (await api.request('POST', collectionPath(VOLUME_BACKUPS, namespace), { body, signal }))
    .value as VolumeBackup
  const read = () => readObject(api, VOLUME_BACKUPS, backup.metadata.name, { namespace, signal })
  const untilMs = performance.now() + CONTROLLER_WAIT_MS
  for (let shown = ''; !isFinished(backup); backup = (await retryTransient(signal, read)) as VolumeBackup) {
    const { message = '', phase } = backup.status ?? {}
    if (!phase && performance.now() > untilMs) throw new Error('the backup has not started; check "flotilla status"')
    if (message !== shown) out.note(printable(`${sourceKey(source)}: ${message}`))
    shown = message
    await delay(POLL_MS, undefined, { signal })
  }
  const { phase, message, snapshotID, snapshotTime, totalBytes, pauseSeconds } = backup.status ?? {}
  if (phase === 'Failed') throw new Error(printable(`the backup of ${sourceKey(source)} failed: ${message}`))
  const pause = pauseSeconds ? `, paused for ${pauseSeconds.toFixed(1)} s` : ''
  const summary = `${sourceKey(source)} backed up at ${snapshotTime}: snapshot ${snapshotID}, ${formatBytes(totalBytes ?? 0)}${pause}`
  await out.line(options.output ? JSON.stringify(backup) : summary)
}

/** Lists the backups of one volume, or all volumes, including deleted ones that have backups. */
export async function listVolumes(session: Session, word: string | undefined, options: ListOptions): Promise<void> {
  const { api, out } = session
  const now = new Date()
  const source = word === undefined ? undefined : parseSource(word, options.namespace ?? api.namespace)
  const rows = source
    ? backupsOf(await list(session, VOLUME_BACKUPS, source.namespace), source).map(({ status = {} }) => {
        const { snapshotTime, completionTime, phase, snapshotID, method, totalBytes, message } = status
        return {
          time: snapshotTime ?? completionTime,
          status: phase,
          snapshot: snapshotID,
          method,
          size: totalBytes,
          message,
        }
      })
    : await describeVolumes(session, options.namespace)
  if (options.output) return await out.line(JSON.stringify(rows))
  if (rows[0] === undefined) return out.note(source ? `${sourceKey(source)} has no backups` : 'there are no volumes')
  const cell = ([name, value]: [string, unknown]) => {
    if (value === undefined) return '<none>'
    return name === 'size'
      ? formatBytes(Number(value))
      : name === 'lastBackup'
        ? `${age(String(value), now)} ago`
        : value
  }
  const columns = Object.keys(rows[0]).map((name) => ({ name: name.replace(/[A-Z]/, ' $&') }))
  await out.write(
    tablePrinter(columns, { paint: out.paint }).print(rows.map((row) => ({ cells: Object.entries(row).map(cell) }))),
  )
}

async function describeVolumes(session: Session, wanted: string | undefined) {
  // A tenant sees the claims of their own namespace, and neither volumes nor Units.
  const everywhere = wanted ? undefined : await list<PersistentVolumeClaim>(session, CLAIMS).catch(ignoreApiError(403))
  const namespace = everywhere ? undefined : (wanted ?? session.api.namespace)
  const optional = async <T>(type: ResourceType) =>
    (await list<T>(session, type, namespace).catch(ignoreApiError(403, 404))) ?? []
  const claims = everywhere ?? (await list<PersistentVolumeClaim>(session, CLAIMS, namespace))
  const [volumes, backups] = [await optional<PersistentVolume>(VOLUMES), await optional<VolumeBackup>(VOLUME_BACKUPS)]
  const rowOf = (source: BackupSource, status: string | undefined, machine?: string, size?: number) => {
    const completed = completedBackups(backups, source)
    const last = completed[0]?.status
    const hasFailed = backupsOf(backups, source).find(isFinished)?.status?.phase === 'Failed'
    const facts = {
      status: hasFailed && !DATA_IS_GONE.includes(status ?? '') ? 'BackupFailed' : status,
      machine,
      size: size ?? last?.totalBytes,
    }
    return [
      sourceKey(source),
      { volume: sourceKey(source), ...facts, backups: completed.length, lastBackup: last?.snapshotTime },
    ] as const
  }
  const units = (namespace ? [] : await optional<Unit>(UNITS)).filter((unit) => stateDirectories(unit).length > 0)
  const rows = new Map([
    ...backups
      .filter(({ status }) => status?.phase === 'Completed')
      .map((backup) => rowOf(sourceOf(backup), 'Deleted')),
    ...claims.map((claim) => {
      const volume = volumes.find(({ metadata }) => metadata.name === claim.spec.volumeName)
      const status = volume?.status?.reason ?? claim.status?.phase
      return rowOf(sourceFor(claim.metadata), status, volume && directoryMachine(volume), usedBytes(claim))
    }),
    ...units.map(({ metadata, status }) =>
      rowOf(sourceFor(metadata), status?.systemd?.activeState, status?.machineName),
    ),
  ])
  return [...rows.values()].sort((a, b) => (a.volume < b.volume ? -1 : 1))
}
