/**
 * A client for the Cluster and Maintenance services of etcd's rpc.proto: membership, status, defragmentation and
 * alarms.
 */

import { UnavailableError } from '../store.ts'
import { createEndpoint, type EtcdTls } from './endpoint.ts'
import { Endpoints } from './endpoints.ts'
import { extractConnectError, isCompacted } from './errors.ts'
import type { EtcdResponse, Member, MemberResponse, StatusResponse } from './messages.ts'

export type { Member } from './messages.ts'

/** A member's own status. */
export interface MemberState {
  readonly version: string
  /** The newest revision, in decimal. */
  readonly revision: string
  /** The index of the last committed raft entry. */
  readonly raftIndex: bigint
  readonly dbBytes: number
  readonly dbBytesInUse: number
  /** The leader's ID; undefined if the member has no leader. */
  readonly leader: string | undefined
}

export interface Alarm {
  readonly memberId: string
  readonly what: 'NOSPACE' | 'CORRUPT'
}

/** Calls reject with `UnavailableError`, which includes etcd's message if there is one. */
export interface EtcdCluster {
  members(signal?: AbortSignal): Promise<readonly Member[]>
  /** A learner does not count toward the quorum until it is promoted. */
  addLearner(peerUrl: string, signal?: AbortSignal): Promise<void>
  promote(id: string, signal?: AbortSignal): Promise<void>
  remove(id: string, signal?: AbortSignal): Promise<void>
  /** Transfers the leadership from the leader at `url` to the member `id`. */
  moveLeader(url: string, id: string): Promise<void>
  updatePeerUrl(id: string, peerUrl: string, signal?: AbortSignal): Promise<void>
  /** Whether a member knows of an alarm or another error. Rejects if none has a leader. */
  hasErrors(signal?: AbortSignal): Promise<boolean>
  /** etcd appends this query to the raft log, so it costs every member a disk write. */
  alarms(signal?: AbortSignal): Promise<readonly Alarm[]>
  disarm(alarm: Alarm, signal?: AbortSignal): Promise<void>
  /** Queries only the member at `url`. */
  state(url: string, timeoutMs: number, signal?: AbortSignal): Promise<MemberState>
  /** Compacts the history before `revision`; resolves when the member at `url` has freed it. */
  compact(url: string, revision: string, timeoutMs: number, signal?: AbortSignal): Promise<void>
  /** The member at `url` serves no other requests meanwhile. */
  defragment(url: string, timeoutMs: number, signal?: AbortSignal): Promise<void>
  close(): void
}

/** Long enough for a leader election. */
const TIMEOUTS = { attemptMs: 1_500, callMs: 4_000 }
const ALARMS = { NOSPACE: 1, CORRUPT: 2 } as const
const GET = 0
const DEACTIVATE = 2

interface AlarmResponse extends EtcdResponse {
  readonly alarms: readonly { readonly memberID: string; readonly alarm: number }[]
}

