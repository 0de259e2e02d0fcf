/** Finds the repair that a host's server needs, and checks that it can succeed. Changes nothing. */
import { listMemberHosts } from '../../../../lib/domain/server-api/membership.ts'
import type { Candidate } from '../candidate.ts'
import { findJoinBlocker } from '../dead-members.ts'
import type { Fleet } from '../fleet.ts'
import type { Host } from '../host.ts'
import { listEtcdMembers } from '../objects.ts'
import { loadScript } from '../scripts.ts'
import { planRepair, type Repair } from './plan.ts'
import { readServerState } from './state.ts'

/** etcd preallocates two segments of its write-ahead log. */
const LOG_MIB = 128

/**
 * Undefined if the host has a healthy server, or none with a managed etcd. `startError` is that of a start that has just
 * failed. Rejects if the host's disk is at fault, or if the repair lacks a quorum.
 */
export async function diagnoseServer(host: Host, fleet: Fleet, startError?: string): Promise<Repair | undefined> {
  const state = await readServerState(host)
  if (state === undefined) return undefined
  const members = await listEtcdMembers(fleet.flotilla).catch(() => [])
  const repair = planRepair({ ...state, lastError: startError ?? state.lastError }, members)
  if (repair === undefined) return undefined
  const databaseMiB = Math.ceil(Math.max(0, ...members.map(({ dbBytes = 0 }) => dbBytes)) / 2 ** 20)
  const neededMiB = repair.action === 'rejoin' ? databaseMiB + LOG_MIB : 1
  await host.run(loadScript('check-data-disk', [String(neededMiB)]))
  return repair
}

/** Rejects if a rejoin would wait for an unreachable member that is not repaired with it. */
export async function assertCanRejoin(
  servers: readonly Pick<Candidate, 'host' | 'repair'>[],
  fleet: Fleet,
  signal: AbortSignal,
): Promise<void> {
  if (!servers.some(({ repair }) => repair?.action === 'rejoin')) return
  const addresses = servers.flatMap(({ host, repair }) => (repair?.own ? listMemberHosts(repair.own) : host.address))
  const blocker = await findJoinBlocker(fleet.flotilla, addresses, signal)
  if (blocker !== undefined) throw new Error(blocker)
}
