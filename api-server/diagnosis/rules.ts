/**
 * The rule for each kind: how to find and assess the objects that may be unhealthy, and when one is overdue. A kind
 * without a rule needs an exemption. A stuck deletion is reported for every kind.
 */

import { DNSName } from '../../crds/dns/dns-name.ts'
import {
  CronJob,
  DaemonSet,
  Deployment,
  Job,
  Machine,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  ReplicaSet,
  ReplicationController,
  Rollout,
  Service,
  StatefulSet,
  Subnet,
  Unit,
  UpdatePolicy,
  Upgrade,
  VolumeTransfer,
} from '../../crds/index.ts'
import { REBOOT_LOCK_ANNOTATION } from '../../crds/keys/machines.ts'
import { durationOr } from '../../crds/kind/duration.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { HorizontalPodAutoscaler } from '../../crds/kubernetes/autoscaling.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { heldBy } from '../../crds/machine/volume-directories.ts'
import { NotificationReceiver } from '../../crds/notification/receiver.ts'
import { parseValidUnit } from '../../crds/unit/unit-trigger.ts'
import type { Assessment } from '../../lib/domain/diagnosis/report.ts'
import { requestStatus } from '../../lib/domain/machines/drain-request.ts'
import { readPendingSwitch } from '../../lib/domain/network/backend.ts'
import { assessAutoscaler } from './health/autoscaler.ts'
import { assessCronJob } from './health/cron-job.ts'
import { assessByConditions } from './health/custom-resource.ts'
import { assessDnsName } from './health/dns-name.ts'
import { assessTransfer, listOpenTransfers } from './health/drain.ts'
import { assessIngress } from './health/ingress.ts'
import { assessJob } from './health/job.ts'
import { assessMachine, checkMachine, isAnyMachineDown } from './health/machine.ts'
import { assessPod } from './health/pod.ts'
import { assessReceiver } from './health/receiver.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from './health/result.ts'
import { assessRollout, listOpenRollouts } from './health/rollout.ts'
import { hasOwnTimeout } from './health/runs.ts'
import { assessService } from './health/service.ts'
import { assessSubnet, isSubnetPending } from './health/subnet.ts'
import { assessUnit } from './health/unit.ts'
import { assessUpdatePolicy, isRollingOut } from './health/update.ts'
import { assessUpgrade } from './health/upgrade.ts'
import { assessClaim, assessVolume, findCandidateVolumes } from './health/volume.ts'
import { assessWorkload } from './health/workload.ts'
import { awaitsReclamation } from './indexers.ts'
import { hasStandardConditions } from './standard-conditions.ts'
import type { PartialObject, View } from './view.ts'

interface Deadline {
  /** How long a pending object may go without a change. */
  readonly afterMs: number
  /** Further time that the object's spec asks for. */
  extraMs?(object: PartialObject): number
  /** By default, an object is pending while it is progressing. */
  isPending?(object: PartialObject, view: View): boolean
  /** Whether the wait is legitimate, or is reported under another object. */
  isExcused?(object: PartialObject, view: View): boolean
}

export interface Rule {
  readonly kind: Kind
  /** The objects that may be unhealthy. By default, those that `byHealthPrecheck` finds. */
  list?(view: View, kind: Kind): readonly PartialObject[] | Promise<readonly PartialObject[]>
  assess(object: PartialObject, view: View): Assessment | Promise<Assessment>
  /** A string says why the kind needs none. */
  readonly deadline: Deadline | string
}

const DEFAULT: Deadline = { afterMs: 15 * MINUTE_MS }
const ROLLOUT: Deadline = {
  ...DEFAULT,
  extraMs: ({ spec }: Deployment | Unit) => ((spec.minReadySeconds ?? 0) + (spec.progressDeadlineSeconds ?? 0)) * 1_000,
}

