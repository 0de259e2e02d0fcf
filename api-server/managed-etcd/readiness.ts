/** Waits until a member that was just started can serve. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import { createClusterClient, type EtcdCluster } from '../store/etcd/cluster.ts'
import type { EtcdTls } from '../store/etcd/endpoint.ts'
import type { DatabaseSummary } from './database.ts'
import { explainFailure, recordFailure } from './failures.ts'
import type { EtcdDataDir, MemberFile } from './member.ts'
import type { EtcdChild } from './supervisor.ts'

interface StartingMember {
  readonly child: EtcdChild
  readonly member: MemberFile
  readonly data: EtcdDataDir
  readonly tls: EtcdTls
  /** As it was before the start. Enables the check of the write-ahead log. */
  readonly database?: DatabaseSummary
  /** Whether the peer URL differs from the last start's. If undefined, the member list is left alone. */
  readonly hasMoved?: boolean
  readonly startTimeoutMs?: number
  readonly log: Logger
}

const POLL_MS = 100
const NO_LEADER_WARNING_MS = 10_000
const PROBE_MS = 1_000
/** Allows a leader that was just elected to commit its log. */
const MAX_POLLS_BEHIND = 30

const NO_LEADER =
  'a majority of its members must run and reach each other; if they are permanently lost, stop this server, then run "flotilla backup FILE --data-dir DIR" and "flotilla restore FILE --data-dir DIR --store etcd --cluster-init --force" to create a new cluster from the data of this member'

/** Needs a quorum: after a power failure, each member waits here for the others. Stops etcd before it rejects. */
export async function waitForLeader(starting: StartingMember, signal: AbortSignal): Promise<void> {
  const { child, member, data, tls, database, hasMoved, log, startTimeoutMs = Number.POSITIVE_INFINITY } = starting
  const cluster = createClusterClient([...new Set([member.clientUrl, ...member.endpoints])], tls)
  const deadlineMs = performance.now() + startTimeoutMs
  let isListed = hasMoved === undefined
  let pollsBehind = 0
  try {
    for (let warnAtMs = performance.now() + NO_LEADER_WARNING_MS; ; ) {
      const state = await cluster.state(member.clientUrl, PROBE_MS, signal).catch(() => undefined)
      const hasLeader = state?.leader !== undefined
      // With a truncated log, etcd starts but skips new writes as already applied. Each start narrows the gap.
      const isBehind = hasLeader && state.raftIndex < (database?.consistentIndex ?? 0n)
      if (isBehind && ++pollsBehind >= MAX_POLLS_BEHIND)
        throw await recordFailure({ kind: 'damaged', message: 'its write-ahead log is truncated' }, member, data)
      // A member that needs a snapshot gets no leader until the others can dial it.
      if (hasLeader || hasMoved) isListed ||= await updatePeerUrl(cluster, member, signal)
      if (hasLeader && isListed && !isBehind) return
      signal.throwIfAborted()
      if (child.failure !== undefined) throw await explainFailure(child.failure, member, data)
      if (performance.now() > deadlineMs) throw new Error(`its etcd has no leader: ${NO_LEADER}`)
      if (performance.now() > warnAtMs) {
        log.warn({ lastError: child.lastError }, `etcd has no leader yet: ${NO_LEADER}`)
        warnAtMs = performance.now() + NO_LEADER_WARNING_MS
      }
      await delay(POLL_MS, undefined, { signal })
    }
  } catch (error) {
    await child.stop()
    throw error
  } finally {
    cluster.close()
  }
}

/** etcd publishes its client URL itself, but not its peer URL. Returns false if the call must be repeated. */
export async function updatePeerUrl(
  cluster: EtcdCluster,
  { name, peerUrl }: MemberFile,
  signal: AbortSignal,
): Promise<boolean> {
  const members = await cluster.members(signal).catch(() => undefined)
  if (members === undefined) return false
  const own = members.find((member) => member.name === name)
  const holder = members.find(({ peerURLs }) => peerURLs.includes(peerUrl))
  if (own === undefined || own === holder) return true
  if (holder !== undefined)
    throw new Error(
      `the etcd member ${holder.name} already has the address ${peerUrl}: give each server its own --advertise-host, or remove that member`,
    )
  return cluster.updatePeerUrl(own.ID, peerUrl, signal).then(
    () => true,
    () => false,
  )
}
