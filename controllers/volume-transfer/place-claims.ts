/** Finds a machine on which an application can run with all of its volumes after a group of transfers. Pure. */

import type { PersistentVolumeClaim, Pod } from '../../crds/kubernetes/index.ts'
import { directoryMachine } from '../../crds/machine/volume-directories.ts'
import { isFinished, transferOperation } from '../../crds/machine/volume-transfer.ts'
import { isReachableFrom } from '../../lib/domain/data-copies/volume-affinity.ts'
import type { ClaimUser } from '../../lib/domain/workloads/claim-groups.ts'
import { asUnits } from '../scheduler/pods.ts'
import { podAffinity } from '../scheduler/rules/pod-affinity.ts'
import { podSpread } from '../scheduler/rules/pod-spread.ts'
import { diagnose } from '../scheduler/simulate.ts'
import { findApplication } from './application.ts'
import { chooseMachine, type Placement, type Refusal } from './choose-machine.ts'
import { describeRival } from './failures.ts'
import { findRevertedVolume } from './kept-volumes.ts'
import {
  boundVolume,
  hasWritableMachine,
  isGone,
  isUnreachable,
  type Members,
  type Observed,
  phaseAgeMs,
  type Transfer,
  type Volume,
} from './observed.ts'
import { findReplicaMachines } from './replica-machines.ts'

const INTER_POD_RULES = [podAffinity.name, podSpread.name]
/** Stands in for the pods of a claim that has none. */
const ANY_POD = { metadata: { name: '', namespace: '' }, spec: { containers: [] } } as unknown as ClaimUser

/** `taken` is set if other replicas are in the same group, and lists their machines. */
export function placeClaims(members: Members, observed: Observed, taken?: readonly string[]): Placement {
  const [requested, conflicting] = new Set(members.flatMap((member) => requiredMachine(member, observed) ?? []))
  if (conflicting) return { refusal: `the claims must go to one machine, not to ${requested} and ${conflicting}` }

  const claimNames = members.map(({ spec }) => spec.claimName ?? '')
  const application = findApplication(claimNames, observed)
  const staying = application.claimNames.filter((name) => !claimNames.includes(name))
  const homes = new Set(claimNames.flatMap((name) => claimMachine(name, observed) ?? []))
  const [home] = homes.size === 1 ? homes : []
  const unsuitable = findUnsuitableMachines(application.users, requested !== undefined, observed)
  const isMove = members.every((member) => transferOperation(member) === 'Move')
  const replicas = taken ? new Set(taken) : findReplicaMachines(claimNames, observed)
  // A restore or import may be needed to end an outage, so it joins another replica if it must.
  const mustStayApart = !taken && requested === undefined && (isMove || members.every(({ spec }) => spec.empty))
  const check = (machine: string): Refusal | undefined => {
    const refusal =
      findUnreachableRevert(members, machine, observed) ?? findDivergingTransfer(staying, machine, observed)
    // Data that stays where it is strands no pod, even on a cordoned machine.
    if (refusal || (machine === home && hasWritableMachine(home, observed))) return refusal
    const joining = mustStayApart ? findJoinedReplica(machine, replicas) : undefined
    return findSplit(staying, machine, isMove, observed) ?? unsuitable.get(machine) ?? joining
  }
  const related = [...findSetMachines(members[0], observed), ...findImportMachines(members[0], observed)]
  const preferred = [
    ...staying.map((name) => claimMachine(name, observed)),
    ...homes,
    ...related.filter((machine = '') => !replicas.has(machine)),
  ]
  const workloads = asUnits((application.users.length > 0 ? application.users : [ANY_POD]).map(asPendingPod))
  const excluded = isMove ? home : undefined
  return chooseMachine({ requested, workloads, excluded, preferred, avoided: [...replicas], check }, observed)
}

function findJoinedReplica(machine: string, replicas: ReadonlySet<string>): Refusal | undefined {
  if (!replicas.has(machine)) return undefined
  const machines = [...replicas].sort().join(', ')
  const advice = 'add a machine, or let two replicas share one with --to in "flotilla volume move" or "reset"'
  return { refusal: `the other replicas are on ${machines}; ${advice}` }
}

function requiredMachine(transfer: Transfer, observed: Observed): string | undefined {
  const kept = findRevertedVolume(transfer, observed)
  return kept ? directoryMachine(kept) : transfer.spec.machineName
}

function claimMachine(claimName: string, observed: Observed): string | undefined {
  const volume = boundVolume(claimName, observed)
  return volume && directoryMachine(volume)
}

/** Where the other backups of the set were restored, newest first. No pod ties their claims together yet. */
function findSetMachines({ spec }: Transfer, observed: Observed): (string | undefined)[] {
  const backup = observed.getBackup(spec.backupName)
  const { setID, setMembers = [] } = backup?.status ?? {}
  if (setID === undefined) return []
  const originals = backup?.spec.source.name === spec.claimName ? setMembers : []
  const restores = observed.transfers
    .filter(({ status }) => status?.setID === setID && status.phase !== 'Failed')
    .sort((a, b) => phaseAgeMs(a, observed) - phaseAgeMs(b, observed))
  return [
    ...originals.map((name) => claimMachine(name, observed)),
    ...restores.map(({ status }) => status?.machineName),
  ]
}