/** Likely root causes first. */
export const RULES: readonly Rule[] = [
  {
    kind: Machine,
    list: (view) => view.list<Machine>(Machine).filter((machine) => checkMachine(machine, view).health !== 'healthy'),
    assess: assessMachine,
    deadline: { afterMs: HOUR_MS, isExcused: awaitsLockOrTransfer },
  },
  {
    kind: UpdatePolicy,
    list: listAll,
    assess: assessUpdatePolicy,
    deadline: { afterMs: DAY_MS, extraMs: longestPauseMs, isPending: isRollingOut, isExcused: mayAwaitLostMachine },
  },
  {
    kind: Upgrade,
    list: listAll,
    assess: assessUpgrade,
    deadline: {
      afterMs: HOUR_MS,
      extraMs: ({ spec }: Upgrade) => durationOr(spec.soak, 0) + durationOr(spec.healthTimeout, 0),
    },
  },
  {
    kind: PersistentVolume,
    list: findCandidateVolumes,
    assess: assessVolume,
    deadline: { afterMs: HOUR_MS, isPending: awaitsReclamation, isExcused: mayAwaitLostMachine },
  },
  { kind: PersistentVolumeClaim, assess: assessClaim, deadline: DEFAULT },
  { kind: Unit, assess: assessUnit, deadline: { ...ROLLOUT, isExcused: isBusyUnit } },
  { kind: CronJob, list: listAll, assess: assessCronJob, deadline: 'its schedule sets the deadlines of its runs' },
  { kind: Job, assess: assessJob, deadline: { ...DEFAULT, isExcused: ({ status }: Job) => Boolean(status?.active) } },
  { kind: Deployment, assess: assessWorkload, deadline: ROLLOUT },
  { kind: StatefulSet, assess: assessWorkload, deadline: ROLLOUT },
  { kind: DaemonSet, assess: assessWorkload, deadline: ROLLOUT },
  { kind: ReplicaSet, assess: assessWorkload, deadline: ROLLOUT },
  { kind: ReplicationController, assess: assessWorkload, deadline: ROLLOUT },
  { kind: Pod, assess: assessPod, deadline: DEFAULT },
  { kind: HorizontalPodAutoscaler, list: listAll, assess: assessAutoscaler, deadline: DEFAULT },
  { kind: Service, list: listAll, assess: assessService, deadline: 'it waits only for its backends' },
  { kind: Ingress, list: listAll, assess: assessIngress, deadline: 'it waits only for its Services' },
  { kind: DNSName, list: listAll, assess: assessDnsName, deadline: DEFAULT },
  { kind: NotificationReceiver, list: listAll, assess: assessReceiver, deadline: 'each delivery has a timeout' },
  {
    kind: Rollout,
    list: listOpenRollouts,
    assess: assessRollout,
    deadline: { afterMs: HOUR_MS, extraMs: rolloutWaitMs },
  },
  { kind: VolumeTransfer, list: listOpenTransfers, assess: assessTransfer, deadline: { afterMs: HOUR_MS } },
  {
    kind: Subnet,
    list: (view) =>
      view.list<Subnet>(Subnet).filter((subnet) => readPendingSwitch(subnet) || isSubnetPending(subnet, view)),
    assess: assessSubnet,
    deadline: { ...DEFAULT, isPending: isSubnetPending },
  },
]

/** The kinds without a rule, by the reason. */
// biome-ignore format: a table
export const EXEMPTIONS: Readonly<Record<string, readonly string[]>> = {
  'it is data or configuration, and has no state to reach': [
    'ConfigMap', 'Secret', 'ServiceAccount', 'PodTemplate', 'LimitRange', 'PriorityClass', 'RuntimeClass',
    'Role', 'ClusterRole', 'RoleBinding', 'ClusterRoleBinding', 'StorageClass', 'CSIDriver', 'IngressClass',
    'NetworkPolicy', 'MutatingWebhookConfiguration', 'ValidatingWebhookConfiguration', 'ValidatingAdmissionPolicy',
    'ValidatingAdmissionPolicyBinding', 'FlowSchema', 'PriorityLevelConfiguration',
  ],
  'it is only stored, which its write reports': [
    'ServiceCIDR', 'IPAddress', 'CSINode', 'CSIStorageCapacity', 'VolumeAttachment', 'VolumeAttributesClass',
    'DeviceClass', 'ResourceClaim', 'ResourceClaimTemplate', 'ResourceSlice',
  ],
  'it is a record or a measurement': ['Event', 'ControllerRevision', 'NodeMetrics', 'PodMetrics', 'UnitMetrics'],
  'its Machine, or the check of the leader, reports it': ['Node', 'Lease'],
  'its Service reports it': ['Endpoints', 'EndpointSlice'],
  'the workload, drain or reboot that it blocks reports it': ['ResourceQuota', 'PodDisruptionBudget'],
  'checkBackups and checkRestoreTests report it': ['BackupRepository', 'BackupPolicy', 'VolumeBackup', 'RestoreTest'],
  'its claim or Unit reports it': ['DataCopy'],
  'findRecoveredImages, or the pod that cannot get it, reports it': ['LoadedImage'],
  'its requester waits for it, and it expires': ['CertificateSigningRequest'],
  'only its deletion can fail': ['Namespace'],
}

const BY_KIND = new Map(RULES.map((rule) => [`${rule.kind.group}/${rule.kind.kind}`, rule]))

/** Custom kinds, and others with conventional conditions, share one rule. */
export function findRule(kind: Kind): Rule | undefined {
  if (!hasStandardConditions(kind)) return BY_KIND.get(`${kind.group}/${kind.kind}`)
  return { kind, assess: (object: ApiObject, view) => assessByConditions(object, kind, view), deadline: DEFAULT }
}

function rolloutWaitMs({ spec }: Rollout): number {
  return durationOr(spec.timeout, 0) + durationOr(spec.minReady, 0)
}

function listAll(view: View, kind: Kind): readonly PartialObject[] {
  return view.list(kind)
}

function awaitsLockOrTransfer(machine: Readonly<Machine>): boolean {
  const holdsLock = machine.metadata.annotations?.[REBOOT_LOCK_ANNOTATION] !== undefined
  return holdsLock || requestStatus(machine)?.phase === 'MovingVolumes'
}

function mayAwaitLostMachine(_object: PartialObject, view: View): boolean {
  return isAnyMachineDown(view)
}

function longestPauseMs({ spec }: Readonly<UpdatePolicy>): number {
  return Math.max(0, ...(spec.stages ?? []).map(({ pause }) => durationOr(pause, 0)))
}

/** Like a Job, a oneshot service may run for any time. A transfer reports the unit that it has stopped. */
function isBusyUnit(unit: Readonly<Unit>): boolean {
  if (heldBy(unit)) return true
  if (unit.status?.systemd?.activeState !== 'activating') return false
  return hasOwnTimeout(unit) || parseValidUnit(unit.spec)?.last('Service', 'Type') === 'oneshot'
}
