/** Downloads a server's backup from the repository, and finds the key that decrypts it. */
import { join } from 'node:path'
import { type Repository, withKey } from '../../../lib/domain/restic/repository.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import { listSnapshots, SERVER_SOURCE, type Snapshot } from '../../../lib/domain/restic/snapshots.ts'
import { WrongKeyError } from '../../store/snapshot/blocks.ts'
import { readSnapshot } from '../../store/snapshot/file.ts'
import type { KeyValue, StoredFile } from '../../store/store.ts'
import { extractCaKeys } from '../key-files.ts'
import { FLEET_KEY_RECORD, type FleetKeys, unwrapKeys, withCurrentKey } from '../key-record.ts'

export interface DownloadedBackup {
  readonly file: string
  /** Decrypts the file. It is a retired key if the backup is older than a rotation. */
  readonly secret: Buffer
  readonly repository: Repository
  /** The keys for the restored fleet, which must not return to a retired one. */
  readonly keys: FleetKeys
}

interface Request {
  readonly location: Repository
  readonly key: Buffer
  /** `latest`, or an ID. */
  readonly snapshotID: string
  /** A private directory for the files. */
  readonly directory: string
  readonly onNotice: (message: string) => void
}

export async function downloadServerBackup(request: Request, signal: AbortSignal): Promise<DownloadedBackup> {
  const { location, key, snapshotID, directory, onNotice } = request
  const repository = withKey(location, key)
  const download = async ({ id }: Snapshot): Promise<string> => {
    await restic(repository, ['restore', id, '--no-lock', '--target', join(directory, id)], { signal })
    return join(directory, id, SERVER_SOURCE)
  }
  const snapshots = (await listSnapshots(repository, { signal })).filter(({ source }) => source === SERVER_SOURCE)
  const [newest] = snapshots
  const snapshot = snapshotID === 'latest' ? newest : snapshots.find(({ id }) => snapshotID.startsWith(id))
  if (!newest || !snapshot) {
    const available = snapshots.map(describeSnapshot).join(', ') || 'none'
    throw new Error(`the repository has no server backup "${snapshotID}"; it has: ${available}`)
  }
  onNotice(`downloading the server backup ${describeSnapshot(snapshot)}`)
  const file = await download(snapshot)
  const ownKeys = await readKeys(file, key, signal)
  if (ownKeys) return { file, secret: key, repository, keys: ownKeys }

  const keys = snapshot === newest ? undefined : await readKeys(await download(newest), key, signal)
  if (keys)
    for (const secret of keys.retired)
      if (await readKeys(file, secret, signal)) return { file, secret, repository, keys }
  throw new Error(
    `the key opens the repository, but not the server backup ${snapshot.id}; if a rotation was interrupted, use its other key`,
  )
}

/** The fleet's keys in a backup, without an unfinished rotation. Undefined if `secret` does not decrypt the file. */
async function readKeys(file: string, secret: Buffer, signal: AbortSignal): Promise<FleetKeys | undefined> {
  let record: Uint8Array | undefined
  const files: StoredFile[] = []
  const onItem = ({ key, value }: KeyValue): void => {
    if (key === FLEET_KEY_RECORD) record = value
  }
  try {
    await readSnapshot(file, { onItem, onFile: (stored) => void files.push(stored) }, { secret, signal })
  } catch (error) {
    if (error instanceof WrongKeyError) return undefined
    throw error
  }
  const { current = secret, retired = [] } = unwrapKeys(record, extractCaKeys(files)) ?? {}
  return withCurrentKey({ current, retired }, secret)
}

function describeSnapshot({ id, timeMs }: Snapshot): string {
  return `${id} of ${new Date(timeMs).toISOString()}`
}
