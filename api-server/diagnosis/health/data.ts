/**
 * Claims and Units that may not be using their newest data, according to their DataCopies. These problems leave the
 * health of a running workload unchanged, so they cannot fail a rollout.
 */

import {
  type BackupSource,
  completedBackups,
  parseSourceKey,
  sourceFor,
  sourceKey,
} from '../../../crds/backup/volume-backup.ts'
import { DataCopy, Machine, PersistentVolumeClaim, Pod, StatefulSet, Unit, VolumeBackup } from '../../../crds/index.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { heldBy } from '../../../crds/machine/volume-directories.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { hasDurableState } from '../../../lib/domain/backups/state-directories.ts'
import {
  type Copy,
  type CopyProblem,
  findCopyProblems,
  findCurrent,
  isKept,
  isUnknownData,
  ownerKey,
} from '../../../lib/domain/data-copies/copies.ts'
import { findPeers, type RedundancySources } from '../../../lib/domain/data-copies/redundancy.ts'
import { type Assessment, type Cause, formatRef, type Problem } from '../../../lib/domain/diagnosis/report.ts'
import { podSources } from '../../../lib/domain/workloads/pod-sources.ts'
import { type DataFinding, explainCopyProblem } from '../explain/data.ts'
import { forEachYielding, type Indexer } from '../object-index.ts'
import type { PartialObject, View } from '../view.ts'
import { describeBackupState, readBackups } from './backup.ts'
import { failed, type HealthResult, isOfKind, toObjectRef } from './result.ts'

const SUSPECT = 'suspect'
const MAX_RESCUE_COMMANDS = 10

/** Groups the copies by their owner, and those that may have a problem also as `SUSPECT`. */
const byOwner: Indexer = (handle, source) => {
  const copy = source.read(handle) as DataCopy
  const isSuspect = (isKept(copy) && copy.status?.reason !== 'OwnerDeleted') || findProblems([copy]).length > 0
  return isSuspect ? [ownerKey(copy), SUSPECT] : [ownerKey(copy)]
}

/** Adds a copy on a read-only disk, which a transfer can read but its workload cannot use. */
function findProblems(copies: readonly Copy[]): CopyProblem[] {
  const problems = findCopyProblems(copies)
  const current = findCurrent(copies)
  if (!current?.status?.hasFailedDisk || problems.some(({ copy }) => copy === current)) return problems
  return [{ kind: 'Unreachable', copy: current }, ...problems]
}

/** The claims and Units that may have a problem with their data. */
export function listSuspectOwners(view: View): Promise<PartialObject[]> {
  return view.memoize('suspect data owners', async () => {
    const keys = new Set((await view.listGroup<Copy>(DataCopy, byOwner, SUSPECT)).map(ownerKey))
    const sources = [...keys].sort().flatMap((key) => parseSourceKey(key) ?? [])
    return sources.flatMap((source) => findOwner(source, view) ?? [])
  })
}

function findOwner({ kind, namespace, name }: BackupSource, view: View): PartialObject | undefined {
  return kind === 'Unit' ? view.get(Unit, undefined, name) : view.get(PersistentVolumeClaim, namespace, name)
}

/** The data of claims and Units that a restored server does not have. Each problem belongs to the record. */
async function findOwnerlessProblems(view: View): Promise<Problem[]> {
  const suspects = await view.listGroup<Copy>(DataCopy, byOwner, SUSPECT)
  const ownerless = suspects.filter((copy) => isUnknownData(copy) && !findOwner(copy.spec.owner, view.unrestricted()))
  return ownerless.map((copy) => {
    const finding = explainCopyProblem({ kind: 'Abandoned', copy }, { copies: [copy], backups: [] })
    const summary = `has the data of ${ownerKey(copy)}, which does not exist`
    return { object: toObjectRef(copy), summary, cause: toCause(copy, finding), affected: 1 }
  })
}

export function readCopies(source: BackupSource, view: View): Promise<readonly Copy[]> {
  return view.listGroup<Copy>(DataCopy, byOwner, sourceKey(source))
}

/** Takes a claim or Unit. */
export async function findDataFindings(owner: PartialObject, view: View): Promise<DataFinding[]> {
  const source = sourceFor(owner.metadata)
  const copies = await readCopies(source, view)
  const problems = findProblems(copies).filter((problem) => affects(problem, owner))
  if (problems.length === 0) return []
  const history = await readBackups(source, view)
  const backups = completedBackups(history, source)
  const current = findCurrent(copies)
  const peers = current && findPeers(current, createRedundancySources(view))
  return problems.map((problem) => explainCopyProblem(problem, { copies, backups, peers }))
}

/** A user who may list a StatefulSet may know which of its members are healthy. */
export function createRedundancySources(view: View): RedundancySources {
  const all = view.unrestricted()
  return {
    listSets: (namespace) => view.list(StatefulSet, namespace),
    listBackups: (namespace) => view.list<VolumeBackup>(VolumeBackup, namespace),
    findPod: (namespace, name) => all.get<Pod>(Pod, namespace, name),
    findMachine: (name) => all.get<Machine>(Machine, undefined, name),
  }
}

