/**
 * Changes a backup's objects while they are restored, so that the restored fleet cannot harm the original's backups or
 * newer volume data. No component ever sees the unchanged objects.
 */

import { BackupRepository, REPOSITORY_SECRET } from '../../../crds/backup/backup-repository.ts'
import { isFinished as isBackupFinished, VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { DNSName } from '../../../crds/dns/dns-name.ts'
import { LoadedImage } from '../../../crds/image/loaded-image.ts'
import { isComposeBuild } from '../../../crds/image/reference.ts'
import { RESTORES } from '../../../crds/keys/backups.ts'
import { RECOVERED } from '../../../crds/keys/images.ts'
import { RESTORED_FROM } from '../../../crds/keys/volumes.ts'
import { EndpointSlice, Namespace, PersistentVolume, Secret } from '../../../crds/kubernetes/index.ts'
import { Lease, NODE_LEASES } from '../../../crds/kubernetes/lease.ts'
import { DataCopy } from '../../../crds/machine/data-copy.ts'
import { withoutDrain } from '../../../crds/machine/drain.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { isFinished as isTransferFinished, VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { isServerSlice, SERVER_SLICES } from '../../../crds/subnet/server-slices.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { isFinished as isUpgradeFinished, Upgrade } from '../../../crds/upgrade/upgrade.ts'
import { RESTORES_NAMESPACE, readRestores } from '../../../lib/domain/backups/server-restores.ts'
import { activeRequest, isMovingVolumes } from '../../../lib/domain/machines/drain-request.ts'
import { encodeCredentials, type Repository } from '../../../lib/domain/restic/repository.ts'
import { tryParseObject } from '../../../lib/encoding/json.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../../../lib/time/timeouts.ts'
import { kindPrefix, storeKey } from '../../registry/entry.ts'
import { KEY_RECORD, readRecord, type SecretKey } from '../../store/encryption/record.ts'
import { decrypt, encryptValue, parseEncryptedValue } from '../../store/encryption/value.ts'
import type { VerifiedSnapshot } from '../../store/snapshot/file.ts'
import type { KeyValue } from '../../store/store.ts'
import { extractCaKeys } from '../key-files.ts'
import { FLEET_KEY_RECORD, wrapKeys } from '../key-record.ts'
import type { DownloadedBackup } from './download.ts'

type Backup = Pick<VerifiedSnapshot, 'revision' | 'storedFiles'>

const SECRET_KEY = storeKey(Secret, REPOSITORY_SECRET.namespace, REPOSITORY_SECRET.name)
const SERVER_SLICES_PREFIX = storeKey(EndpointSlice, 'default', SERVER_SLICES)
const MACHINE_LEASES_PREFIX = storeKey(Lease, NODE_LEASES, '')
const RESTORES_KEY = storeKey(Namespace, undefined, RESTORES_NAMESPACE)
/** A machine that stays off during more restores than this loses the images of the first. */
const MAX_RESTORES = 3
const INTERRUPTED = 'the server was restored from a backup in which this was unfinished'

export class Safeguards {
  /** The repository that the fleet only reads, once it has passed `apply`. */
  repositoryUrl: string | undefined
  /** The DNSNames that have passed `apply`, and must be taken over. */
  readonly dnsNames = new Set<string>()
  readonly #backup: Backup
  readonly #download: DownloadedBackup | undefined
  readonly #time: string
  #secretKeys: readonly SecretKey[] = []
  #hasExclusiveUnit = false
  #longestLeaseMs = DEFAULT_LEASE_DURATION_MS

  constructor(backup: Backup, download: DownloadedBackup | undefined, now: Date) {
    this.#backup = backup
    this.#download = download
    this.#time = now.toISOString()
  }

  /**
   * How long the servers must stay stopped, once all items have passed `apply`. The backup may name an earlier holder of
   * an exclusive Unit, which would start it before the lease of its present holder has expired.
   */
  get minimumOutageMs(): number {
    return this.#hasExclusiveUnit ? this.#longestLeaseMs : 0
  }

  /** Must be given the items in their order, in which the keys of the Secrets precede the Secrets. */
  apply(item: KeyValue): KeyValue {
    const download = this.#download
    if (download) {
      if (item.key === KEY_RECORD) this.#secretKeys = readRecord(item.value, []).keys
      if (item.key === SECRET_KEY) return this.#replaceCredentials(item, download.repository)
      if (item.key === FLEET_KEY_RECORD)
        return { ...item, value: wrapKeys(download.keys, extractCaKeys(this.#backup.storedFiles)) }
    }
    if (item.key.startsWith(kindPrefix(BackupRepository))) return edit(item, this.#makeReadOnly)
    if (item.key.startsWith(kindPrefix(PersistentVolume))) return edit(item, this.#markRestored)
    if (item.key.startsWith(kindPrefix(VolumeBackup))) return edit(item, this.#cancelBackup)
    if (item.key.startsWith(kindPrefix(VolumeTransfer))) return edit(item, this.#cancelTransfer)
    if (item.key.startsWith(kindPrefix(DataCopy))) return edit(item, this.#cancelDiscard)
    if (item.key.startsWith(kindPrefix(Upgrade))) return edit(item, this.#cancelUpgrade)
    if (item.key.startsWith(kindPrefix(Machine))) return edit(item, this.#cancelDrainRequest)
    if (item.key.startsWith(kindPrefix(DNSName))) return edit(item, this.#disownName)
    if (item.key.startsWith(kindPrefix(LoadedImage))) return edit(item, this.#suspendExpiry)
    if (item.key === RESTORES_KEY) return edit(item, this.#recordRestore)
    if (item.key.startsWith(SERVER_SLICES_PREFIX)) return edit(item, this.#forgetServers)
    if (item.key.startsWith(kindPrefix(Unit))) this.#observeUnit(parse(item))
    if (item.key.startsWith(MACHINE_LEASES_PREFIX)) this.#observeLease(parse(item))
    return item
  }

  #observeUnit({ spec }: Partial<Unit>): void {
    if (spec?.failover === 'exclusive') this.#hasExclusiveUnit = true
  }

  #observeLease({ spec }: Partial<Lease>): void {
    this.#longestLeaseMs = Math.max(this.#longestLeaseMs, (spec?.leaseDurationSeconds ?? 0) * 1_000)
  }

  /** Clients and controllers would fail over to the original fleet, which accepts their certificates. */
  readonly #forgetServers = (slice: EndpointSlice): void => {
    if (isServerSlice(slice.metadata)) slice.endpoints = []
  }

  /** The original fleet may still serve the name, so this one has to take it over explicitly. */
  readonly #disownName = (name: DNSName): void => {
    this.dnsNames.add(name.metadata.name)
    name.spec.takeOverFrom = undefined
    name.status = { otherOwnerID: name.status?.ownerID ?? 'unknown' }
  }

  readonly #makeReadOnly = ({ spec }: BackupRepository): void => {
    spec.readOnly = true
    spec.url = this.#download?.repository.url ?? spec.url
    this.repositoryUrl = spec.url
  }

  readonly #markRestored = ({ metadata }: PersistentVolume): void => {
    metadata.annotations = { ...metadata.annotations, [RESTORED_FROM]: `${this.#backup.revision}@${this.#time}` }
  }

  /** The image may have been deployed since. */
  readonly #suspendExpiry = ({ metadata, spec, status }: LoadedImage): void => {
    const usage = status?.usage ?? 'New'
    const isExpiring = usage === 'Obsolete' || (usage === 'New' && isComposeBuild(spec))
    if (isExpiring) metadata.annotations = { ...metadata.annotations, [RECOVERED]: this.#time }
  }

  /** Lets the machines return the images that were loaded since, and keep the files of services that were deployed since. */
  readonly #recordRestore = (namespace: Namespace): void => {
    const backupRevision = Number(this.#backup.revision)
    const restores = [...readRestores(namespace), { time: this.#time, backupRevision, known: [] }]
    const { metadata } = namespace
    metadata.annotations = { ...metadata.annotations, [RESTORES]: JSON.stringify(restores.slice(-MAX_RESTORES)) }
  }

  /** Agents of release 0.3.0 do not know `readOnly`, and would take the backup. */
  readonly #cancelBackup = (backup: VolumeBackup): void => {
    if (isBackupFinished(backup)) return
    backup.status = { ...backup.status, phase: 'Failed', message: INTERRUPTED, completionTime: this.#time }
  }

  /** Repeating a transfer would discard what was written since. From Switching on, it copies nothing. */
  readonly #cancelTransfer = (transfer: VolumeTransfer): void => {
    if (isTransferFinished(transfer) || transfer.status?.phase === 'Switching') return
    // The other members of a group follow the first, which may be switching already.
    const [leaderUid] = transfer.status?.members ?? []
    if (leaderUid !== undefined && leaderUid !== transfer.metadata.uid) return
    transfer.status = { ...transfer.status, phase: 'Failed', message: INTERRUPTED, phaseTime: this.#time }
  }

  /** The copy may have become current since, and the machine's check of the current copy is outdated. */
  readonly #cancelDiscard = ({ spec, status }: DataCopy): void => {
    if (status?.role !== 'Discarded') spec.discard = undefined
    if (status) status.checkID = undefined
  }

  /** The package may be the reason for the restore, and the hosts may run a later build by now. */
  readonly #cancelUpgrade = (upgrade: Upgrade): void => {
    if (!isUpgradeFinished(upgrade)) upgrade.spec.cancel = true
  }

  /** The request may have been canceled since, and the machine may store newer data. */
  readonly #cancelDrainRequest = (machine: Machine): void => {
    const id = activeRequest(machine)?.id
    if (id === undefined) return
    if (isMovingVolumes(machine)) machine.spec = { ...machine.spec, taints: withoutDrain(machine) }
    machine.status = { ...machine.status, drain: { id, phase: 'Failed', phaseTime: this.#time, message: INTERRUPTED } }
  }

  #replaceCredentials(item: KeyValue, repository: Repository): KeyValue {
    const replaceData = (secret: Secret): void => {
      secret.data = encodeCredentials(repository)
    }
    const encrypted = parseEncryptedValue(item.value)
    if (encrypted === undefined) return edit(item, replaceData)
    const key = this.#secretKeys.find(({ name }) => name === encrypted.name)?.key
    const plaintext = key && decrypt(key, encrypted.sealed, item.key)
    if (!key || !plaintext)
      throw new Error("cannot decrypt the repository's Secret in this backup; restore another one")
    const { value } = edit({ ...item, value: plaintext }, replaceData)
    return { ...item, value: encryptValue(encrypted.name, key, value, item.key) }
  }
}

/** Reads an object that is restored unchanged. A damaged one must not prevent the restore. */
function parse<T>(item: KeyValue): Partial<T> {
  return (tryParseObject(Buffer.from(item.value).toString()) ?? {}) as Partial<T>
}

/** `change` modifies the object in place, because the registry relies on the order of the stored fields. */
function edit<T>(item: KeyValue, change: (object: T) => void): KeyValue {
  const object = JSON.parse(Buffer.from(item.value).toString()) as T
  change(object)
  return { ...item, value: Buffer.from(JSON.stringify(object)) }
}
