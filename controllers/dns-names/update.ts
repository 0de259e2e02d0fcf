/**
 * Chooses the next update of a name that the fleet may maintain. Every update that needs no additional record comes
 * before the one that does, so that a full zone cannot keep a dead address published. Pure.
 */
import type { DnsRecord, Update } from '../../lib/domain/dns/provider.ts'
import { addressMarkers, addressRecord, ownerMarkers, type Records } from './records.ts'

/** The most that fit into the 255 bytes of a TXT string. */
const ADDRESSES_PER_MARKER = 14

export interface Goal {
  readonly host: string
  readonly ownerID: string
  readonly ttlSeconds: number
  /** The fleet has maintained the name before, even if its owner's marker is missing now. */
  readonly isClaimed: boolean
  /** The fleet's A records. */
  readonly published: readonly string[]
  /** Sorted, and not empty. */
  readonly wanted: readonly string[]
  /** Controllers that expect one marker per address may still become the leader. */
  readonly mayLegacyLead: boolean
}

type Change = Omit<Update, 'ttlSeconds'>

export function planUpdate(goal: Goal, records: Records): Update | undefined {
  const change =
    planClaim(goal, records) ??
    planWithdrawal(goal, records) ??
    planMarkerReplacement(goal, records) ??
    planAdditions(goal, records)
  return change && { ...change, ttlSeconds: goal.ttlSeconds }
}

/** No address changes until the fleet has been read back as the only owner. */
function planClaim({ host, ownerID, isClaimed }: Goal, { owners }: Records): Change | undefined {
  const others = owners.filter((id) => id !== ownerID)
  if (isClaimed && others.length === 0) return undefined
  return { add: ownerMarkers(host, [ownerID]), remove: ownerMarkers(host, others) }
}

/** It repeats the addresses that stay, so that not even an update from a former leader can leave the name empty. */
function planWithdrawal({ host, published, wanted, ttlSeconds }: Goal, records: Records): Change | undefined {
  const unwanted = published.filter((address) => !wanted.includes(address))
  const staying = published.filter((address) => wanted.includes(address))
  const hasOtherTtl = records.a
    .filter(({ value }) => staying.includes(value))
    .some((record) => record.ttlSeconds !== undefined && record.ttlSeconds !== ttlSeconds)
  if (unwanted.length === 0 && !hasOtherTtl) return undefined
  // If no address stays, new ones take the places of the old ones.
  const remaining = staying.length > 0 ? staying : wanted.slice(0, unwanted.length)
  return {
    add: remaining.map((address) => addressRecord(host, address)),
    remove: unwanted.map((address) => addressRecord(host, address)),
  }
}

function planMarkerReplacement(goal: Goal, records: Records): Change | undefined {
  const { missing, outdated } = compareMarkers(goal, records)
  if (outdated.length === 0) return undefined
  return { add: missing.slice(0, outdated.length), remove: outdated }
}

function planAdditions(goal: Goal, records: Records): Change | undefined {
  const { host, ownerID, published, wanted } = goal
  const addresses = wanted.filter((address) => !published.includes(address))
  const add = [
    ...(records.owners.includes(ownerID) ? [] : ownerMarkers(host, [ownerID])),
    ...addresses.map((address) => addressRecord(host, address)),
    ...compareMarkers(goal, records).missing,
  ]
  return add.length > 0 ? { add } : undefined
}

function compareMarkers(goal: Goal, { addressLists }: Records): Record<'missing' | 'outdated', DnsRecord[]> {
  const { host, wanted, mayLegacyLead } = goal
  // Such controllers remove no address until they have restored their markers, which a full zone may prevent.
  const keepsLegacyFormat = mayLegacyLead && addressLists.every((list) => list.length === 1)
  const desired = addressMarkers(host, keepsLegacyFormat ? wanted.map((address) => [address]) : toLists(wanted))
  const existing = addressMarkers(host, addressLists)
  return { missing: subtract(desired, existing), outdated: subtract(existing, desired) }
}

function toLists(addresses: readonly string[]): string[][] {
  const lists: string[][] = []
  for (let start = 0; start < addresses.length; start += ADDRESSES_PER_MARKER)
    lists.push(addresses.slice(start, start + ADDRESSES_PER_MARKER))
  return lists
}

function subtract(markers: readonly DnsRecord[], excluded: readonly DnsRecord[]): DnsRecord[] {
  return markers.filter(({ value }) => !excluded.some((other) => other.value === value))
}