/** The best remedy for each claim or Unit that cannot use its data on the machine. */
export async function listDataRemedies(machineName: string, view: View): Promise<string[]> {
  const remedies: string[] = []
  for (const owner of await listSuspectOwners(view)) {
    const findings = await findDataFindings(owner, view)
    const finding = findings.find(({ kind, copy }) => kind === 'Unreachable' && copy.spec.machineName === machineName)
    if (finding?.remedies[0]) remedies.push(finding.remedies[0])
    if (remedies.length === MAX_RESCUE_COMMANDS) break
  }
  return remedies
}

function affects({ copy }: CopyProblem, owner: PartialObject): boolean {
  // The record of a claim's new volume follows shortly after the binding.
  if (!isOfKind(owner, Unit))
    return isKept(copy) || copy.spec.volumeName === (owner as PersistentVolumeClaim).spec.volumeName
  const unit = owner as Unit
  if (isKept(copy)) return !unit.spec.disposableState
  // A transfer renames the directories of the Unit that it holds.
  return hasDurableState(unit) && !heldBy(unit)
}

/** Adds the data problems to `failures`. An object that has failed because its data is lost is listed once. */
export async function withDataProblems(failures: readonly Problem[], view: View): Promise<Problem[]> {
  const problems = [...failures]
  const positions = new Map(failures.map(({ object }, index) => [formatRef(object), index]))
  await forEachYielding(await listSuspectOwners(view), async (owner) => {
    const object = toObjectRef(owner)
    const position = positions.get(formatRef(object)) ?? -1
    const failure = failures[position]
    for (const finding of await findDataFindings(owner, view)) {
      // A machine that is down is reported instead. On a failed disk, a workload may still pass its probes.
      if (finding.kind === 'Unreachable' && !finding.copy.status?.hasFailedDisk) continue
      const cause = toCause(owner, finding)
      if (failure?.cause.reason === cause.reason)
        problems[position] = { ...failure, cause: { ...failure.cause, message: cause.message, related: cause.related } }
      else if (finding.kind !== 'Lost' || isOfKind(owner, Unit))
        problems.push({ object, summary: finding.summary, cause, affected: 1 })
    }
  })
  return [...problems, ...(await findOwnerlessProblems(view))]
}

function toCause(owner: PartialObject, { reason, message, remedies, since, copy }: DataFinding): Cause {
  return {
    object: toObjectRef(owner),
    category: 'Data',
    reason,
    message: [message, ...remedies].join('; '),
    since,
    inputs: [],
    related: [toObjectRef(copy)],
  }
}

/** Adds the problems of the data that the object uses, and their remedies. */
export async function explainData(object: PartialObject, assessment: Assessment, view: View): Promise<Assessment> {
  const because: string[] = []
  const next: string[] = []
  for (const owner of await findDataOwners(object, assessment.cause, view)) {
    const findings = await findDataFindings(owner, view)
    if (findings.length === 0) continue
    const prefix = owner === object ? '' : `${sourceKey(sourceFor(owner.metadata))}: `
    const messages = findings.map(({ message }) => message).filter((message) => message !== assessment.cause?.message)
    because.push(...messages.map((message) => prefix + message), ...(await describeBackupState(owner, view)))
    next.push(...findings.flatMap(({ remedies }) => remedies))
  }
  if (because.length + next.length === 0) return assessment
  return {
    ...assessment,
    tone: assessment.tone === 'good' ? 'warn' : assessment.tone,
    because: [...new Set([...assessment.because, ...because])],
    next: [...new Set([...assessment.next, ...next])],
  }
}

/** Fails a Unit or a set whose state is lost. A running process does not show that, because it keeps its open files. */
export async function checkLostState(unit: Readonly<Unit>, view: View): Promise<HealthResult | undefined> {
  if (unit.spec.desiredState !== 'launched') return undefined
  for (const owner of await findDataOwners(unit, undefined, view)) {
    const loss = (await findDataFindings(owner, view)).find(({ kind }) => kind === 'Lost')
    if (loss) return failed(owner, loss.reason, loss.message, { machine: loss.copy.spec.machineName })
  }
  return undefined
}

/** The object itself, the instances of a set, or the claims behind a pod or behind the cause of a failure. */
async function findDataOwners(object: PartialObject, cause: Cause | undefined, view: View): Promise<PartialObject[]> {
  if (isOfKind(object, Unit) && isParent(object as Unit)) {
    const suspects = await listSuspectOwners(view)
    return suspects.filter(({ metadata }) => controllerOf(metadata)?.uid === object.metadata.uid)
  }
  if (isOfKind(object, Unit) || isOfKind(object, PersistentVolumeClaim)) return [object]
  if (isOfKind(object, Pod)) return findClaims(object as Pod, view)
  const suspects = cause ? [cause.object, ...(cause.related ?? [])] : []
  return suspects.flatMap(({ kind, namespace, name }) => {
    if (kind === PersistentVolumeClaim.kind) return view.get(PersistentVolumeClaim, namespace, name) ?? []
    const pod = kind === Pod.kind ? view.get<Pod>(Pod, namespace, name) : undefined
    return pod ? findClaims(pod, view) : []
  })
}

function findClaims({ metadata, spec }: Readonly<Pod>, view: View): PartialObject[] {
  const { claims } = podSources(spec, metadata.name)
  return claims.flatMap((name) => view.get(PersistentVolumeClaim, metadata.namespace, name) ?? [])
}
