/**
 * Scheduled backups. Each server backs up the store to its own directory, so servers do not coordinate and losing one
 * loses no other's backups. The schedule is derived from the newest good file, so restarts do not affect it.
 */
import { hostname } from 'node:os'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { Lease } from '../../crds/index.ts'
import { BACKUP_STATUS_ANNOTATION } from '../../crds/keys/backups.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { DeadlineError, withDeadline } from '../../lib/time/deadline.ts'
import type { Pki } from '../pki/files.ts'
import { objectOf } from '../registry/entry.ts'
import { ignoreStatus } from '../registry/errors.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'
import type { Store } from '../store/store.ts'
import { BackupDirectory, ensureServerId, readServerId } from './directory.ts'
import { ensureFleetKey, rewrapFleetKey, waitForKeyChange } from './fleet-key.ts'
import { fleetKeyFile, readKeyFile } from './key-files.ts'
import { type BackupFile, type Disk, dueInMs } from './plan.ts'
import { BACKUP_LEASE_NAMESPACE, BACKUP_LEASE_PREFIX, type BackupStatus, readBackupStatus } from './status.ts'
import { applyRetention, type BackupJob, findLastBackup, takeBackup } from './take.ts'

export interface BackupSchedule {
  readonly intervalMs: number
  /** The number of files to keep, at least 1. */
  readonly retention: number
  /** An absolute path. */
  readonly directory: string
  /** The operator's own key. Defaults to the fleet's. */
  readonly keyFile?: string | undefined
}

/** The values of the backup metrics. */
export interface BackupSamples {
  readonly intervalSeconds: number
  readonly lastSuccessSeconds: number
  readonly bytes: number
  readonly failures: number
}

export interface BackupDeps {
  readonly dataDir: string
  readonly store: Store
  readonly registry: Registry
  readonly pki: Pki
  readonly log: Logger
}

const REPORT_EVERY_MS = 5 * 60_000
const REPORT_RETRY_MS = 10_000
const ATTEMPT_TIMEOUT_MS = 60 * 60_000
const CALL_TIMEOUT_MS = 10_000
/** A hung disk must not block shutdown. */
const STOP_TIMEOUT_MS = 5_000

/** Without a schedule, only maintains the fleet's key and removes stale status. No failure stops the server. */
export function startBackups(
  schedule: BackupSchedule | undefined,
  deps: BackupDeps,
): { samples(): BackupSamples | undefined; stop(): Promise<void> } {
  const controller = new AbortController()
  const { signal } = controller
  const scheduler = schedule && new Scheduler(schedule, deps, signal)
  const rewrap = () => withDeadline(signal, CALL_TIMEOUT_MS, (call) => rewrapFleetKey(deps, call))
  let wakeUp = new AbortController()
  const stopFollowingCa = deps.pki.startRenewal(async () => {
    await rewrap().catch(logRetry('store the backup key'))
    wakeUp.abort()
  }, deps.log)
  function logRetry(what: string) {
    return (err: unknown) => {
      if (!signal.aborted) deps.log.warn({ err }, `failed to ${what}, will retry`)
      return false
    }
  }
  async function run(): Promise<void> {
    while (!signal.aborted) {
      wakeUp = new AbortController()
      await scheduler?.backUpIfDue()
      const { revision } = deps.store
      const isReported = await withDeadline(signal, CALL_TIMEOUT_MS, async (call) => {
        await scheduler?.report()
        const self = { serverId: await readServerId(deps.dataDir), isEnabled: scheduler !== undefined }
        await deleteStaleLeases(deps.registry, self, Date.now())
        const fleetKey = await rewrapFleetKey(deps, call)
        await scheduler?.checkKey(fleetKey)
        return true
      }).catch(logRetry('publish the backup status'))
      const reportInMs = isReported ? REPORT_EVERY_MS : REPORT_RETRY_MS
      const watching = waitForKeyChange(deps, revision, wakeUp.signal).then(
        () => wakeUp.abort(),
        logRetry('watch the backup key'),
      )
      await sleep(systemClock, Math.min(reportInMs, scheduler?.dueInMs() ?? reportInMs), wakeUp.signal)
      wakeUp.abort()
      await watching
    }
  }
  const running = run()
  return {
    samples: () => scheduler?.samples(),
    async stop() {
      controller.abort()
      wakeUp.abort()
      await Promise.all([running, stopFollowingCa()])
      await withDeadline(undefined, STOP_TIMEOUT_MS, async () => scheduler?.idle()).catch(() => undefined)
    },
  }
}

