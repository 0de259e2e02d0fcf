/** Machines with the conditions that describe their membership in the pod network. */
import type { Condition } from '../../../crds/kind/metadata.ts'
import type { Isolation } from '../../../crds/machine/isolation-fields.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { setCondition } from '../../../lib/controller/conditions.ts'
import { NETWORK_READY, NETWORK_UNAVAILABLE, PEERS_REACHABLE } from '../../../lib/domain/machines/network-isolation.ts'

function withCondition(machine: Machine, type: string, status: Condition['status'], reason: string): Machine {
  const conditions = setCondition(machine.status?.conditions, { type, status, reason, message: reason }, new Date(0))
  return { ...machine, status: { ...machine.status, conditions } }
}

/** `reason` is that of NetworkReady, or Probing for an agent that has just started. */
export function reporting(machine: Machine, reason: string): Machine {
  if (reason === 'Probing') return withCondition(reporting(machine, 'InNetwork'), PEERS_REACHABLE, 'Unknown', reason)
  return withCondition(machine, NETWORK_READY, reason === 'InNetwork' ? 'True' : 'False', reason)
}

export function isolated(machine: Machine): Machine {
  return withCondition(machine, NETWORK_UNAVAILABLE, 'True', 'Isolated')
}

/** By default, the machine was isolated for its pod network, once and long ago. */
export function withIsolation(machine: Machine, fields: Partial<Isolation> = {}): Machine {
  const failedAt = new Date(0).toISOString()
  const isolation: Isolation = {
    phase: 'Isolated',
    reason: 'PodNetwork',
    message: '',
    failures: 1,
    failedAt,
    ...fields,
  }
  return { ...machine, status: { ...machine.status, isolation } }
}
