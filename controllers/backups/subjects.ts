/** Looks up claims and Units in the caches: their data, their backups, and the sets that they are saved in. */
import { type BackupPolicy, policyFor } from '../../crds/backup/backup-policy.ts'
import { templateKey } from '../../crds/backup/replica-backups.ts'
import {
  type BackupSource,
  type BackupStatus,
  backupTemplateKey,
  backupTimeMs,
  isFinished,
  sourceFor,
  sourceKey,
  type VolumeBackup,
} from '../../crds/backup/volume-backup.ts'
import { IMPORTED_SNAPSHOT } from '../../crds/keys/backups.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod, StatefulSet } from '../../crds/kubernetes/index.ts'
import { findReplicaMembership, type Membership } from '../../crds/kubernetes/replicated-claims.ts'
import type { DataCopy } from '../../crds/machine/data-copy.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { type Copy, findCurrent, isLost, ownerKey } from '../../lib/domain/data-copies/copies.ts'
import { findClaimGroup, type Workload } from '../../lib/domain/workloads/claim-groups.ts'
import { BEING_TRANSFERRED, type Location, locateClaim, locateUnit, usesPause } from './plan.ts'

const WORKLOAD_CACHES = ['statefulSets', 'deployments', 'sets', 'controllers', 'daemons', 'jobs', 'cronJobs'] as const

export interface FleetCaches extends Record<(typeof WORKLOAD_CACHES)[number], { list(): readonly Workload[] }> {
  readonly statefulSets: { list(): readonly Readonly<StatefulSet>[] }
  readonly copies: Informer<DataCopy>
  readonly machines: Informer<Machine>
  readonly units: Informer<Unit>
  readonly pods: Informer<Pod>
  readonly claims: Informer<PersistentVolumeClaim>
  readonly volumes: Informer<PersistentVolume>
}

export interface Context extends FleetCaches {
  readonly client: ApiClient
  readonly backups: Informer<VolumeBackup>
  readonly policies: Informer<BackupPolicy>
}

export type Subject = Readonly<PersistentVolumeClaim | Unit>

export interface SetMember {
  readonly subject: Subject
  readonly location: BackupStatus
}

export interface BackupSet {
  readonly members: readonly SetMember[]
  /** About the claims of the same pods that are not members. */
  readonly warnings: readonly string[]
}

const MAX_WARNINGS = 5

/** An interrupted import never finishes, and must not block the schedule. */
export function isActive(backup: Readonly<VolumeBackup>): boolean {
  return !isFinished(backup) && !backup.metadata.annotations?.[IMPORTED_SNAPSHOT]
}

export function findSubject({ kind, namespace, name }: BackupSource, { units, claims }: Context): Subject | undefined {
  return kind === 'Unit' ? units.get(name) : claims.get(`${namespace}/${name}`)
}

export function findPolicy({ metadata }: Subject, { policies }: Context): Readonly<BackupPolicy> | undefined {
  return policyFor(policies.list(), metadata)
}

export function findReplica({ metadata }: Subject, context: Context): Membership<Readonly<StatefulSet>> | undefined {
  return findReplicaMembership(metadata, context.statefulSets.list())
}

/** Newest first. Replicas share their history. */
export function findHistory(subject: Subject, context: Context): Readonly<VolumeBackup>[] {
  const source = sourceFor(subject.metadata)
  const isReplica = findReplica(subject, context) !== undefined
  return context.backups
    .inGroup(backupTemplateKey, templateKey(source))
    .filter((backup) => isReplica || backup.spec.source.name === source.name)
    .filter((backup) => isFinished(backup) || isActive(backup))
    .sort((a, b) => backupTimeMs(b) - backupTimeMs(a))
}

export function findCurrentCopy(source: BackupSource, { copies }: FleetCaches): Copy | undefined {
  return findCurrent(copies.inGroup(ownerKey, sourceKey(source)))
}

export function locate(subject: Subject, context: Context): Location {
  const { volumes, machines } = context
  const current = findCurrentCopy(sourceFor(subject.metadata), context)
  if (subject.metadata.namespace === undefined) return locateUnit(subject as Unit, current)
  const claim = subject as PersistentVolumeClaim
  return locateClaim(claim, volumes.get(claim.spec.volumeName ?? ''), machines.list(), current)
}

/** The subject, followed by the claims that are saved in the same pause. Returns the reason if they cannot be saved. */
export function findSet(subject: Subject, context: Context): BackupSet | string {
  const location = locate(subject, context)
  if (typeof location === 'string') return location
  const { namespace, name } = subject.metadata
  const members: SetMember[] = [{ subject, location }]
  if (namespace === undefined || !usesPause(findPolicy(subject, context))) return { members, warnings: [] }

  const warnings = new Set<string>()
  let obstacle: string | undefined
  const admit = (claimName: string): boolean => {
    const claim = context.claims.get(`${namespace}/${claimName}`)
    if (claim === undefined) return false
    const found = locate(claim, context)
    const policy = findPolicy(claim, context)
    const leaveOut = (reason: string): boolean => {
      warnings.add(`pvc/${claimName} of the same pod was not saved at the same instant: ${reason}`)
      return false
    }
    if (!usesPause(policy)) return leaveOut(`backuppolicy/${policy?.metadata.name} has a dump or "freeze: false"`)
    if (found === BEING_TRANSFERRED) obstacle = `pvc/${claimName} of the same pod is being moved or restored`
    // A backup of the remaining claims would become the newest, and could not be restored with the lost one.
    const copy = findCurrentCopy(sourceFor(claim.metadata), context)
    if (copy && isLost(copy)) obstacle = `the data of pvc/${claimName} of the same pod is missing`
    if (typeof found === 'string') return leaveOut(found)
    if (found.machineName !== location.machineName) return leaveOut(`it is stored on ${found.machineName}`)
    members.push({ subject: claim, location: found })
    return true
  }
  const workloads = WORKLOAD_CACHES.flatMap((cache) => context[cache].list())
  findClaimGroup(name, { namespace, pods: context.pods.list(), workloads }, admit)
  return obstacle ?? { members, warnings: [...warnings].slice(0, MAX_WARNINGS) }
}
