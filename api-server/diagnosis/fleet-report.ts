/** The report about the whole fleet: finds the objects that may be unhealthy, and assesses their top-level owners. */

import {
  Machine,
  Namespace,
  PersistentVolumeClaim,
  Pod,
  Service,
  Subnet,
  Unit,
  UpdatePolicy,
} from '../../crds/index.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import * as network from '../../crds/kubernetes/network.ts'
import {
  type Assessment,
  CONTROL_PLANE,
  type FleetReport,
  type Notice,
  type Problem,
} from '../../lib/domain/diagnosis/report.ts'
import type { Ingress } from '../../lib/domain/ingress/class.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { assess, CHECKED_KINDS } from './assess.ts'
import { findPlainTextWarning } from './explain/pod-network.ts'
import { findAdvanceWarnings, findMachineNotices } from './health/advance-warnings.ts'
import { checkBackups } from './health/backup.ts'
import { assessControlPlane } from './health/control-plane.ts'
import { withDataProblems } from './health/data.ts'
import { awaitsNamespaceDeletion, findTerminating } from './health/deletion.ts'
import { findSilentMachines, findUnconfirmedMachines } from './health/heartbeats.ts'
import { findCertificateNotices } from './health/ingress.ts'
import { findFailingWorkloads } from './health/repeated-failures.ts'
import { findReservedPortNotices } from './health/reserved-ports.ts'
import { checkRestoreTests } from './health/restore-test.ts'
import { checkDeletion, toObjectRef } from './health/result.ts'
import { findManualReboots } from './health/update.ts'
import { byHealthPrecheck, UNIT_STATE_PREFIX } from './indexers.ts'
import { forEachYielding } from './object-index.ts'
import { findTopOwner, WORKLOADS } from './owners.ts'
import { RULES } from './rules.ts'
import type { Viewer } from './source.ts'
import { hasStandardConditions } from './standard-conditions.ts'
import type { PartialObject, View } from './view.ts'

const MAX_PROGRESSING = 100
/** The kinds whose healthy objects are listed as notices if their tone is a warning. */
const NOTABLE = new Set(['CronJob', 'DaemonSet', 'HorizontalPodAutoscaler'])
const COUNTED: readonly Kind[] = [...WORKLOADS, Pod, Service, network.Ingress, PersistentVolumeClaim]

export async function reportFleet(view: View, viewer: Viewer): Promise<FleetReport> {
  // Asking the store's members takes a round trip, which overlaps with the rest.
  const state = viewer.controlPlane?.()
  const assessments = await assessCandidates(view)
  const unhealthy = assessments.filter(({ health }) => health !== 'healthy')
  const notable = assessments.filter(({ health, object }) => health === 'healthy' && NOTABLE.has(object.kind))
  const controlPlane = assessControlPlane(await state, view, viewer.storeOutage)
  const problems = await withDataProblems([...controlPlane, ...unhealthy].flatMap(toProblems), view)
  const backups = await checkBackups(view)
  problems.push(...backups.problems, ...(await checkRestoreTests(view)), ...(await findAdvanceWarnings(view)))
  const machines = view.list<Machine>(Machine)
  return {
    machines: {
      total: machines.length,
      ready: machines.filter(isMachineReady).length,
      cordoned: machines.filter(({ spec }) => spec?.unschedulable).length,
    },
    units: { total: view.count(Unit), byState: await countUnitStates(view) },
    counts: Object.fromEntries(COUNTED.map((kind) => [kind.kind, view.count(kind)])),
    problems,
    problemCount: problems.length,
    progressing: listProgressing(unhealthy, viewer.storeOutage ? [] : findSilentMachines(view)),
    notices: [
      ...[...controlPlane, ...notable].filter(({ tone }) => tone === 'warn').map(toNotice),
      ...findMachineNotices(view),
      ...findNotices(view),
      ...(await findReservedPortNotices(view)),
      ...findManualReboots(view),
      ...backups.notices,
      ...(viewer.storeOutage ? [] : findUnconfirmedMachines(view)),
    ],
    notChecked: [
      ...(viewer.controlPlane ? [] : [CONTROL_PLANE]),
      ...[...CHECKED_KINDS, ...view.storedKinds().filter(({ structure }) => structure)]
        .filter((kind) => !view.canList(kind))
        .map(({ kind, group, structure }) => (structure ? `${kind}.${group}` : kind)),
    ],
  }
}

