/** New primaries and leaders, DNS withdrawals, and workloads that leave a failed machine. */
import { DNSName } from '../../../crds/dns/dns-name.ts'
import { CONTROLLERS_LEASE } from '../../../crds/group.ts'
import { Lease, Machine, Pod, StatefulSet, Unit } from '../../../crds/index.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isPrimary } from '../../../crds/kubernetes/replicated-claims.ts'
import { findDiskFailure } from '../../../crds/machine/machine-faults.ts'
import { CONTROL_PLANE } from '../../../lib/domain/diagnosis/report.ts'
import { isIsolated } from '../../../lib/domain/machines/network-isolation.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { findDisruptionTarget } from '../../../lib/domain/workloads/disruption-target.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import { type Detector, type Finding, findWorkload, toRef } from './detector.ts'

const MACHINE_DISRUPTIONS: readonly unknown[] = ['DeletionByTaintManager', 'DeletionByPodGC']
/** The time that a new database has for its first election. */
const BOOTSTRAP_MS = 10 * 60_000

/** An eviction is a problem until the workload arrives on another machine, which makes it a failover. */
export const EVICTED = 'Evicted'
/** Not an entry of its own: it only completes a recent eviction. */
export const ARRIVED = 'Arrived'

export function describeEviction(machine: string | undefined): string {
  return `was evicted from ${machine}`
}

export const newPrimaries: Detector<Pod> = {
  kind: Pod,
  isRelevant: (before, after) => !sameJson(before.labels, after.labels),
  detect: (before, pod, related) => {
    const set = findWorkload(pod, related)
    if (set.kind !== StatefulSet.kind || isPrimary(set, before) || !isPrimary(set, pod)) return []
    const isNew = Date.now() - Date.parse(set.metadata.creationTimestamp ?? '') < BOOTSTRAP_MS
    const oldLabels = Object.entries(before.metadata.labels ?? {})
    const hadOtherRole = oldLabels.some(([key, value]) => pod.metadata.labels?.[key] !== value)
    if (isNew && !hadOtherRole) return []
    const summary = `has a new primary, ${pod.metadata.name}`
    return [{ type: 'Failover', object: toRef(set), reason: 'PrimaryChanged', summary, machine: pod.spec.nodeName }]
  },
}

export const evictedPods: Detector<Pod> = {
  kind: Pod,
  isRelevant: (_, after) => after.bytes.includes('"DeletionBy'),
  detect: (before, pod, related) => {
    const { reason, message: cause } = findDisruptionTarget(pod.status) ?? {}
    if (!MACHINE_DISRUPTIONS.includes(reason) || findDisruptionTarget(before.status)) return []
    const object = toRef(findWorkload(pod, related))
    return [{ type: 'Problem', object, reason: EVICTED, summary: describeEviction(pod.spec.nodeName), cause }]
  },
}

export const evictedUnits: Detector<Unit> = {
  kind: Unit,
  // The binding is a selectable field.
  isRelevant: (before, after) => !sameJson(before.fields, after.fields),
  detect: ({ spec: { machineName } }, unit, related) => {
    if (!machineName || machineName === unit.spec.machineName || unit.spec.desiredState === 'inactive') return []
    const machine = related.find(Machine, machineName) as Machine | undefined
    if (machine && isMachineReady(machine) && !findDiskFailure(machine) && !isIsolated(machine)) return []
    const object = toRef(findWorkload(unit, related))
    const cause = `machine ${machineName} is unavailable`
    return [{ type: 'Problem', object, reason: EVICTED, summary: describeEviction(machineName), cause }]
  },
}

export const startedPods: Detector<Pod> = {
  kind: Pod,
  // The phase is a selectable field.
  isRelevant: (before, after) => !sameJson(before.fields, after.fields),
  detect: (before, pod, related) => {
    const hasStarted = before.status?.phase !== 'Running' && pod.status?.phase === 'Running'
    return hasStarted ? [toArrival(findWorkload(pod, related), pod.spec.nodeName)] : []
  },
}

export const placedUnits: Detector<Unit> = {
  kind: Unit,
  isRelevant: evictedUnits.isRelevant,
  detect: (before, unit, related) => {
    const { machineName } = unit.spec
    const isPlaced = machineName && machineName !== before.spec.machineName
    return isPlaced ? [toArrival(findWorkload(unit, related), machineName)] : []
  },
}

function toArrival(workload: Readonly<ApiObject>, machine: string | undefined): Finding {
  return { type: 'Failover', object: toRef(workload), reason: ARRIVED, summary: `moved to ${machine}`, machine }
}

export const dnsWithdrawals: Detector<DNSName> = {
  kind: DNSName,
  isRelevant: () => true,
  detect: (before, name, related) => {
    const describeFailure = (machineName: string): string =>
      isIsolated(related.find(Machine, machineName) as Machine | undefined)
        ? `${machineName} was taken out of service`
        : `the proxy on ${machineName} failed`
    const common = { type: 'Failover', object: toRef(name) } as const
    const withdrawn = (name.status?.withdrawn ?? [])
      .filter(({ address }) => before.status?.addresses?.includes(address))
      .map(({ address, planned, machineName = address }): Finding => {
        const cause = planned ? 'its machine is leaving or about to reboot' : describeFailure(machineName)
        return { ...common, reason: 'AddressWithdrawn', summary: `stopped pointing to ${address}`, cause }
      })
    const restored = (before.status?.withdrawn ?? [])
      .filter(({ address }) => name.status?.addresses?.includes(address))
      .map(({ address }): Finding => ({ ...common, reason: 'AddressRestored', summary: `points to ${address} again` }))
    return [...withdrawn, ...restored]
  },
}

export const newLeaders: Detector<Lease> = {
  kind: Lease,
  isRelevant: ({ key }) => key === `default/${CONTROLLERS_LEASE}`,
  detect: (before, after) => {
    const previous = before.spec?.holderIdentity
    const leader = after.spec?.holderIdentity
    // A leader that shuts down clears the holder, which makes it a handover.
    if (!previous || !leader || leader === previous) return []
    const object = { kind: CONTROL_PLANE, name: 'leader' }
    const host = hostOf(leader)
    const summary = host === hostOf(previous) ? `restarted on ${host}` : `moved to ${host}`
    const cause = `the leader on ${hostOf(previous)} stopped renewing its lease`
    return [{ type: 'Failover', object, reason: 'LeaderChanged', summary, cause }]
  },
}

/** A leader's identity is `HOST-PID`. */
function hostOf(identity: string): string {
  return identity.replace(/-\d+$/, '')
}
