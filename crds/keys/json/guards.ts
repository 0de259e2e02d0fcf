/** The JSON values that are checked without zod, which the console's page and some commands must not load. */
import type { Subnet } from '../../subnet/subnet.ts'
import { HOST_CLAIMS } from '../ingress.ts'
import { PENDING_SWITCH_ANNOTATION, PORT_CLAIMS } from '../network.ts'
import { jsonKey } from './key.ts'

function asRecord(value: unknown): Record<string, unknown> | undefined {
  const isRecord = typeof value === 'object' && value !== null && !Array.isArray(value)
  return isRecord ? (value as Record<string, unknown>) : undefined
}

/** Lists of hosts, by the time of their claim. */
export const HostClaimsJson = jsonKey(HOST_CLAIMS, (value) => {
  const byTime = asRecord(value)
  return byTime && Object.values(byTime).every(Array.isArray) ? (byTime as Record<string, string[]>) : undefined
})

/** The time of each claim, and the list `privileged`. Readers check each entry, so a bad one spoils no other. */
export const PortClaimsJson = jsonKey(PORT_CLAIMS, asRecord)

export interface PendingSwitch {
  readonly from: NonNullable<Subnet['spec']['backend']>
  /** Also identifies the switch in the machines' checks. */
  readonly requestedAt: string
}

export const PendingSwitchJson = jsonKey(PENDING_SWITCH_ANNOTATION, (value) => {
  const backend = asRecord(asRecord(value)?.from)
  return backend?.type ? (value as PendingSwitch) : undefined
})
