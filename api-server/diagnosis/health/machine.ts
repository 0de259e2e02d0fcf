/** The health of machines. */

import { findDnsWait } from '../../../controllers/dns-names/departure.ts'
import { DNSName } from '../../../crds/dns/dns-name.ts'
import { DataCopy, Machine, Pod, Subnet, Unit, UpdatePolicy } from '../../../crds/index.ts'
import { REBOOT_LOCK_ANNOTATION } from '../../../crds/keys/machines.ts'
import type { Condition } from '../../../crds/kind/metadata.ts'
import { DRAINED } from '../../../crds/machine/drain.ts'
import { describeHoldBack, isOutOfService } from '../../../crds/machine/isolation.ts'
import { DISK_CONDITIONS, findDiskFailure, findPodFault } from '../../../crds/machine/machine-faults.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { describeMachineData } from '../../../lib/domain/data-copies/on-machine.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { findUpdatePolicy } from '../../../lib/domain/diagnosis/update.ts'
import { FIREWALL_BLOCKED } from '../../../lib/domain/ingress/machines.ts'
import { isDockerOverlayProblem } from '../../../lib/domain/machines/docker-overlay.ts'
import {
  isIsolated,
  NETWORK_READY,
  NETWORK_UNAVAILABLE,
  PEERS_UNREACHABLE,
} from '../../../lib/domain/machines/network-isolation.ts'
import { isPressure } from '../../../lib/domain/machines/pressure.ts'
import { RECONCILE_FAILING } from '../../../lib/domain/machines/reconcile-failing.ts'
import { CERTIFICATE_EXPIRED } from '../../../lib/domain/machines/removal.ts'
import { isMachineReady, isMachineWritable } from '../../../lib/domain/machines/state.ts'
import { explainMachine } from '../explain/machine.ts'
import { describePeers } from '../explain/pod-network.ts'
import { byMachine } from '../indexers.ts'
import type { PartialObject, View } from '../view.ts'
import { createRedundancySources, listDataRemedies } from './data.ts'
import { checkDrainRequest, DRAIN_GRACE_MS, explainDrain } from './drain.ts'
import {
  APPLY_GRACE_MS,
  afterGrace,
  CONTROLLER_GRACE_MS,
  failed,
  firstFailure,
  HEALTHY,
  type HealthResult,
  isAnyProgressing,
  PROGRESSING,
  toAssessment,
} from './result.ts'
import { checkServiceRange } from './service-range.ts'
import { checkBlockedReboot, checkUpdate } from './update.ts'

/** The conditions that are a problem while False, with their reason and grace period. */
const REQUIRED: Readonly<Record<string, readonly [reason: string, graceMs: number]>> = {
  DockerReady: ['DockerNotReady', APPLY_GRACE_MS],
  NetworkReady: ['NetworkNotReady', CONTROLLER_GRACE_MS],
  NamesReady: ['DNSNotReady', CONTROLLER_GRACE_MS],
  IngressReady: ['IngressNotReady', CONTROLLER_GRACE_MS],
  Reachable: ['AgentUnreachable', CONTROLLER_GRACE_MS],
  ManifestsRead: ['InvalidManifest', 0],
  UniqueMachineID: ['DuplicateMachineID', 0],
}
const REBOOT_GRACE_MS = 15 * 60_000

/** Whether the machine holds a reboot lock, and has not been gone for longer than a reboot takes. */
export function isRebooting(machine: Readonly<Machine>, view: View): boolean {
  const since = findCondition(machine.status?.conditions, 'Ready')?.lastTransitionTime
  const isOverdue = !isMachineReady(machine) && view.isOlderThan(since, REBOOT_GRACE_MS)
  return machine.spec?.desiredUpdate?.allowReboot === true && !isOverdue
}

/** Undefined if the machine is ready. */
function checkMachineReady(machine: Readonly<Machine>, view: View): HealthResult | undefined {
  if (isMachineReady(machine)) return undefined
  if (isRebooting(machine, view)) return PROGRESSING
  const { name, creationTimestamp } = machine.metadata
  const ready = findCondition(machine.status?.conditions, 'Ready')
  const details = { machine: name, since: ready?.lastTransitionTime ?? creationTimestamp ?? undefined, inputs: [] }
  if (ready === undefined)
    return afterGrace(failed(machine, 'MachineNotReady', 'its agent has never reported', details), APPLY_GRACE_MS, view)
  const reason = ready.reason === CERTIFICATE_EXPIRED ? ready.reason : 'MachineNotReady'
  return failed(machine, reason, `not ready: ${ready.message}`, details)
}

