/** What the controllers of the repository share. */

import type { Logger } from 'pino'
import type { BackupPolicy } from '../../../crds/backup/backup-policy.ts'
import { BackupRepository, REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { parseSourceKey, VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import type { LoadedImage } from '../../../crds/image/loaded-image.ts'
import type { Metadata } from '../../../crds/kind/kind.ts'
import type { Namespace, PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import type { DataCopy } from '../../../crds/machine/data-copy.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import type { Informer } from '../../../lib/client/informer.ts'
import type { Repository } from '../../../lib/domain/restic/repository.ts'
import { listSnapshots } from '../../../lib/domain/restic/snapshots.ts'
import { buildCatalog, type Catalog } from './catalog.ts'

export interface RepositoryDeps {
  readonly client: ApiClient
  readonly log: Logger
  /** Without it, restic has no cache. */
  readonly dataDir?: string
  readonly repositories: Informer<BackupRepository>
  readonly policies: Informer<BackupPolicy>
  readonly backups: Informer<VolumeBackup>
  readonly namespaces: Informer<Namespace>
  readonly claims: Informer<PersistentVolumeClaim>
  readonly copies: Informer<DataCopy>
  readonly units: Informer<Unit>
  readonly images: Informer<LoadedImage>
  readonly machines: Informer<Machine>
  /** Whether no backup is assigned to a machine. */
  readonly isIdle: () => boolean
  /** Called when backups may be assigned again. */
  readonly onUnlocked: () => void
}

/** The context of one reconcile. */
export interface Session extends RepositoryDeps {
  readonly repository: Repository
  readonly cacheDir: string | undefined
  readonly signal: AbortSignal
}

export interface Observation {
  readonly catalog: Catalog
  /** All VolumeBackups, read after the snapshots. */
  readonly records: readonly Readonly<VolumeBackup>[]
}

export async function observe(session: Session): Promise<Observation> {
  const { client, repository, cacheDir, signal } = session
  const snapshots = await listSnapshots(repository, { cacheDir, signal })
  const { items: records } = await client.list(VolumeBackup, { signal })
  const hasSource = (key: string): boolean => findSourceMetadata(key, session) !== undefined
  return { catalog: buildCatalog(snapshots, { records, hasSource }, Date.now()), records }
}

export function findSourceMetadata(key: string, { claims, units }: RepositoryDeps): Readonly<Metadata> | undefined {
  const source = parseSourceKey(key)
  if (source === undefined) return undefined
  const subject = source.kind === 'Unit' ? units.get(source.name) : claims.get(`${source.namespace}/${source.name}`)
  return subject?.metadata
}

export async function patchRepositoryStatus(
  { client, signal }: Pick<Session, 'client' | 'signal'>,
  body: object,
): Promise<void> {
  await client.patch(BackupRepository, REPOSITORY_NAME, { type: 'merge', subresource: 'status', body, signal })
}