/**
 * Where the other data of the namespace is or is going, most recent first. Claims are often imported before their
 * workloads exist, and a pod that mounts two of them needs both on its machine.
 */
function findImportMachines({ spec }: Transfer, observed: Observed): (string | undefined)[] {
  if (spec.import === undefined) return []
  const running = observed.transfers.filter((other) => other.spec.import && !isFinished(other))
  const createdMs = ({ metadata }: Readonly<PersistentVolumeClaim>): number =>
    Date.parse(metadata.creationTimestamp ?? '')
  const claims = observed.listClaims().toSorted((a, b) => createdMs(b) - createdMs(a))
  return [
    ...running.map(({ status }) => status?.machineName),
    ...claims.map(({ metadata }) => claimMachine(metadata.name, observed)),
  ]
}

function isOnMachine(volume: Volume, machineName: string, { machines }: Observed): boolean {
  return machines.some((machine) => machine.metadata.name === machineName && isReachableFrom(volume, machine))
}

function findUnreachableRevert(members: Members, machine: string, observed: Observed): Refusal | undefined {
  const kept = members.flatMap((member) => findRevertedVolume(member, observed) ?? [])
  const isReachable = kept.every((volume) => isOnMachine(volume, machine, observed))
  return isReachable ? undefined : { refusal: `the replaced data is not on ${machine}` }
}

function findDivergingTransfer(staying: readonly string[], machine: string, observed: Observed): Refusal | undefined {
  const diverging = observed.transfers
    .filter((other) => !isFinished(other) && staying.includes(other.spec.claimName ?? ''))
    .find(({ status }) => status?.machineName && status.machineName !== machine)
  return diverging && { refusal: describeRival(diverging) }
}

/**
 * A volume whose data is gone holds nothing back: its own restore follows the others. One on an unreachable machine holds
 * back only a move, so that claims can be restored off that machine one at a time.
 */
function findSplit(
  staying: readonly string[],
  machine: string,
  isMove: boolean,
  observed: Observed,
): Refusal | undefined {
  const mayStay = (volume: Volume): boolean => isGone(volume, observed) || (!isMove && isUnreachable(volume, observed))
  const leftBehind = staying.filter((name) => {
    const volume = boundVolume(name, observed)
    return volume && !mayStay(volume) && !isOnMachine(volume, machine, observed)
  })
  if (leftBehind.length === 0) return undefined
  const fixed = leftBehind.find((name) => claimMachine(name, observed) === undefined)
  if (fixed) {
    const advice = 'back that claim up and restore it, which gives it a volume that can be moved'
    return { refusal: `its pods also use pvc/${fixed}, whose volume is tied to its machine; ${advice}` }
  }
  const names = leftBehind.map((name) => `pvc/${name}`).join(' ')
  return { refusal: `its pods also use ${names}, which would stay behind; transfer them together`, lacksMembers: true }
}

/** Why the users cannot run on a machine, by its name. */
function findUnsuitableMachines(
  users: readonly ClaimUser[],
  isRequested: boolean,
  observed: Observed,
): Map<string, Refusal> {
  const cluster = { machines: observed.machines, units: observed.listScheduled(), now: observed.now }
  const pinned = users.find(({ workload, spec }) => workload && spec.nodeName)?.spec.nodeName
  const refusals = new Map<string, Refusal>()
  for (const user of users.length > 0 ? users : [ANY_POD]) {
    const subject = user === ANY_POD ? '' : ` for pod ${user.metadata.name}`
    const isRelevant = (rule: string): boolean => {
      // Pods that nothing describes yet may tolerate the taints of a machine that the user has chosen.
      if (user === ANY_POD) return !isRequested || rule === 'ready' || rule === 'disk'
      // These rules would compare a template with the application's own pods, which are about to leave their machine.
      return !(user.workload && users.length > 1 && INTER_POD_RULES.includes(rule))
    }
    const [unit] = asUnits([asPendingPod(user)])
    const diagnosis = unit && diagnose(unit, cluster)
    for (const { machine, refusals: rejections } of diagnosis?.machines ?? []) {
      const rejection = rejections.find(({ rule }) => isRelevant(rule))
      const reason = pinned && pinned !== machine ? `its template sets nodeName ${pinned}` : rejection?.reason
      if (reason && !refusals.has(machine))
        refusals.set(machine, { refusal: `${machine} is unsuitable${subject}: ${reason}` })
    }
  }
  return refusals
}

function asPendingPod({ metadata, spec }: ClaimUser): Pod {
  const { deletionTimestamp: _, ...activeMetadata } = metadata
  const unbound = { ...spec, nodeName: '', schedulerName: undefined, schedulingGates: [] }
  return { apiVersion: 'v1', kind: 'Pod', metadata: activeMetadata, spec: unbound }
}