/** Checks a unit or pod by the machine that it is bound to. Undefined if the machine is ready or hidden. */
export function checkBoundMachine(workload: PartialObject, name: string, view: View): HealthResult | undefined {
  const machine = view.get<Machine>(Machine, undefined, name)
  if (machine) return checkMachineReady(machine, view)
  if (!view.canGet(Machine, undefined, name)) return undefined
  return failed(workload, 'MachineNotFound', `its machine ${name} does not exist`, { machine: name })
}

/** Attributes an unavailable unit or pod to a fault that keeps its machine from starting it. Undefined if there is none. */
export function checkMachineFault(kind: 'Pod' | 'Unit', name: string, view: View): HealthResult | undefined {
  const machine = view.get<Machine>(Machine, undefined, name)
  const fault = kind === 'Pod' ? findPodFault(machine) : findDiskFailure(machine)
  return machine && fault && checkCondition(machine, fault, view)
}

export function checkMachine(machine: Readonly<Machine>, view: View): HealthResult {
  const down = checkMachineReady(machine, view)
  if (down) return down
  // The machine's other failures follow from that of its disk.
  const disk = findDiskFailure(machine)
  if (disk) return { ...checkCondition(machine, disk, view), affected: undefined }
  const conditions = (machine.status?.conditions ?? []).filter(({ type }) => !isConsequence(type, machine))
  const parts = conditions.map((condition) => checkCondition(machine, condition, view))
  parts.push(checkIsolation(machine), checkUpdate(machine, view), checkBlockedReboot(machine))
  parts.push(checkServiceRange(machine, view), checkDrainRequest(machine, view), checkAgentLoops(machine, view))
  const isBusy = isAnyProgressing(parts) || isRebooting(machine, view)
  return { ...(firstFailure(parts) ?? (isBusy ? PROGRESSING : HEALTHY)), affected: undefined }
}

/** The hold-back after a single failure is short, and no problem. */
function checkIsolation(machine: Readonly<Machine>): HealthResult {
  const { name } = machine.metadata
  const isolation = machine.status?.isolation
  if (!isOutOfService(isolation)) return HEALTHY
  const { phase, reason, message, failures, failedAt } = isolation
  const details = { machine: name, since: failedAt, inputs: [] }
  if (phase === 'HeldBack' && failures > 1)
    return failed(machine, 'MachineFlapping', `it ${describeHoldBack(isolation)}; the last time, ${message}`, details)
  // Only its peers may have noticed the fault.
  const isUnreported = findCondition(machine.status?.conditions, NETWORK_READY)?.status !== 'False'
  if (phase === 'Isolated' && reason === 'PodNetwork' && isUnreported)
    return failed(machine, 'NetworkNotReady', message, details)
  return PROGRESSING
}

/** Each attempt to reboot drains the machine again, and the DNS server listens on the pod network. */
function isConsequence(type: string, machine: Readonly<Machine>): boolean {
  if (type === DRAINED) return checkBlockedReboot(machine).cause !== undefined
  return type === 'NamesReady' && findCondition(machine.status?.conditions, NETWORK_READY)?.status === 'False'
}

function checkCondition(machine: Readonly<Machine>, condition: Condition, view: View): HealthResult {
  const { type, status, reason, lastTransitionTime: since } = condition
  const failure = (name: string) =>
    failed(machine, name, describeCondition(condition), { machine: machine.metadata.name, since, inputs: [] })
  if (isReportedByType(type)) return status === 'True' ? failure(type) : HEALTHY
  // NetworkReady reports the fault. If it has none, the machine is about to be restored.
  if (type === NETWORK_UNAVAILABLE) return status === 'True' ? PROGRESSING : HEALTHY
  if (isProblemWhileTrue(condition)) return failure(reason)
  // A machine that runs only units needs no Docker.
  if (status !== 'False' || reason === 'NoDocker') return HEALTHY
  if (type === DRAINED)
    return reason === 'Held' ? afterGrace(failure('DrainBlocked'), DRAIN_GRACE_MS, view) : PROGRESSING
  // Every machine fails to reach one that is down, and that machine is the problem.
  if (reason === PEERS_UNREACHABLE && !isIsolated(machine) && isAnyMachineDown(view)) return HEALTHY
  const [name, graceMs = 0] = (Object.hasOwn(REQUIRED, type) && REQUIRED[type]) || []
  if (name === undefined) return HEALTHY
  if (isRebooting(machine, view)) return PROGRESSING
  const isConfirmed = type === NETWORK_READY && isIsolated(machine)
  return isConfirmed ? failure(name) : afterGrace(failure(name), graceMs, view)
}

