/** When and how an approaching expiry is reported. Pure. */

import { formatTime } from '../time/format.ts'
import { memoize } from '../util/memoize.ts'
import { parseCertificates } from './certificates.ts'

const DAY_MS = 86_400_000
/** Two weeks, and time to deliver the message. */
const MIN_WARNING_MS = 14.5 * DAY_MS
export const MAX_WARNING_MS = 30 * DAY_MS
/** A new keyring reaches machines only with an OS release. */
export const KEYRING_WARNING_MS = 180 * DAY_MS

interface ValidityPeriod {
  readonly validFrom: string
  readonly validTo: string
}

/** The API server checks a user's certificate on every request. */
const parseTime = memoize(Date.parse)

/**
 * Whether the owner of a certificate should replace it now. Renewal tools act with a third of the lifetime left, so the
 * warning starts at a quarter. Unless such a tool is known to be in use, it starts at least two weeks ahead, but not in
 * the first half of the lifetime.
 */
export function needsReplacement({ validFrom, validTo }: ValidityPeriod, nowMs: number, isAutomated = false): boolean {
  const expiryMs = parseTime(validTo)
  const lifetimeMs = expiryMs - parseTime(validFrom)
  const minimumMs = isAutomated ? 0 : Math.min(MIN_WARNING_MS, lifetimeMs / 2)
  const warningMs = Math.max(minimumMs, Math.min(lifetimeMs / 4, MAX_WARNING_MS))
  return expiryMs - nowMs <= warningMs
}

/** When the last CA of a PEM bundle expires, in Unix milliseconds. Infinite if it has none. */
export function bundleExpiryMs(bundle: string): number {
  const expiries = parseCertificates(bundle).map(({ validTo }) => Date.parse(validTo))
  return expiries.length === 0 ? Number.POSITIVE_INFINITY : Math.max(...expiries)
}

/** `expires at 2030-01-31T12:00:00Z`, or `expired at …` */
export function describeExpiry(expiryMs: number, nowMs: number): string {
  return `${expiryMs <= nowMs ? 'expired' : 'expires'} at ${formatTime(new Date(expiryMs))}`
}
