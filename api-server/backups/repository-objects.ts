/** Reads and writes the BackupRepository and its Secret in the registry. */
import { BackupRepository, REPOSITORY_NAME, REPOSITORY_SECRET, RETRY_NOW } from '../../crds/backup/backup-repository.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { Secret } from '../../crds/kubernetes/index.ts'
import { encodeCredentials, parseRepository, type Repository } from '../../lib/domain/restic/repository.ts'
import { objectOf } from '../registry/entry.ts'
import { mergePatch } from '../registry/patch/merge.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'

const REPOSITORY: ObjectLocation = { kind: BackupRepository, namespace: undefined, name: REPOSITORY_NAME }
const SECRET: ObjectLocation = { kind: Secret, ...REPOSITORY_SECRET }

export function findRepositoryObject(registry: Registry): BackupRepository | undefined {
  return find(registry, REPOSITORY) as BackupRepository | undefined
}

/** Throws if backups are not enabled. */
export function readRepository(registry: Registry): Repository {
  return parseRepository(find(registry, REPOSITORY), find(registry, SECRET))
}

export async function saveRepository(
  registry: Registry,
  repository: Repository,
  settings: Partial<BackupRepository['spec']>,
): Promise<void> {
  await put(registry, SECRET, () => ({ data: encodeCredentials(repository) }))
  await put(registry, REPOSITORY, (current) => ({
    spec: { ...(current?.spec as object), url: repository.url, ...settings },
  }))
}

export async function patchRepositoryStatus(registry: Registry, patch: object): Promise<void> {
  await registry.update(REPOSITORY, (current) => mergePatch(current, patch) as ApiObject, 'status')
}

export async function retryFailedTasks(registry: Registry): Promise<void> {
  const failed = Object.entries(findRepositoryObject(registry)?.status ?? {}).filter(([, task]) => task?.error)
  const overdue = { lastAttemptTime: RETRY_NOW }
  await patchRepositoryStatus(registry, { status: Object.fromEntries(failed.map(([name]) => [name, overdue])) })
}

function find(registry: Registry, location: ObjectLocation): ApiObject | undefined {
  const entry = registry.find(location)
  return entry && objectOf(entry)
}

async function put(
  registry: Registry,
  location: ObjectLocation,
  fields: (current?: ApiObject) => object,
): Promise<void> {
  if (registry.find(location)) {
    await registry.update(location, (current) => ({ ...current, ...fields(current) }), undefined)
    return
  }
  const { kind, namespace, name } = location
  const metadata = { name, ...(namespace && { namespace }) }
  await registry.create(kind, namespace, { apiVersion: kind.apiVersion, kind: kind.kind, metadata, ...fields() })
}
