/** Minimal API objects for tests. */
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Unit } from '../../../crds/unit/unit.ts'

export interface MachineFacts {
  readonly ready?: 'True' | 'False' | 'Unknown' | 'unreported'
  readonly reason?: string
  readonly spec?: Machine['spec']
  readonly machineID?: string
}

export function machine(
  name: string,
  { ready = 'True', reason = 'AgentReady', spec, machineID }: MachineFacts = {},
): Machine {
  const condition = { type: 'Ready', reason, message: 'said by a test', lastTransitionTime: '2026-01-01T00:00:00Z' }
  return {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Machine',
    metadata: { name, resourceVersion: '1' },
    ...(spec ? { spec } : {}),
    status: {
      ...(machineID === undefined ? {} : { machineID }),
      ...(ready === 'unreported' ? {} : { conditions: [{ ...condition, status: ready }] }),
    },
  }
}

const FAULTS = {
  disk: { type: 'DiskFailure', status: 'True', reason: 'ReadOnly' },
  docker: { type: 'DockerReady', status: 'False', reason: 'Unreachable' },
} as const

export function withFault(healthy: Machine, fault: keyof typeof FAULTS): Machine {
  const condition = { ...FAULTS[fault], message: 'set by a test', lastTransitionTime: '2026-01-01T00:00:00Z' }
  return { ...healthy, status: { ...healthy.status, conditions: [...(healthy.status?.conditions ?? []), condition] } }
}

export interface UnitFacts {
  readonly spec?: Partial<Unit['spec']>
  readonly status?: Unit['status']
  readonly metadata?: Partial<Unit['metadata']>
}

export function unit(name: string, { spec, status, metadata }: UnitFacts = {}): Unit {
  return {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Unit',
    metadata: { name, resourceVersion: '1', ...metadata },
    spec: { desiredState: 'launched', content: '[Service]\nExecStart=/bin/true\n', failover: 'reschedule', ...spec },
    ...(status ? { status } : {}),
  }
}
