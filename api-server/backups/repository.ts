/** Sets up the backup repository, replaces its key, and decides when to upload a backup of the server. */
import { BackupRepository, REPOSITORY_NAME } from '../../crds/backup/backup-repository.ts'
import { VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { limiter } from '../../lib/async/limiter.ts'
import { createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { IMAGE_TRIGGER } from '../../lib/domain/restic/images.ts'
import { NOT_ENABLED, READ_ONLY, type Repository, recordTask, withKey } from '../../lib/domain/restic/repository.ts'
import { restic } from '../../lib/domain/restic/run.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { readFleetKeys } from './fleet-key.ts'
import type { BackupDeps } from './index.ts'
import { readKeyFile } from './key-files.ts'
import type { FleetKeys } from './key-record.ts'
import {
  adoptKeyFile,
  beginRotation,
  findKeyWarning,
  finishRotation,
  prepareRepository,
  type RotationDeps,
  removeRetiredPasswords,
  switchKey,
} from './key-rotation.ts'
import {
  findRepositoryObject,
  patchRepositoryStatus,
  readRepository,
  retryFailedTasks,
  saveRepository,
} from './repository-objects.ts'
import { hasNewImageBackup, haveVolumesChanged, uploadServerBackup } from './upload.ts'

export interface KeyResult {
  readonly key: Buffer
  readonly warning?: string | undefined
}

const DEFAULT_INTERVAL_MS = 6 * 3_600_000
const TIMEOUT_MS = 3_600_000
const READ_TIMEOUT_MS = 10_000
const POLL_MS = 60_000
const RETRY_MS = 300_000
/** Batches the volume backups and transfers that finish together. */
const DEBOUNCE_MS = 2_000

export class RepositoryManager {
  readonly #deps: BackupDeps & RotationDeps
  readonly #intervalMs: number
  readonly #serialize = limiter(1)
  readonly #stopping = new AbortController()
  #uploadedCaHash: string
  /** The warning that this server last published. */
  #warning: string | undefined
  #hasPublished = false

  constructor(deps: BackupDeps & RotationDeps, intervalMs = DEFAULT_INTERVAL_MS) {
    this.#deps = deps
    this.#intervalMs = intervalMs
    this.#uploadedCaHash = deps.pki.caHash
  }

  /** Checks or creates the repository, stores its settings, resumes backups and uploads one of the server. */
  enable(location: Repository): Promise<KeyResult> {
    return this.#exclusively(async (signal) => {
      const wasEnabled = findRepositoryObject(this.#deps.registry) !== undefined
      const before = await adoptKeyFile(this.#deps, signal)
      const keys = await this.#activate(location, before, { suspend: false, readOnly: false }, signal)
      const key = keys.current
      try {
        await this.#retireKeys(keys, signal)
      } catch (error) {
        return { key, warning: errorMessage(error) }
      }
      const hasChanged = wasEnabled && !key.equals(before.current)
      return { key, warning: hasChanged ? 'the backup key has changed; replace your copy of it' : undefined }
    })
  }

  /** Stores another location or other credentials of an existing repository. Writes nothing to it. */
  reconfigure(location: Repository): Promise<KeyResult> {
    return this.#exclusively(async (signal) => {
      const { registry } = this.#deps
      const { RESTIC_PASSWORD } = readRepository(registry).credentials
      const repository = { ...location, credentials: { ...location.credentials, RESTIC_PASSWORD } }
      const result = await this.readKey()
      await restic(repository, ['cat', 'config', '--no-lock'], { signal })
      await saveRepository(registry, repository, {})
      await retryFailedTasks(registry)
      return result
    })
  }

  /** The key of the repository or, without one, of this server's scheduled backups. Changes nothing. */
  readKey(): Promise<KeyResult> {
    return withDeadline(this.#stopping.signal, READ_TIMEOUT_MS, async (signal) => {
      const { registry, keyFile } = this.#deps
      if (keyFile !== undefined && !findRepositoryObject(registry)) return { key: await readKeyFile(keyFile) }
      const keys = await readFleetKeys(this.#deps, signal)
      if (keys === undefined) throw new Error(NOT_ENABLED)
      return { key: keys.current, warning: await findKeyWarning(this.#deps, signal) }
    })
  }

  /** Returns the new key, so that the operator has it before any backup depends on it. */
  beginRotation(): Promise<KeyResult> {
    return this.#exclusively(async (signal) => {
      if (findRepositoryObject(this.#deps.registry)?.spec.readOnly) throw new Error(READ_ONLY)
      return { key: await beginRotation(this.#deps, signal) }
    })
  }

  completeRotation(): Promise<KeyResult> {
    return this.#exclusively(async (signal) => {
      const { registry } = this.#deps
      const keys = await readFleetKeys(this.#deps, signal)
      if (keys?.next === undefined) throw new Error('no key is being replaced; run "flotilla backups rotate-key"')
      if (findRepositoryObject(registry)) {
        await this.#retireKeys(await this.#activate(readRepository(registry), keys, {}, signal), signal)
      } else {
        await switchKey(keys.next, this.#deps, signal)
        await finishRotation(keys.next, this.#deps, signal)
      }
      return { key: keys.next }
    })
  }

  async run(signal: AbortSignal): Promise<void> {
    const { registry, log } = this.#deps
    const reconcile: Reconcile = (_, attempt) =>
      this.#serialize(async () => {
        const object = findRepositoryObject(registry)
        if (object === undefined) return DONE
        await this.#uploadIfDue(object, attempt.signal)
        await this.#publishWarning(attempt.signal)
        return { requeueAfterMs: Math.min(POLL_MS, this.#intervalMs) }
      })
    const controller = createController({ name: 'server-backup-upload', reconcile, timeoutMs: TIMEOUT_MS, log })
    const watcher = { deliver: () => controller.enqueueAfter(REPOSITORY_NAME, DEBOUNCE_MS) }
    const subscriptions = [BackupRepository, VolumeBackup, VolumeTransfer].map((kind) =>
      registry.feed.cache(kind).watchers.add(watcher, undefined),
    )
    controller.enqueue(REPOSITORY_NAME)
    signal.addEventListener('abort', () => this.#stopping.abort(), { once: true })
    await controller.start(signal)
    for (const unsubscribe of subscriptions) unsubscribe()
  }

  #exclusively<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    return this.#serialize(() => withDeadline(this.#stopping.signal, TIMEOUT_MS, work))
  }

  /** Switches the fleet to the location and to the newest of the keys, and uploads a backup. */
  async #activate(
    location: Repository,
    keys: FleetKeys,
    settings: Partial<BackupRepository['spec']>,
    signal: AbortSignal,
  ): Promise<FleetKeys> {
    const { registry } = this.#deps
    await prepareRepository(location, keys, signal)
    const switched = await switchKey(keys.next ?? keys.current, this.#deps, signal)
    await saveRepository(registry, withKey(location, switched.current), settings)
    await retryFailedTasks(registry)
    if (await this.#upload(signal)) return switched
    const { error } = findRepositoryObject(registry)?.status?.serverBackup ?? {}
    throw new Error(`the settings are saved, but the server's backup failed: ${error}`)
  }

  async #retireKeys(keys: FleetKeys, signal: AbortSignal): Promise<void> {
    const { registry } = this.#deps
    await removeRetiredPasswords(readRepository(registry), keys, signal)
    await finishRotation(keys.current, this.#deps, signal)
    await patchRepositoryStatus(registry, { status: { serverBackup: { warning: null } } })
  }

  async #uploadIfDue({ spec, status }: BackupRepository, signal: AbortSignal): Promise<void> {
    if (spec.suspend || spec.readOnly) return
    const { registry, pki } = this.#deps
    const { lastAttemptTime = '', error } = status?.serverBackup ?? {}
    const attemptedMs = Date.parse(lastAttemptTime) || 0
    const nowMs = Date.now()
    const isScheduled = nowMs - attemptedMs >= (error ? RETRY_MS : this.#intervalMs)
    const hasNewCa = !error && this.#uploadedCaHash !== pki.caHash
    if (isScheduled || hasNewCa || haveVolumesChanged(registry, attemptedMs, nowMs)) await this.#upload(signal)
    else if (hasNewImageBackup(registry, attemptedMs, nowMs)) await this.#upload(signal, IMAGE_TRIGGER)
  }

  /** Records the outcome in the status, and returns whether the upload succeeded. */
  #upload(signal: AbortSignal, trigger?: string): Promise<boolean> {
    const { registry, pki } = this.#deps
    const upload = async (): Promise<void> => {
      const { caHash } = pki
      await uploadServerBackup(readRepository(registry), this.#deps, signal, trigger)
      this.#uploadedCaHash = caHash
    }
    return recordTask('serverBackup', signal, upload, (patch) => patchRepositoryStatus(registry, patch))
  }

  /** Servers may have different key files, so each replaces only its own warning. */
  async #publishWarning(signal: AbortSignal): Promise<void> {
    const { registry } = this.#deps
    const published = findRepositoryObject(registry)?.status?.serverBackup?.warning
    const warning = await findKeyWarning(this.#deps, signal)
    // After a restart, any warning may be this server's. Another server would publish its own again.
    const isOwn = !this.#hasPublished || published === undefined || published === this.#warning
    if (isOwn && warning !== published)
      await patchRepositoryStatus(registry, { status: { serverBackup: { warning: warning ?? null } } })
    this.#warning = warning
    this.#hasPublished = true
  }
}
