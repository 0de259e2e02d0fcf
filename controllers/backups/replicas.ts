/** Backs up one member of a StatefulSet that declares replicas. Other subjects pass through unchanged. */

import { claimOrdinal, replicaOrdinals, replicaSeries } from '../../crds/backup/replica-backups.ts'
import { type BackupStatus, backupTimeMs } from '../../crds/backup/volume-backup.ts'
import { REPLICA_ORDINALS, REPLICA_SERIES } from '../../crds/keys/backups.ts'
import type { StatefulSet } from '../../crds/kubernetes/index.ts'
import { listSiblingClaims, type Membership } from '../../crds/kubernetes/replicated-claims.ts'
import { namespaceOf } from '../../lib/client/informer.ts'
import { type Candidate, listBackupCandidates } from '../../lib/domain/backups/choose-replica.ts'
import { type Context, findHistory, findReplica, type SetMember, type Subject } from './subjects.ts'

type Replica = Membership<Readonly<StatefulSet>>

/** Below Sentinel's usual `down-after-milliseconds` and Galera's `evs.suspect_timeout`, both 5 s. */
const PRIMARY_PAUSE_SECONDS = 3
/** After this time, a backup of the only healthy member matters more than its pause. */
const STANDBY_WAIT_MS = 600_000
const STOPPED = 'its StatefulSet was scaled to 0, so another member may have had later writes'

function listCandidates(subject: Subject, replica: Replica, context: Context): Candidate[] {
  const { namespace = '' } = subject.metadata
  return listBackupCandidates(replica, {
    claims: context.claims.inGroup(namespaceOf, namespace),
    pods: context.pods.inGroup(namespaceOf, namespace),
    copies: context.copies.inGroup(namespaceOf, namespace),
    history: findHistory(subject, context),
    nowMs: Date.now(),
  })
}

/** The subject to back up for one that has been due since `dueMs`. Undefined if the backup must wait. */
export function chooseScheduledSubject(subject: Subject, dueMs: number, context: Context): Subject | undefined {
  const replica = findReplica(subject, context)
  if (replica === undefined) return subject
  const { metadata, spec } = replica.set
  const [best] = listCandidates(subject, replica, context)
  const waitedMs = Date.now() - Math.max(dueMs, Date.parse(metadata.creationTimestamp ?? ''))
  const awaitsStandby = best?.role === 'Primary' && spec.replicas !== 1 && waitedMs < STANDBY_WAIT_MS
  return awaitsStandby ? undefined : best?.claim
}

/** A member can fail or be promoted while its backup waits. */
export function findReplicaRefusal(subject: Subject, context: Context): string | undefined {
  const replica = findReplica(subject, context)
  if (replica === undefined) return undefined
  const candidates = listCandidates(subject, replica, context)
  if (candidates.some(({ claim }) => claim.metadata.name === subject.metadata.name)) return undefined
  const { name, namespace } = replica.set.metadata
  if (candidates.length > 0) return `the member is no longer a healthy standby of statefulset/${name}; retry the backup`
  return `statefulset/${name} has no healthy member with its data; run "flotilla why statefulset/${name} -n ${namespace}"`
}

/** The fields that the assignment of a replica's backup has in addition. */
export function describeReplica({ subject, location }: SetMember, context: Context): BackupStatus {
  const replica = findReplica(subject, context)
  if (replica === undefined || location.claim === undefined) return {}
  const own = listCandidates(subject, replica, context).find(
    ({ claim }) => claim.metadata.name === subject.metadata.name,
  )
  const mayFailOver = own?.role !== 'Standby' && (replica.set.spec.replicas ?? 1) > 1
  const annotations = { ...location.claim.annotations, ...buildAnnotations(subject, replica, context) }
  return {
    claim: { ...location.claim, annotations },
    ...(mayFailOver && { maxPauseSeconds: PRIMARY_PAUSE_SECONDS }),
    ...(own?.role === 'Stopped' && { warnings: [STOPPED] }),
  }
}

/** A series continues for as long as one of the claims remains. */
function buildAnnotations(subject: Subject, replica: Replica, context: Context): Record<string, string> {
  const claims = [subject, ...listSiblingClaims(replica, context.claims.list())]
  const oldestMs = Math.min(...claims.map(({ metadata }) => Date.parse(metadata.creationTimestamp ?? '')))
  const previous = findHistory(subject, context).find(
    (backup) => replicaSeries(backup) !== undefined && backupTimeMs(backup) >= oldestMs,
  )
  const { replicas = 1, ordinals } = replica.set.spec
  const running = Array.from({ length: replicas }, (_, index) => (ordinals?.start ?? 0) + index)
  const stopped = previous ? replicaOrdinals(previous) : claims.map(({ metadata }) => claimOrdinal(metadata.name))
  return {
    [REPLICA_SERIES]: (previous && replicaSeries(previous)) ?? subject.metadata.uid ?? '',
    [REPLICA_ORDINALS]: (replicas > 0 ? running : stopped).join(),
  }
}
