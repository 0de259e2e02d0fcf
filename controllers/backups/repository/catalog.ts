/** Interprets a listing of the repository: which snapshots are backups, and which are leftovers. Pure. */
import { createHash } from 'node:crypto'
import {
  BackupMethod,
  type BackupStatus,
  backupNamePrefix,
  backupTimeMs,
  ClaimTemplate,
  CopyReference,
  isFinished,
  parseSourceKey,
  VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import { IMPORTED_SNAPSHOT } from '../../../crds/keys/backups.ts'
import { decodeTag, FIRST_PASS, SERVER_SOURCE, type Snapshot } from '../../../lib/domain/restic/snapshots.ts'
import { SnapshotConfirmation, Verdict } from '../../../lib/domain/restic/verdicts.ts'
import { groupBy } from '../../../lib/util/group-by.ts'

type Backup = Readonly<VolumeBackup>

export interface Catalog {
  /** The valid snapshots of volumes, newest first, as the objects that describe them. */
  readonly backups: readonly Backup[]
  /** Newest first. */
  readonly serverSnapshots: readonly Snapshot[]
  readonly imageSnapshots: readonly Snapshot[]
  /** Snapshots that can be deleted while no backup runs. */
  readonly leftoverIDs: readonly string[]
  /** Verdicts that only the fleet's objects hold. The other fields already take them into account. */
  readonly unsavedVerdicts: readonly Verdict[]
}

interface ConfirmedSnapshot extends SnapshotConfirmation {
  readonly members: string[] | undefined
}

interface Verdicts {
  isRejected(snapshot: Snapshot): boolean
  findConfirmation(snapshot: Snapshot): ConfirmedSnapshot | undefined
}

/** A machine that is cut off from the fleet may still confirm its snapshot, and a listing is not atomic. */
const LEFTOVER_AGE_MS = 86_400_000

interface Fleet {
  /** All VolumeBackups. */
  readonly records: readonly Backup[]
  readonly hasSource: (sourceKey: string) => boolean
}

/** `snapshots` are newest first. */
export function buildCatalog(snapshots: readonly Snapshot[], { records, hasSource }: Fleet, nowMs: number): Catalog {
  const saved = snapshots.flatMap(({ verdict }) => decodeTag(Verdict, verdict) ?? [])
  const unsavedVerdicts = findUnsavedVerdicts(snapshots, records, indexVerdicts(saved))
  const verdicts = indexVerdicts([...saved, ...unsavedVerdicts])
  const isValid = (snapshot: Snapshot): boolean => {
    if (snapshot.method === FIRST_PASS || verdicts.isRejected(snapshot)) return false
    return snapshot.set === undefined || verdicts.findConfirmation(snapshot) !== undefined
  }
  const existingIDs = new Set(snapshots.flatMap(({ id, originalID = id }) => [id, originalID]))
  const parents = findFirstPassParents(snapshots, hasSource)
  const isLeftover = (snapshot: Snapshot): boolean => {
    if (snapshot.method === FIRST_PASS) return !parents.has(snapshot)
    if (verdicts.isRejected(snapshot)) return true
    // A snapshot that the user has repaired may be all that is left of the data.
    if (snapshot.isRewritten || nowMs - snapshot.timeMs < LEFTOVER_AGE_MS) return false
    const verdict = decodeTag(Verdict, snapshot.verdict)
    // A verdict outlives its snapshots, so that an interrupted deletion cannot promote a rejected one.
    return verdict ? !listSubjectIDs(verdict).some((id) => existingIDs.has(id)) : !isValid(snapshot)
  }
  const valid = snapshots.filter(isValid)
  return {
    backups: describeBackups(valid, records, verdicts),
    serverSnapshots: valid.filter(({ source }) => source === SERVER_SOURCE),
    imageSnapshots: valid.filter(({ image }) => image !== undefined),
    leftoverIDs: snapshots.filter(isLeftover).map(({ id }) => id),
    unsavedVerdicts,
  }
}

/** The newest first pass of a volume lets the next one skip unchanged files. Release 0.3.0 does not need it. */
function findFirstPassParents(snapshots: readonly Snapshot[], hasSource: Fleet['hasSource']): Set<Snapshot> {
  const passes = snapshots.filter(
    ({ method, series, source = '' }) => method === FIRST_PASS && series && hasSource(source),
  )
  return new Set([...groupBy(passes, ({ source }) => source).values()].flatMap((own) => own.slice(0, 1)))
}

function listSubjectIDs({ confirmed = [], rejected = [] }: Verdict): string[] {
  return [...confirmed.map(({ snapshotID }) => snapshotID), ...rejected]
}

/** A verdict also applies after `restic copy` or `restic tag`, which change the ID but not the data. */
function indexVerdicts(verdicts: readonly Verdict[]): Verdicts {
  const rejectedIDs = new Set(verdicts.flatMap(({ rejected = [] }) => rejected))
  const confirmations = new Map<string, ConfirmedSnapshot>()
  for (const { confirmed = [], members } of verdicts)
    for (const confirmation of confirmed) confirmations.set(confirmation.snapshotID, { ...confirmation, members })
  return {
    isRejected: ({ id, originalID = id }) => rejectedIDs.has(id) || rejectedIDs.has(originalID),
    findConfirmation: ({ id, originalID = id, isRewritten }) =>
      isRewritten ? undefined : (confirmations.get(id) ?? confirmations.get(originalID)),
  }
}

/** Release 0.3.0 stores rejections only in objects, and a user's `restic forget` can delete a confirmation. */
function findUnsavedVerdicts(snapshots: readonly Snapshot[], records: readonly Backup[], saved: Verdicts): Verdict[] {
  const completed = indexBySnapshot(records)
  const rejectedIDs = new Set(records.filter(isFinished).flatMap(({ status }) => status?.rejectedSnapshotIDs ?? []))
  const undecided = snapshots.filter((snapshot) => !saved.isRejected(snapshot) && !saved.findConfirmation(snapshot))
  const rejected = undecided.map(({ id }) => id).filter((id) => rejectedIDs.has(id))
  const lost = undecided.flatMap(({ id, set, isRewritten }) => {
    const status = completed.get(id)?.status
    // A controller of release 0.3.0 also imports unconfirmed snapshots, but without their set.
    return set !== undefined && status?.setID === set && !isRewritten ? [status] : []
  })
  const confirmations = [...groupBy(lost, ({ setID }) => setID).values()].map(rebuildVerdict)
  return rejected.length > 0 ? [{ rejected }, ...confirmations] : confirmations
}

function rebuildVerdict(set: readonly BackupStatus[]): Verdict {
  const confirmed = set.map(toConfirmation)
  return { confirmed, members: set[0]?.setMembers }
}

function toConfirmation({ snapshotID = '', snapshotTime = '', ...others }: BackupStatus): SnapshotConfirmation {
  return SnapshotConfirmation.parse({ ...others, snapshotID, snapshotTime })
}

function indexBySnapshot(records: readonly Backup[]): Map<string | undefined, Backup> {
  const completed = records.filter(({ status }) => status?.phase === 'Completed')
  return new Map(completed.map((record) => [record.status?.snapshotID, record]))
}

function describeBackups(valid: readonly Snapshot[], records: readonly Backup[], verdicts: Verdicts): Backup[] {
  const completed = indexBySnapshot(records)
  // Later entries overwrite earlier ones, which leaves the oldest series of each location.
  const continuations = new Map(valid.filter(({ series }) => series).map((each) => [locationSeries(each), each.series]))
  const backups = valid.flatMap((snapshot): Backup[] => {
    const source = parseSourceKey(snapshot.source ?? '')
    if (source === undefined) return []
    const record = completed.get(snapshot.id)
    const confirmation = verdicts.findConfirmation(snapshot)
    const { snapshotTime, ...confirmed } = toConfirmation(confirmation ?? record?.status ?? {})
    const status: BackupStatus = {
      ...confirmed,
      phase: 'Completed',
      snapshotID: snapshot.id,
      snapshotTime: Number.isNaN(Date.parse(snapshotTime)) ? formatUploadTime(snapshot) : snapshotTime,
      machineName: snapshot.hostname,
      method: BackupMethod.safeParse(snapshot.method).data,
      claim: decodeTag(ClaimTemplate, snapshot.claim),
      copy: decodeTag(CopyReference, snapshot.copy) ?? record?.status?.copy,
      series: snapshot.series ?? continuations.get(locationSeries(snapshot)) ?? locationSeries(snapshot),
      setID: snapshot.set,
      setMembers: confirmation?.members,
    }
    const metadata = {
      name: backupNamePrefix(source) + snapshot.id,
      namespace: source.namespace,
      annotations: { ...record?.metadata.annotations, [IMPORTED_SNAPSHOT]: snapshot.id },
    }
    const spec = { source: { kind: source.kind, name: source.name } }
    return [{ apiVersion: VolumeBackup.apiVersion, kind: VolumeBackup.kind, metadata, spec, status }]
  })
  return backups.sort((a, b) => backupTimeMs(b) - backupTimeMs(a))
}

/** Snapshots of release 0.3.0 have no series, and are grouped by host and path, as restic does. */
function locationSeries({ source, hostname, paths }: Snapshot): string {
  const location = JSON.stringify([source, hostname, paths.toSorted()])
  return `untagged-${createHash('sha256').update(location).digest('hex').slice(0, 16)}`
}

function formatUploadTime({ timeMs }: Snapshot): string {
  return new Date(timeMs).toISOString().replace(/\.\d+Z$/, 'Z')
}
