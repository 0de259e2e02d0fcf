/** Warns when a write shortens the retention of existing backups, and names those that will be deleted. */

import { isDeepStrictEqual } from 'node:util'
import { BackupPolicy, serverRetention, volumeRetention } from '../../crds/backup/backup-policy.ts'
import { isShorter, type Retention } from '../../crds/backup/retention.ts'
import { backupSourceKey, parseSourceKey, sourceFor, sourceKey, VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { BackupRepository, DataCopy, PersistentVolumeClaim, Unit } from '../../crds/index.ts'
import type { ApiObject, Metadata } from '../../crds/kind/kind.ts'
import { explainRetention, selectExpired } from '../../lib/domain/restic/expiry.ts'
import { groupBy } from '../../lib/util/group-by.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import type { AdmissionPlugin, AdmissionRequest } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'
import type { PluginContext } from './dynamic/context.ts'
import { listStored } from './visible-objects.ts'

/** The retention of each source before and after a write, and the backups that it may affect. */
interface RetentionChange {
  readonly backups: readonly VolumeBackup[]
  readonly before: (source: string) => Retention
  readonly after: (source: string) => Retention
}

const KIND_KEYS = new Set([BackupPolicy.key, PersistentVolumeClaim.key, Unit.key])
const MAX_NAMED_SOURCES = 10
const MAX_NAMED_BACKUPS = 3

export function retentionWarnings(context: PluginContext): AdmissionPlugin {
  const { registry } = context
  return {
    handles: (kind) => KIND_KEYS.has(kind.key) && registry.feed.cache(BackupRepository).entries.size > 0,
    validate: (object, request) => {
      if (request.kind.key === BackupPolicy.key) checkPolicy(object as BackupPolicy, request, context)
      else checkSubject(object, request, context)
    },
    validateDelete: (_, request) => {
      if (request.kind.key === BackupPolicy.key) checkPolicy(undefined, request, context)
    },
  }
}

/** `policy` is undefined for a deletion, after which another policy may select its volumes. */
function checkPolicy(policy: BackupPolicy | undefined, request: AdmissionRequest, context: PluginContext): void {
  const { registry } = context
  if (isDeepStrictEqual(policy?.spec, request.previous?.spec)) return
  const current = listStored<BackupPolicy>(registry, BackupPolicy)
  const others = current.filter(({ metadata }) => metadata.name !== request.previous?.metadata.name)
  const next = policy ? [...others, policy] : others
  if (isShorter(serverRetention(next), serverRetention(current)))
    request.warn("the shorter retention also applies to the servers' backups, and takes effect in 24 hours")
  const change: RetentionChange = {
    backups: listStored<VolumeBackup>(registry, VolumeBackup),
    before: (source) => volumeRetention(current, findSubject(registry, source)),
    after: (source) => volumeRetention(next, findSubject(registry, source)),
  }
  warnOfDeletions(change, request, context)
}

/** New labels can select another policy, and a new claim or Unit inherits the backups of a deleted one. */
function checkSubject({ metadata }: ApiObject, request: AdmissionRequest, context: PluginContext): void {
  const { registry } = context
  const previous = request.previous?.metadata
  if (request.author === undefined || (previous && isDeepStrictEqual(previous.labels, metadata.labels))) return
  const policies = listStored<BackupPolicy>(registry, BackupPolicy)
  const retention = volumeRetention(policies, metadata)
  if (!isShorter(retention, volumeRetention(policies, previous))) return
  const own = sourceFor(metadata)
  // Also finds the other members of its sets, and avoids parsing the remaining backups.
  const quotedName = JSON.stringify(own.name)
  const inNamespace = [...registry.feed.cache(VolumeBackup).entries.from('', `${own.namespace}/`)]
  const backups = inNamespace.filter(({ bytes }) => bytes.includes(quotedName)).map(objectOf) as VolumeBackup[]
  const before = (source: string): Retention => volumeRetention(policies, findSubject(registry, source))
  const after = (source: string): Retention => (source === sourceKey(own) ? retention : before(source))
  warnOfDeletions({ backups, before, after }, request, context)
}

function warnOfDeletions(
  { backups, before, after }: RetentionChange,
  { author, warn }: AdmissionRequest,
  { authorizer, registry }: PluginContext,
): void {
  const completed = backups.filter(({ status }) => status?.phase === 'Completed')
  if (completed.length === 0) return
  const copies = listStored<DataCopy>(registry, DataCopy)
  const findExpired = (findRetention: RetentionChange['before']): Readonly<VolumeBackup>[] =>
    selectExpired(explainRetention(completed, { findRetention, copies }))
  const alreadyExpired = new Set(findExpired(before))
  const expiring = findExpired(after).filter((backup) => !alreadyExpired.has(backup))
  const sources = [...groupBy(expiring, backupSourceKey)]
  for (const [source, own] of sources.slice(0, MAX_NAMED_SOURCES)) {
    const access = {
      verb: 'list',
      group: VolumeBackup.group,
      resource: VolumeBackup.plural,
      namespace: own[0]?.metadata.namespace,
    }
    const mayList = author === undefined || authorizer.decide(author, access).allowed
    const deleted = mayList ? describeBackups(source, own) : 'backups'
    warn(`in 24 hours, the shorter retention will delete ${deleted}; to prevent that, revert this change`)
  }
  if (sources.length > MAX_NAMED_SOURCES)
    warn(`it will delete ${expiring.length} backups of ${sources.length} volumes in total`)
}

function describeBackups(source: string, backups: readonly Readonly<VolumeBackup>[]): string {
  const oldestFirst = backups.toReversed().map(({ status }) => `${status?.snapshotID} of ${status?.snapshotTime}`)
  const count = backups.length === 1 ? '1 backup' : `${backups.length} backups`
  return `${count} of ${source} (${abbreviateList(oldestFirst, MAX_NAMED_BACKUPS)})`
}

function findSubject(registry: Registry, key: string): Metadata | undefined {
  const source = parseSourceKey(key)
  if (source === undefined) return undefined
  const kind = source.kind === 'Unit' ? Unit : PersistentVolumeClaim
  return createRelatedLookup(registry, source.namespace).find(kind, source.name)?.metadata
}