function checkAgentLoops(machine: Readonly<Machine>, view: View): HealthResult {
  const condition = findCondition(machine.status?.conditions, RECONCILE_FAILING)
  if (condition?.status !== 'True' || isRebooting(machine, view)) return HEALTHY
  const details = { machine: machine.metadata.name, since: condition.lastTransitionTime, inputs: [] }
  return afterGrace(
    failed(machine, RECONCILE_FAILING, describeCondition(condition), details),
    CONTROLLER_GRACE_MS,
    view,
  )
}

function isReportedByType(type: string): boolean {
  return isPressure(type) || DISK_CONDITIONS.includes(type)
}

function describeCondition({ type, status, message }: Condition): string {
  return status === 'False' ? `${type} is False: ${message}` : `${type}: ${message}`
}

function isProblemWhileTrue(condition: Condition): boolean {
  return isDockerOverlayProblem(condition) || condition.reason === FIREWALL_BLOCKED
}

export function isAnyMachineDown(view: View): boolean {
  return view.memoize('any machine down', () => !view.list<Machine>(Machine).every(isMachineReady))
}

/** A removal and a drain report their waits in their own status. */
function describeDnsWait(machine: Readonly<Machine>, view: View): string[] {
  if (view.query === undefined || machine.spec?.drain?.remove || isRebooting(machine, view)) return []
  if (machine.metadata.annotations?.[REBOOT_LOCK_ANNOTATION] === undefined) return []
  const names = view.list<DNSName>(DNSName)
  if (names.length === 0) return []
  const wait = findDnsWait(machine, { names, machines: view.list<Machine>(Machine), now: new Date() })
  return wait ? [`its reboot is ${wait.message}`] : []
}

export async function assessMachine(machine: Readonly<Machine>, view: View): Promise<Assessment> {
  const { name } = machine.metadata
  const bound = async <T>(kind: typeof Unit | typeof Pod) =>
    view.query ? view.listGroup<T>(kind, byMachine, name) : []
  const policy = view.query && findUpdatePolicy(machine, view.list<UpdatePolicy>(UpdatePolicy))
  const snapshot = { machine, policy, units: await bound<Unit>(Unit), pods: await bound<Pod>(Pod) }
  const explanation = explainMachine(snapshot)
  const isInService = isMachineWritable(machine) && !machine.spec?.unschedulable
  const volumes = isInService || !view.canList(DataCopy) ? [] : await describeVolumesOn(name, view)
  // The lease of a machine that is down shows its last report.
  const peers = view.query && isMachineReady(machine) ? describePeers(name, view.list<Subnet>(Subnet)) : []
  const because = [...explanation.because, ...describeDnsWait(machine, view), ...volumes, ...peers]
  const rescues = view.query && findDiskFailure(machine) ? await listDataRemedies(name, view) : []
  const next = [...rescues, ...explanation.next]
  const result = checkMachine(machine, view)
  // The verdict is also the headline of the problem in the timeline and in notifications.
  const isUnexplained = result.health === 'failed' && explanation.tone === 'good'
  const verdict = isUnexplained ? `${explanation.verdict}, but has a problem` : explanation.verdict
  return explainDrain(machine, toAssessment(machine, { ...explanation, verdict, because, next }, result))
}

/** Names the claims and Units whose data is on the machine. Empty in a report about the fleet. */
export async function describeVolumesOn(name: string, view: View): Promise<string[]> {
  if (view.query === undefined) return []
  const copies = view.canList(DataCopy) ? await view.scan<DataCopy>(DataCopy) : undefined
  return describeMachineData(name, copies, createRedundancySources(view))
}
