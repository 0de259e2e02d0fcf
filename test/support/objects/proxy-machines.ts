/** Machines as their agents report them, for the tests of DNSNames. */
import type { Condition } from '../../../crds/kind/metadata.ts'
import { AGENT_FEATURES } from '../../../crds/machine/agent-features.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import packageFile from '../../../package.json' with { type: 'json' }

export const addressOf = (index: number): string => `203.0.113.${index}`

export function condition(type: string, status: Condition['status'], reason = 'Test'): Condition {
  return { type, status, reason, message: '', lastTransitionTime: '2026-01-01T00:00:00Z' }
}

export const SERVING = [condition('Ready', 'True'), condition('IngressReady', 'True')]
export const LOST = [condition('Ready', 'Unknown', 'LeaseExpired'), condition('IngressReady', 'True')]
export const PROXY_FAILED = [condition('Ready', 'True'), condition('IngressReady', 'False')]

/** The machine `m<index>`. */
export function proxyMachine(
  index: number,
  conditions = SERVING,
  metadata: Partial<Machine['metadata']> = {},
): Machine {
  return {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Machine',
    metadata: { ...metadata, name: `m${index}` },
    status: {
      bootID: 'first',
      addresses: [{ type: 'InternalIP', address: addressOf(index) }],
      conditions,
      agentVersion: packageFile.version,
      agentFeatures: { version: packageFile.version, names: [...AGENT_FEATURES] },
    },
  }
}

/** The same machine with an agent that reports none of this release's features. */
export function beforeUpgrade(machine: Machine): Machine {
  return { ...machine, status: { ...machine.status, agentFeatures: undefined } }
}