/** Connects lazily to the first reachable URL. */
export function createClusterClient(urls: readonly string[], tls: EtcdTls): EtcdCluster {
  const endpoints = new Endpoints({ urls, tls, timeouts: TIMEOUTS })
  const change = async (method: `Cluster.${string}`, request: object, signal?: AbortSignal): Promise<void> => {
    await endpoints.call(method, request, { isIdempotent: false, writes: true, signal })
  }
  return {
    members: (signal) => listMembers(endpoints, urls, tls, signal),
    addLearner: (peerUrl, signal) => change('Cluster.MemberAdd', { peerURLs: [peerUrl], isLearner: true }, signal),
    promote: (id, signal) => change('Cluster.MemberPromote', { ID: id }, signal),
    remove: (id, signal) => change('Cluster.MemberRemove', { ID: id }, signal),
    moveLeader: async (url, id) => {
      const limits = { timeoutMs: TIMEOUTS.attemptMs }
      await callMember(url, tls, (endpoint) => endpoint.call('Maintenance.MoveLeader', { targetID: id }, limits))
    },
    updatePeerUrl: (id, url, signal) => change('Cluster.MemberUpdate', { ID: id, peerURLs: [url] }, signal),
    hasErrors: async (signal) => {
      const { errors } = await endpoints.call<StatusResponse>('Maintenance.Status', {}, { isIdempotent: true, signal })
      return errors.length > 0
    },
    alarms: (signal) => listAlarms(endpoints, signal),
    disarm: async ({ memberId, what }, signal) => {
      const request = { action: DEACTIVATE, memberID: memberId, alarm: ALARMS[what] }
      await endpoints.call('Maintenance.Alarm', request, { isIdempotent: true, signal })
    },
    state: (url, timeoutMs, signal) => readMemberState(url, tls, timeoutMs, signal),
    compact: async (url, revision, timeoutMs, signal) => {
      const request = { revision, physical: true }
      const ignoreCompacted = (error: unknown) => {
        if (!isCompacted(error)) throw error
      }
      await callMember(url, tls, (endpoint) =>
        endpoint.call('KV.Compact', request, { timeoutMs, signal }).catch(ignoreCompacted),
      )
    },
    defragment: async (url, timeoutMs, signal) => {
      await callMember(url, tls, (endpoint) => endpoint.call('Maintenance.Defragment', {}, { timeoutMs, signal }))
    },
    close: () => endpoints.close(),
  }
}

/** Without a quorum, falls back to any member's local list, so that unreachable members can still be reported. */
async function listMembers(
  endpoints: Endpoints,
  urls: readonly string[],
  tls: EtcdTls,
  signal: AbortSignal | undefined,
): Promise<readonly Member[]> {
  const list: 'Cluster.MemberList' = 'Cluster.MemberList'
  try {
    return (await endpoints.call<MemberResponse>(list, {}, { isIdempotent: true, signal })).members
  } catch (error) {
    const limits = { timeoutMs: TIMEOUTS.attemptMs, signal, leaderless: true }
    const responses = urls.map((url) =>
      callMember(url, tls, (endpoint) => endpoint.call<MemberResponse>(list, {}, limits)),
    )
    const { members } = await Promise.any(responses).catch(() => {
      throw error
    })
    return members
  }
}

async function listAlarms(endpoints: Endpoints, signal: AbortSignal | undefined): Promise<Alarm[]> {
  const request = { action: GET, memberID: '0', alarm: 0 }
  const { alarms } = await endpoints.call<AlarmResponse>('Maintenance.Alarm', request, { isIdempotent: true, signal })
  return alarms.flatMap(({ memberID: memberId, alarm }): Alarm[] => {
    if (alarm === ALARMS.NOSPACE) return [{ memberId, what: 'NOSPACE' }]
    return alarm === ALARMS.CORRUPT ? [{ memberId, what: 'CORRUPT' }] : []
  })
}

async function readMemberState(
  url: string,
  tls: EtcdTls,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<MemberState> {
  const answer = await callMember(url, tls, (endpoint) =>
    endpoint.call<StatusResponse>('Maintenance.Status', {}, { timeoutMs, signal, leaderless: true }),
  )
  const { header, version, dbSize, dbSizeInUse, leader } = answer
  return {
    version,
    revision: header?.revision ?? '0',
    raftIndex: BigInt(answer.raftIndex),
    dbBytes: Number(dbSize),
    dbBytesInUse: Number(dbSizeInUse),
    leader: leader === '0' ? undefined : leader,
  }
}

/** Calls one member over a dedicated connection. */
async function callMember<T>(
  url: string,
  tls: EtcdTls,
  use: (endpoint: ReturnType<typeof createEndpoint>) => Promise<T>,
): Promise<T> {
  const endpoint = createEndpoint(url, tls)
  try {
    return await use(endpoint)
  } catch (cause) {
    const { details } = cause as { details?: string }
    throw new UnavailableError(`${url} is not responding: ${extractConnectError(details ?? String(cause))}`, { cause })
  } finally {
    endpoint.close()
  }
}
