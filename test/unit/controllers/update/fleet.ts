/** An in-memory fleet that applies planned actions as the API server would. */
import { plan } from '../../../../controllers/update/plan.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { isDraining } from '../../../../crds/machine/drain.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { setCondition } from '../../../../lib/controller/conditions.ts'
import {
  firstStatus,
  isDown,
  type SimulatedUpdates,
  simulateUpdateStep,
} from '../../../support/fakes/simulated-update.ts'

type Spec = Partial<UpdatePolicy['spec']>
type Patch = Readonly<Record<string, unknown>>

export const START = new Date('2026-05-01T12:00:00Z')

export function policyOf(spec: Spec = {}, name = 'base', status?: UpdatePolicy['status']): UpdatePolicy {
  const metadata = { name, resourceVersion: '1', generation: 1, creationTimestamp: START.toISOString() }
  const policy = { apiVersion: 'flotilla.dev/v1', kind: 'UpdatePolicy', metadata, spec }
  return { ...(UpdatePolicy.schema.parse(policy) as UpdatePolicy), ...(status && { status }) }
}

export function machineOf(name: string, labels: Record<string, string> = {}): Machine {
  const metadata = { name, uid: `uid-${name}`, resourceVersion: '1', generation: 1, labels }
  return { apiVersion: 'flotilla.dev/v1', kind: 'Machine', metadata, status: firstStatus(name) }
}

export interface Snapshot {
  readonly policies: readonly UpdatePolicy[]
  readonly machines: readonly Machine[]
}

export class Fleet {
  readonly policies = new Map<string, UpdatePolicy>()
  readonly machines = new Map<string, Machine>()
  readonly servers = new Set<string>()
  pods: readonly Pod[] = []
  now = START

  constructor(policies: readonly UpdatePolicy[], machines: readonly Machine[]) {
    for (const policy of policies) this.policies.set(policy.metadata.name, policy)
    for (const machine of machines) this.machines.set(machine.metadata.name, machine)
  }

  get policy(): UpdatePolicy {
    const [first] = this.policies.values()
    if (first === undefined) throw new Error('there is no policy')
    return first
  }

  look(): Snapshot {
    return { policies: [...this.policies.values()], machines: [...this.machines.values()] }
  }

  /** Runs one reconcile on the view `seen`, and crashes after `most` writes. */
  control(seen = this.look(), most = Number.POSITIVE_INFINITY): number {
    const { reports, changes } = plan({ ...seen, servers: this.servers, listPods: () => this.pods, now: this.now })
    let left = most
    let written = 0
    for (const { policy, status, preconditions } of reports) {
      if (left-- <= 0) return written
      const current = this.policies.get(policy.metadata.name)
      if (current === undefined || isOther(current, policy)) continue
      const condition = preconditions.every(
        ({ name, resourceVersion }) => this.machines.get(name)?.metadata.resourceVersion === resourceVersion,
      )
      if (!condition) continue
      this.policies.set(policy.metadata.name, { ...next(current), status })
      written++
    }
    for (const { machine, body, lock } of changes) {
      if (left-- <= 0) return written
      const current = this.machines.get(machine.metadata.name)
      if (current === undefined || isOther(current, machine)) continue
      if (lock && !this.policies.get(lock.policy)?.status?.holders?.includes(lock.holder)) continue
      this.machines.set(machine.metadata.name, next(merge(current, body) as Machine, true))
      written++
    }
    return written
  }

  /** Simulates the drain controller, the agent and users on one machine. */
  change(name: string, change: (machine: Machine) => Machine | undefined): void {
    const current = this.machines.get(name)
    const changed = current && change(current)
    if (current && changed) this.machines.set(name, next(changed, changed.spec !== current.spec))
  }

  drain(name: string): void {
    this.change(name, (machine) => {
      const { conditions = [], ...status } = machine.status ?? {}
      const { generation } = machine.metadata
      const reported = conditions.find(({ type }) => type === 'Drained')
      if (!isDraining(machine))
        return (
          reported && { ...machine, status: { ...status, conditions: conditions.filter((each) => each !== reported) } }
        )
      if (reported?.observedGeneration === generation) return undefined
      const drained = { type: 'Drained', status: 'True', reason: 'Drained', message: '' } as const
      const observed = generation === undefined ? drained : { ...drained, observedGeneration: generation }
      return { ...machine, status: { ...status, conditions: setCondition(conditions, observed, this.now) } }
    })
  }

  play(name: string, played: Omit<SimulatedUpdates, 'now'> = {}): void {
    this.change(name, (machine) => {
      const status = simulateUpdateStep(machine, { ...played, now: this.now })
      return status && { ...machine, status }
    })
  }

  setReady(name: string, isReady: boolean): void {
    this.change(name, (machine) => {
      const ready = { type: 'Ready', status: isReady ? 'True' : 'Unknown', reason: 'said', message: '' } as const
      return {
        ...machine,
        status: { ...machine.status, conditions: setCondition(machine.status?.conditions, ready, this.now) },
      }
    })
  }

  /** Runs all actors until none has work left. */
  settle(played: Omit<SimulatedUpdates, 'now'> = {}): void {
    for (let round = 0; round < 1_000; round++) {
      const before = this.look()
      this.control()
      for (const name of this.machines.keys()) {
        this.drain(name)
        this.play(name, played)
      }
      const after = this.look()
      const isQuiet = [...after.policies, ...after.machines].every(
        (object) => before.policies.includes(object as UpdatePolicy) || before.machines.includes(object as Machine),
      )
      if (isQuiet) return
    }
    throw new Error('it never comes to rest')
  }

  pass(ms: number): void {
    this.now = new Date(this.now.getTime() + ms)
  }

  get down(): string[] {
    return [...this.machines.values()].filter(isDown).map(({ metadata }) => metadata.name)
  }

  versions(): Record<string, number> {
    const counts: Record<string, number> = {}
    for (const { status } of this.machines.values()) {
      const version = status?.update?.version ?? ''
      counts[version] = (counts[version] ?? 0) + 1
    }
    return counts
  }
}

function isOther(current: Machine | UpdatePolicy, seen: Readonly<Machine | UpdatePolicy>): boolean {
  return current.metadata.resourceVersion !== seen.metadata.resourceVersion
}

function next<T extends Machine | UpdatePolicy>(object: T, isSpec = false): T {
  const { resourceVersion, generation = 1 } = object.metadata
  const metadata = {
    ...object.metadata,
    resourceVersion: String(Number(resourceVersion) + 1),
    generation: isSpec ? generation + 1 : generation,
  }
  return { ...object, metadata }
}

/** RFC 7386. */
function merge(target: unknown, patch: unknown): unknown {
  if (patch === null || typeof patch !== 'object' || Array.isArray(patch)) return patch
  const merged: Record<string, unknown> = { ...(typeof target === 'object' ? target : undefined) }
  for (const [field, value] of Object.entries(patch as Patch)) {
    if (value === null) delete merged[field]
    else merged[field] = merge(merged[field], value)
  }
  return merged
}
