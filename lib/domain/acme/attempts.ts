/**
 * The record of unfinished orders, stored as an annotation of the Ingress so that a new leader continues the backoff
 * and users can read the error. An attempt is recorded before the CA is contacted, so a crash also counts. Pure.
 */
import { createHash } from 'node:crypto'
import { AcmeAttemptsJson } from '../../../crds/keys/json/acme.ts'
import type { ValueOf } from '../../../crds/keys/json/key.ts'
import type { Metadata } from '../../../crds/kind/kind.ts'
import type { Settings } from './settings.ts'

export type Attempt = ValueOf<typeof AcmeAttemptsJson>[string]

export const FIRST_BACKOFF_MS = 60_000
/** At most four attempts in the first hour, because public CAs limit failed validations. */
const BACKOFF_FACTOR = 4
const MAX_BACKOFF_MS = 6 * 3_600_000
/**
 * Let's Encrypt pauses a name after 1,152 consecutive failures, and forgives one a day. So orders become daily after
 * about 30 days, when a certificate that was due for renewal has expired.
 */
const DAILY_AFTER_ATTEMPTS = 125
const DAY_MS = 24 * 3_600_000

/** Ignores an annotation that was edited into something invalid. */
export function readAttempts(metadata: Pick<Metadata, 'annotations'>): Map<string, Attempt> {
  return new Map(Object.entries(AcmeAttemptsJson.read({ metadata }) ?? {}))
}

/** The attempt that waits longest among the Ingresses that share a Secret. */
export function lastAttempt(
  ingresses: readonly { readonly metadata: Metadata }[],
  secretName: string,
): Attempt | undefined {
  const attempts = ingresses.flatMap(({ metadata }) => readAttempts(metadata).get(secretName) ?? [])
  return attempts.toSorted((a, b) => Date.parse(b.retryAt) - Date.parse(a.retryAt))[0]
}

/** The earliest time of the next order. */
export function nextOrderMs(last: Attempt | undefined, hosts: readonly string[], settings: Settings): number {
  if (last?.directory !== settings.directory) return 0
  const backoffMs = last.inputs === hashInputs(hosts, settings) ? Date.parse(last.retryAt) : 0
  return Math.max(backoffMs, last.retryAfter === undefined ? 0 : Date.parse(last.retryAfter))
}

export function nextAttempt(
  last: Attempt | undefined,
  hosts: readonly string[],
  settings: Settings,
  { nowMs, firstBackoffMs }: { readonly nowMs: number; readonly firstBackoffMs: number },
): Attempt {
  const inputs = hashInputs(hosts, settings)
  const count = last?.inputs === inputs ? last.count + 1 : 1
  const maxBackoffMs = count < DAILY_AFTER_ATTEMPTS ? MAX_BACKOFF_MS : DAY_MS
  const backoffMs = Math.min(firstBackoffMs * BACKOFF_FACTOR ** (count - 1), maxBackoffMs)
  return { directory: settings.directory, inputs, count, retryAt: new Date(nowMs + backoffMs).toISOString() }
}

function hashInputs(hosts: readonly string[], settings: Settings): string {
  const inputs = JSON.stringify([hosts, settings])
  return createHash('sha256').update(inputs).digest('hex').slice(0, 16)
}
