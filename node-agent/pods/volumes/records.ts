/**
 * Records on disk the identity of each volume, and whether it is in use or has been replaced. A server that is restored
 * from a backup does not know the transfers that followed it, and would otherwise start pods on replaced data or delete
 * the current data.
 */

import { mkdir, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import * as z from 'zod'
import type { PersistentVolume } from '../../../crds/kubernetes/index.ts'
import {
  directoryMachine,
  REPLACED_BY,
  RESTORED_FROM,
  restoredRevision,
  type Successor,
} from '../../../crds/machine/volume-directories.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import type { Informer } from '../../../lib/client/informer.ts'
import { writeDurable } from '../../../lib/os/durable-file.ts'
import { readTextIfExists } from '../../../lib/os/files.ts'

const VolumeRecord = z.object({
  /** The volume's resourceVersion when the record was written. */
  revision: z.string().regex(/^\d+$/),
  /** The volume's `RESTORED_FROM` annotation at that time. */
  restoredFrom: z.string().optional(),
  successor: z.object({ name: z.string(), machine: z.string().optional() }).optional(),
  /** Of a provisioned volume's directory. */
  birthTime: z.string().optional(),
})
export type VolumeRecord = z.output<typeof VolumeRecord>
type Identity = Pick<VolumeRecord, 'birthTime'>

export interface VolumeRecords {
  /** Updates the volume's record, unless it is newer than a restored server's state. In that case, returns it. */
  sync(name: string): Promise<VolumeRecord | undefined>
  /** Stores the fields if they have changed. */
  amend(name: string, fields: Identity): Promise<void>
  /** For a removed directory. The record of a replaced volume stays, because it leads to the current data. */
  forget(name: string): Promise<void>
}

type Volumes = Pick<Informer<PersistentVolume>, 'get'>

export function createVolumeRecords(volumes: Volumes, dataDir: string, log: Logger): VolumeRecords {
  const serialize = limiter(1)

  async function sync(name: string): Promise<VolumeRecord | undefined> {
    const stored = await readVolumeRecord(dataDir, name)
    const volume = volumes.get(name)
    if (volume === undefined) return undefined
    const observed: VolumeRecord = {
      revision: volume.metadata.resourceVersion ?? '0',
      restoredFrom: volume.metadata.annotations?.[RESTORED_FROM],
      successor: findSuccessor(volume, volumes),
    }
    const agrees = stored?.successor?.name === observed.successor?.name
    if (stored && !agrees && isNewerThanBackup(stored, volume)) return stored
    const isUpToDate = stored ? stored.restoredFrom === observed.restoredFrom : directoryMachine(volume) === undefined
    if (agrees && isUpToDate) return undefined
    await store(name, { ...stored, ...observed, successor: agrees ? stored?.successor : observed.successor })
    return undefined
  }

  async function amend(name: string, fields: Identity): Promise<void> {
    await sync(name)
    const stored = await readVolumeRecord(dataDir, name)
    const amended = { revision: volumes.get(name)?.metadata.resourceVersion ?? '0', ...stored, ...fields }
    if (!isDeepStrictEqual(stored, amended)) await store(name, amended)
  }

  /** A full disk must not keep pods from starting, or directories from being removed. */
  function store(name: string, record: VolumeRecord): Promise<void> {
    return writeRecord(recordPath(dataDir, name), record).catch((err: unknown) =>
      log.warn({ err, volume: name }, 'failed to record the state of a volume, will retry'),
    )
  }

  async function forget(name: string): Promise<void> {
    const path = recordPath(dataDir, name)
    const stored = await readVolumeRecord(dataDir, name)
    if (stored?.successor === undefined) await rm(path, { force: true })
  }

  return {
    sync: (name) => serialize(() => sync(name)),
    amend: (name, fields) => serialize(() => amend(name, fields)),
    forget: (name) => serialize(() => forget(name)),
  }
}

/** Whether a PersistentVolume has referred to this directory, even if the server no longer knows that volume. */
export async function hasVolumeRecord(dataDir: string, name: string): Promise<boolean> {
  return (await readTextIfExists(recordPath(dataDir, name))) !== undefined
}

function findSuccessor({ metadata, status }: Readonly<PersistentVolume>, volumes: Volumes): Successor | undefined {
  const name = metadata.annotations?.[REPLACED_BY]
  if (name === undefined || status?.phase !== 'Released') return undefined
  const successor = volumes.get(name)
  return { name, machine: successor && directoryMachine(successor) }
}

/** Whether the record was written between the server's backup and its restore. */
function isNewerThanBackup(record: VolumeRecord, volume: Readonly<PersistentVolume>): boolean {
  const backupRevision = restoredRevision(volume)
  if (backupRevision === undefined || record.restoredFrom === volume.metadata.annotations?.[RESTORED_FROM]) return false
  return BigInt(record.revision) > backupRevision
}

function recordPath(dataDir: string, name: string): string {
  return join(dataDir, 'agent', 'volume-records', name)
}

export async function readVolumeRecord(dataDir: string, name: string): Promise<VolumeRecord | undefined> {
  const text = await readTextIfExists(recordPath(dataDir, name))
  if (text === undefined) return undefined
  try {
    return VolumeRecord.parse(JSON.parse(text))
  } catch {
    return undefined // a damaged record is written again
  }
}

async function writeRecord(path: string, record: VolumeRecord): Promise<void> {
  await mkdir(dirname(path), { recursive: true })
  await writeDurable(path, `${JSON.stringify(record)}\n`, 0o600)
}