class Scheduler {
  readonly #schedule: BackupSchedule
  readonly #deps: BackupDeps
  readonly #signal: AbortSignal
  #last: BackupFile | undefined
  /** The CA keys in `#last`. Undefined if it has another store, CA or backup key. */
  #authorityKeys: readonly string[] | undefined
  #secret: Buffer | undefined
  #hasReadDirectory = false
  #failure: { readonly atMs: number; readonly count: number; readonly message: string } | undefined
  #failures = 0
  /** Set while an attempt runs, which can be beyond its deadline if a disk hangs. */
  #attempt: Promise<void> | undefined
  #diskRead: Promise<Disk> | undefined

  constructor(schedule: BackupSchedule, deps: BackupDeps, signal: AbortSignal) {
    this.#schedule = schedule
    this.#deps = deps
    this.#signal = signal
  }

  dueInMs(): number {
    const attempts = { succeededAtMs: this.#succeededAtMs(), failure: this.#failure }
    return dueInMs(attempts, this.#schedule.intervalMs, Date.now())
  }

  /** A backup with an earlier CA does not count, because machines would not trust a server restored from it. */
  #succeededAtMs(): number | undefined {
    return isDeepStrictEqual(this.#authorityKeys, this.#deps.pki.authorityKeys()) ? this.#last?.takenAtMs : undefined
  }

  /** Makes a backup due if the key has been replaced since the last one. */
  async checkKey(fleetKey: Buffer | undefined): Promise<void> {
    const { keyFile } = this.#schedule
    // The next backup reports an unreadable file.
    const secret = keyFile === undefined ? fleetKey : await readKeyFile(keyFile).catch(() => undefined)
    if (secret && !this.#secret?.equals(secret)) this.#authorityKeys = undefined
  }

  async idle(): Promise<void> {
    await this.#attempt
  }

  /** Never rejects. */
  async backUpIfDue(): Promise<void> {
    if (this.dueInMs() > 0) return
    try {
      // Each blocked call occupies one of the threads that the store also needs.
      if (this.#attempt !== undefined) throw new DeadlineError(ATTEMPT_TIMEOUT_MS)
      await withDeadline(this.#signal, ATTEMPT_TIMEOUT_MS, (signal) => {
        this.#attempt = this.#backUp(signal).finally(() => {
          this.#attempt = undefined
        })
        return this.#attempt
      })
      this.#failure = undefined
    } catch (err) {
      if (this.#signal.aborted) return
      const message = `cannot back up to ${this.#schedule.directory}: ${explain(err)}`
      this.#failure = { atMs: Date.now(), count: (this.#failure?.count ?? 0) + 1, message }
      this.#failures += 1
      this.#deps.log.error({ reason: message }, 'scheduled backup failed, will retry')
    }
  }

  async #backUp(signal: AbortSignal): Promise<void> {
    const { keyFile, retention, intervalMs } = this.#schedule
    const { log } = this.#deps
    const secret = keyFile === undefined ? await ensureFleetKey(this.#deps, signal) : await readKeyFile(keyFile)
    const directory = new BackupDirectory(this.#schedule.directory, await ensureServerId(this.#deps.dataDir))
    await directory.prepare()
    const job: BackupJob = { ...this.#deps, directory, secret, signal }
    const authorityKeys = this.#deps.pki.authorityKeys()
    if (!this.#hasReadDirectory) {
      const found = await findLastBackup(job)
      this.#hasReadDirectory = true
      this.#last = found?.file
      this.#secret = secret
      this.#authorityKeys = found?.isCurrent ? authorityKeys : undefined
      if (dueInMs({ succeededAtMs: this.#succeededAtMs() }, intervalMs, Date.now()) > 0) return
    }
    const file = await takeBackup(job)
    this.#last = file
    this.#secret = secret
    this.#authorityKeys = authorityKeys
    log.info({ file: file.path, bytes: file.bytes, keyFile: this.#keyFile }, 'wrote and verified a scheduled backup')
    await applyRetention(job, file, retention).catch((err: unknown) =>
      log.warn({ err }, 'failed to delete an old backup, will retry after the next one'),
    )
  }

  get #keyFile(): string {
    return this.#schedule.keyFile ?? fleetKeyFile(this.#deps.dataDir)
  }

  async report(): Promise<void> {
    const { directory, intervalMs, retention } = this.#schedule
    const serverId = await ensureServerId(this.#deps.dataDir)
    const disk = await this.#readDisk(new BackupDirectory(directory, serverId))
    const [last, failure] = [this.#last, this.#failure]
    const status: BackupStatus = {
      server: hostname(),
      directory,
      keyFile: this.#keyFile,
      intervalSeconds: intervalMs / 1_000,
      retention,
      reportedAt: timeOf(Date.now()),
      ...(last && { lastSuccess: { time: timeOf(last.takenAtMs), file: last.path, bytes: last.bytes } }),
      ...(failure && { lastFailure: { time: timeOf(failure.atMs), message: failure.message } }),
      ...(disk && { disk }),
    }
    await publishStatus(this.#deps.registry, serverId, status)
  }

  /** Undefined if the disk fails or hangs. At most one call is outstanding. */
  #readDisk(directory: BackupDirectory): Promise<Disk | undefined> {
    if (this.#diskRead !== undefined) return Promise.resolve(undefined)
    const read = directory.disk().finally(() => {
      this.#diskRead = undefined
    })
    this.#diskRead = read
    return withDeadline(undefined, CALL_TIMEOUT_MS / 2, () => read).catch(() => undefined)
  }

  samples(): BackupSamples {
    return {
      intervalSeconds: this.#schedule.intervalMs / 1_000,
      lastSuccessSeconds: (this.#last?.takenAtMs ?? 0) / 1_000,
      bytes: this.#last?.bytes ?? 0,
      failures: this.#failures,
    }
  }
}

const timeOf = (timeMs: number) => new Date(timeMs).toISOString()

const NOT_A_DIRECTORY = 'it is not a directory; choose another --backup-dir'
const ADVICE: Readonly<Record<string, string>> = {
  EEXIST: NOT_A_DIRECTORY,
  ENOTDIR: NOT_A_DIRECTORY,
  EACCES: "permission denied; make the server's user the owner of the directory",
  ENOSPC: 'the disk is full; free some space or choose another --backup-dir',
  EROFS: 'the file system is read-only; to let the service write there, run "flotilla install server --backup-dir DIR"',
}

function explain(error: unknown): string {
  if (error instanceof DeadlineError) return 'the backup did not finish within an hour; check the disk and the store'
  const { code = '', message, cause } = error as NodeJS.ErrnoException
  const causeCode = (cause as NodeJS.ErrnoException | undefined)?.code
  return ADVICE[code] ?? (causeCode === undefined ? message : `${message} (${causeCode})`)
}

const LEASE = Lease as Kind
const ABANDONED_AFTER_MS = 3_600_000

const leaseAt = (name: string): ObjectLocation => ({ kind: LEASE, namespace: BACKUP_LEASE_NAMESPACE, name })

/** Publishes a server's backup status in a Lease. */
async function publishStatus(registry: Registry, serverId: string, status: BackupStatus): Promise<void> {
  const place = leaseAt(BACKUP_LEASE_PREFIX + serverId)
  const spec = { holderIdentity: status.server, renewTime: `${status.reportedAt.slice(0, -1)}000Z` }
  const withStatus = (lease: ApiObject): ApiObject => {
    const annotations = { ...lease.metadata.annotations, [BACKUP_STATUS_ANNOTATION]: JSON.stringify(status) }
    return { ...lease, metadata: { ...lease.metadata, annotations }, spec }
  }
  if (registry.find(place) !== undefined) {
    await registry.update(place, withStatus, undefined)
    return
  }
  const metadata = { name: place.name, namespace: BACKUP_LEASE_NAMESPACE }
  const lease = { apiVersion: LEASE.apiVersion, kind: LEASE.kind, metadata }
  await registry.create(LEASE, BACKUP_LEASE_NAMESPACE, withStatus(lease))
}

/**
 * Deletes this server's Lease if its backups are off, and the Leases of departed servers. In a store that is not shared,
 * any other Lease came from a restored backup.
 */
async function deleteStaleLeases(
  registry: Registry,
  { serverId, isEnabled }: { readonly serverId: string | undefined; readonly isEnabled: boolean },
  nowMs: number,
): Promise<void> {
  const entries = registry.feed.cache(LEASE).entries.from('', `${BACKUP_LEASE_NAMESPACE}/${BACKUP_LEASE_PREFIX}`)
  for (const entry of [...entries]) {
    const status = readBackupStatus(objectOf(entry))
    if (status === undefined) continue
    const isStale =
      entry.name === BACKUP_LEASE_PREFIX + serverId
        ? !isEnabled
        : registry.store.shared === undefined || nowMs - Date.parse(status.reportedAt) > ABANDONED_AFTER_MS
    if (isStale) await registry.delete(leaseAt(entry.name)).catch(ignoreStatus(404, 409))
  }
}