/** The failures of a machine are independent, so one that its owner tolerates must not hide the others. */
function toProblems(assessment: Assessment): Problem[] {
  const { object, verdict, cause, affected = 1, otherCauses, isDown, isDegraded, operation } = assessment
  if (cause === undefined) return []
  const problem = { object, summary: verdict, cause, affected, ...(operation && { operation }) }
  if (object.kind !== Machine.kind && object.kind !== CONTROL_PLANE)
    return [{ ...problem, otherCauses, isDown, isDegraded }]
  return [problem, ...(otherCauses ?? []).map((other) => ({ ...problem, cause: other }))]
}

function listProgressing(unhealthy: readonly Assessment[], silent: readonly Notice[]): Notice[] {
  const progressing = unhealthy.filter(({ health }) => health === 'progressing').map(toNotice)
  return [...silent, ...progressing]
    .sort((a, b) => Number(!a.operation) - Number(!b.operation) || Number(!a.isDown) - Number(!b.isDown))
    .slice(0, MAX_PROGRESSING)
}

function toNotice({ object, verdict, waitingFor, operation, isDown }: Assessment): Notice {
  const message = waitingFor ? `${verdict}; ${waitingFor.message}` : verdict
  return { object, message, ...(operation && { operation }), ...(isDown && { isDown }) }
}

/** Omits what is healthy and unremarkable. */
async function assessCandidates(view: View): Promise<Assessment[]> {
  const found = new Map<string | undefined, Assessment>()
  await forEachYielding(await findCandidates(view), async (object) => {
    // The Namespace is reported instead.
    if (awaitsNamespaceDeletion(object, view)) return
    const assessment = await assess(object, view)
    if (assessment.health !== 'healthy' || assessment.tone === 'warn') found.set(object.metadata.uid, assessment)
  })
  // An owner can be healthy although a pod, Job or ReplicaSet that it no longer needs is stuck.
  await forEachYielding(await findTerminating(view), async (object) => {
    const { uid } = findTopOwner(object, view).metadata
    if (found.has(object.metadata.uid) || found.get(uid)?.cause || !checkDeletion(object, view)?.cause) return
    const assessment = await assess(object, view)
    if (assessment.cause) found.set(object.metadata.uid, assessment)
  })
  return [...found.values()]
}

/** The top-level objects to assess, in the order of the report. */
async function findCandidates(view: View): Promise<PartialObject[]> {
  const found = new Map<string | undefined, PartialObject>()
  const add = (objects: readonly PartialObject[]) => {
    for (const object of objects) found.set(object.metadata.uid, object)
  }
  for (const { kind, list } of RULES) {
    if (list) add(await list(view, kind))
    else await forEachYielding(await view.listCandidates(kind), (candidate) => add([findTopOwner(candidate, view)]))
  }
  add(Array.from((await findFailingWorkloads(view)).values(), ({ workload }) => workload))
  for (const kind of [Namespace, ...view.storedKinds().filter(hasStandardConditions)])
    add(await view.listCandidates(kind))
  const ranks = new Map(CHECKED_KINDS.map(({ kind }, rank) => [kind, rank]))
  const rankOf = ({ kind }: PartialObject) => ranks.get(kind) ?? ranks.size + Number(kind !== Namespace.kind)
  const keyOf = ({ metadata }: PartialObject) => `${metadata.namespace}/${metadata.name}`
  return [...found.values()].sort((a, b) => rankOf(a) - rankOf(b) || (keyOf(a) < keyOf(b) ? -1 : 1))
}

async function countUnitStates(view: View): Promise<Record<string, number>> {
  if (!view.canList(Unit)) return {}
  const groups = [...(await view.index(Unit, byHealthPrecheck)).groups].filter(([group]) =>
    group.startsWith(UNIT_STATE_PREFIX),
  )
  return Object.fromEntries(
    groups.map(([group, { size }]) => [group.slice(UNIT_STATE_PREFIX.length), size] as const).sort(),
  )
}

function findNotices(view: View): Notice[] {
  const plainText = findPlainTextWarning(view.list<Subnet>(Subnet))
  return [
    ...(plainText ? [{ object: toObjectRef(plainText.root), message: plainText.message }] : []),
    ...view
      .list<UpdatePolicy>(UpdatePolicy)
      .flatMap((policy) =>
        policy.status?.awaiting ? { object: toObjectRef(policy), message: policy.status.awaiting.message } : [],
      ),
    ...view.list<Ingress>(network.Ingress).flatMap((ingress) => findCertificateNotices(ingress, view)),
  ]
}
