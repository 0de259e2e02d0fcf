/** Judges whether a pod, a Unit or a workload is up. Only a server knows what each machine's clock shows. */
import { Deployment, Pod, ReplicaSet, Unit } from '../../../crds/index.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { controllerUid } from '../../../lib/domain/workloads/owner-references.ts'
import { listRuns } from '../../../lib/domain/workloads/runs.ts'
import { judgeStartup, type Run } from '../../../lib/domain/workloads/startup.ts'
import type { Indexer } from '../object-index.ts'
import { WORKLOADS } from '../owners.ts'
import type { PartialObject, View } from '../view.ts'
import { findMachineTimeMs, findSilence } from './heartbeats.ts'
import { isOfKind } from './result.ts'

const byController: Indexer = (handle, source) => {
  const uid = controllerUid(source.read(handle))
  return uid === undefined ? [] : [uid]
}

export async function withStartup(object: PartialObject, assessment: Assessment, view: View): Promise<Assessment> {
  const members = view.query?.startup ? await listMembers(object, view) : undefined
  if (members === undefined) return assessment
  const timedRuns = listRuns(members, (machineName) => findMachineTimeMs(machineName, view))
  const runs = timedRuns.map((run) => (isUnconfirmed(run, view) ? { ...run, isUnconfirmed: true } : run))
  // The health already accounts for the number of replicas.
  const isBlocked = (assessment.currentHealth ?? assessment.health) !== 'healthy'
  const observation = { nowMs: view.now.getTime(), isBlocked }
  const { state, remainingMs } = judgeStartup(runs, { condition: 'healthy', replicas: 0 }, observation)
  return { ...assessment, startup: { state, remainingMs, runs } }
}

/** A run has an age only if this server has seen a heartbeat of its machine, and can thus miss the next one. */
function isUnconfirmed({ ageMs, machineName = '' }: Run, view: View): boolean {
  return ageMs !== undefined && findSilence(machineName, view) !== undefined
}

/** Undefined if the object runs nothing, or if the caller may not list what it runs. */
async function listMembers(object: PartialObject, view: View): Promise<(Pod | Unit)[] | undefined> {
  if (isOfKind(object, Pod)) return [object as Pod]
  if (isOfKind(object, Unit)) return isParent(object as Unit) ? listOwned<Unit>([object], Unit, view) : [object as Unit]
  if (!WORKLOADS.some((kind) => isOfKind(object, kind))) return undefined
  const owners = isOfKind(object, Deployment) ? await listOwned<ReplicaSet>([object], ReplicaSet, view) : [object]
  return owners && (await listOwned<Pod>(owners, Pod, view))
}

async function listOwned<T>(owners: readonly PartialObject[], kind: Kind, view: View): Promise<T[] | undefined> {
  const owned: T[] = []
  for (const { metadata } of owners) {
    if (!view.canList(kind, metadata.namespace)) return undefined
    owned.push(...(await view.listGroup<T>(kind, byController, metadata.uid ?? '', metadata.namespace)))
  }
  return owned
}
