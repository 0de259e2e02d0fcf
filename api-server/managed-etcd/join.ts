/**
 * Joins an etcd cluster in a reconcile loop. Each step depends only on the member list and the local disk, so a join
 * resumes after a crash at any point.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { createClusterClient, type EtcdCluster, type Member } from '../store/etcd/cluster.ts'
import type { EtcdTls } from '../store/etcd/endpoint.ts'
import { acceptsConnections, waitForConnection } from './addresses.ts'
import { checkVersionStep, compareVersions } from './binary.ts'
import type { EtcdDataDir, MemberFile } from './member.ts'
import { updatePeerUrl } from './readiness.ts'
import type { Bootstrap, EtcdChild } from './supervisor.ts'

interface JoinDeps {
  readonly member: MemberFile
  /** Of the local etcd. */
  readonly version: string
  /** Client URLs of the other members. */
  readonly endpoints: readonly string[]
  readonly tls: EtcdTls
  readonly data: EtcdDataDir
  readonly start: (bootstrap: Bootstrap) => Promise<EtcdChild>
  /** Whether an interrupted earlier attempt may have added the member. */
  readonly isResumed: boolean
  /** Called after a failure that leaves no member behind. */
  readonly discard: () => Promise<void>
  readonly log: Logger
}

interface Attempt extends JoinDeps {
  readonly cluster: EtcdCluster
  readonly signal: AbortSignal
  child?: EtcdChild | undefined
  /** Whether `child` was started without the member list, and so may have data that must be replaced. */
  isProvisional?: boolean
  mayBeMember: boolean
  isVersionChecked?: true
  /** Another server's learner, and since when it has refused connections. */
  unreachableLearner?: { readonly id: string; readonly sinceMs: number } | undefined
}

const POLL_MS = 200
const POLLING_STEPS: readonly Step['do'][] = ['move', 'publish', 'promote']
const STATE_TIMEOUT_MS = 1_500
/** The members dial a new peer ten times per second, and time out after five seconds. */
const PEER_TIMEOUT_MS = 20_000

/**
 * Resolves once the local etcd votes. Logs and waits out transient problems, such as an unreachable member or a
 * concurrent join. On abort, or on an error that needs an operator, removes the learner, stops etcd and rejects.
 */
export async function joinCluster(deps: JoinDeps, signal: AbortSignal): Promise<EtcdChild> {
  const cluster = createClusterClient(deps.endpoints, deps.tls)
  const attempt: Attempt = { ...deps, cluster, signal, mayBeMember: deps.isResumed }
  try {
    for (const logged = createProgressLogger(deps.log); ; ) {
      signal.throwIfAborted()
      await checkChild(attempt)
      const step = await reconcile(attempt, logged).catch((error: unknown) => {
        if (error instanceof FatalJoinError) throw error
        logged('wait', errorMessage(error))
      })
      if (step === 'done' && attempt.child !== undefined) return attempt.child
      if (step === undefined || POLLING_STEPS.includes(step)) await delay(POLL_MS, undefined, { signal })
    }
  } catch (error) {
    // Before etcd stops: if a promotion has just succeeded, the removal needs this member's vote.
    const isUnlisted = !attempt.mayBeMember || (await removeOwnLearner(attempt))
    await stopChild(attempt)
    if (isUnlisted) await deps.discard()
    throw error
  } finally {
    cluster.close()
  }
}

class FatalJoinError extends Error {}

/** A removed member starts over. An etcd that cannot run is a fatal error. */
async function checkChild(attempt: Attempt): Promise<void> {
  const failure = attempt.child?.failure
  if (failure === undefined) return
  if (failure.kind !== 'removed') throw new FatalJoinError(`etcd failed to join: ${failure.message}`)
  await stopChild(attempt)
}

async function stopChild(attempt: Attempt): Promise<void> {
  await attempt.child?.stop()
  attempt.child = undefined
}

/** etcd allows one learner, so ours would block every other join. Returns whether the member is certainly gone. */
async function removeOwnLearner({ cluster, member, log }: Attempt): Promise<boolean> {
  try {
    await cluster.alarms() // goes through raft, so the list that follows is current
    const own = findOwnMember(await cluster.members(), member)
    if (own?.isLearner) await cluster.remove(own.ID)
    return own?.isLearner ?? true
  } catch (err) {
    log.warn({ err }, "cannot remove this server's learner; the next join will")
    return false
  }
}

function findOwnMember(members: readonly Member[], { name, peerUrl }: MemberFile): Member | undefined {
  return members.find((each) => each.name === name) ?? members.find(({ peerURLs }) => peerURLs.includes(peerUrl))
}

/** Members that have restarted answer only with a quorum. That may need our vote, so a failure starts the local etcd. */
async function listMembers(attempt: Attempt): Promise<readonly Member[]> {
  const { cluster, member, data, signal } = attempt
  const listed = await cluster.members(signal).catch(async (error: unknown) => {
    if (attempt.isResumed && attempt.child === undefined && !signal.aborted && (await data.hasData())) {
      attempt.child = await attempt.start({ state: 'existing', peers: [{ name: member.name, url: member.peerUrl }] })
      attempt.isProvisional = true
    }
    throw error
  })
  const isVoter = findOwnMember(listed, member)?.isLearner === false
  if (attempt.isProvisional && !isVoter) await stopChild(attempt)
  attempt.isProvisional = false
  return listed
}

/** Returns the step that it took. */
async function reconcile(attempt: Attempt, logged: (step: string, reason: string) => void): Promise<Step['do']> {
  const listed = await listMembers(attempt)
  const { member, data, child } = attempt
  const members = listed.map(({ ID, name, peerURLs, isLearner }) => ({ id: ID, name, peerUrls: peerURLs, isLearner }))
  const step = planJoinStep({ ...member, members, hasData: await data.hasData(), isRunning: child !== undefined })
  logged(step.do, step.reason)
  // Only before a member is replaced or added: the others may need a listed one for their quorum.
  if (!attempt.isVersionChecked && (step.do === 'add' || step.do === 'remove'))
    await rejectOtherVersion(attempt, listed)
  await applyStep(step, attempt, listed)
  return step.do
}

async function applyStep(step: Step, attempt: Attempt, members: readonly Member[]): Promise<void> {
  const { cluster, member, data, signal } = attempt
  if (step.do === 'add') {
    await stopChild(attempt)
    await removeAbandonedLearner(attempt, members)
    await data.wipe()
    attempt.mayBeMember = true
    await cluster.addLearner(member.peerUrl, signal)
  }
  if (step.do === 'remove') {
    await rejectLiveMember(
      attempt,
      members.find(({ ID }) => ID === step.id),
    )
    await cluster.remove(step.id, signal)
  }
  if (step.do === 'start') {
    attempt.mayBeMember = true
    if (await data.hasData()) await rejectLiveMember(attempt, findOwnMember(members, member))
    else await rejectUnreachableAddress(attempt)
    attempt.child = await attempt.start(bootstrapOf(await cluster.members(signal), member))
  }
  if (step.do === 'move')
    await updatePeerUrl(cluster, member, signal).catch((cause: Error) => {
      throw new FatalJoinError(cause.message, { cause })
    })
  if (step.do === 'promote') await cluster.promote(step.id, signal)
}

/** Undefined if the member does not respond. */
async function stateOf({ cluster, signal }: Attempt, member: Member | undefined) {
  const [url] = member?.clientURLs ?? []
  return url === undefined ? undefined : cluster.state(url, STATE_TIMEOUT_MS, signal).catch(() => undefined)
}

async function rejectOtherVersion(attempt: Attempt, members: readonly Member[]): Promise<void> {
  const voters = members.filter(({ isLearner, peerURLs }) => !isLearner && !peerURLs.includes(attempt.member.peerUrl))
  const states = await Promise.all(voters.map((voter) => stateOf(attempt, voter)))
  const [oldest] = states.flatMap((state) => state?.version ?? []).toSorted(compareVersions)
  if (oldest === undefined) throw new Error('no member has reported its version')
  const problem = checkVersionStep(oldest, attempt.version)
  if (problem !== undefined)
    throw new FatalJoinError(
      `this server's etcd ${attempt.version} cannot join servers with etcd ${oldest}: ${problem}`,
    )
  attempt.isVersionChecked = true
}

/** A server that was killed while joining could not remove its learner. If it returns, it starts over. */
async function removeAbandonedLearner(attempt: Attempt, members: readonly Member[]): Promise<void> {
  const learner = members.find(({ isLearner }) => isLearner)
  const [url] = learner?.peerURLs ?? []
  if (learner === undefined || url === undefined || (await acceptsConnections(url, STATE_TIMEOUT_MS))) {
    attempt.unreachableLearner = undefined
    return
  }
  if (attempt.unreachableLearner?.id !== learner.ID)
    attempt.unreachableLearner = { id: learner.ID, sinceMs: performance.now() }
  if (performance.now() - attempt.unreachableLearner.sinceMs < scaledTimeout(PEER_TIMEOUT_MS)) return
  attempt.log.warn({ url }, 'removing the learner of a join that was abandoned')
  await attempt.cluster.remove(learner.ID, attempt.signal)
}

/** etcd would promote a member that can only dial out, although it could never receive a snapshot or a client. */
async function rejectUnreachableAddress({ member: { peerListen, peerUrl }, signal }: Attempt): Promise<void> {
  const isReached = await waitForConnection(peerListen, scaledTimeout(PEER_TIMEOUT_MS), signal).catch((cause) => {
    throw new FatalJoinError(cause.message, { cause })
  })
  signal.throwIfAborted()
  if (!isReached)
    throw new FatalJoinError(
      `the other servers cannot reach this one at ${peerUrl}: open that port in the firewall, or pass --advertise-host with an address that they can reach`,
    )
}

/** A member that responds has not lost its data: two servers were given the same address or data directory. */
async function rejectLiveMember(attempt: Attempt, listed: Member | undefined): Promise<void> {
  if ((await stateOf(attempt, listed)) !== undefined)
    throw new FatalJoinError(
      `the member ${listed?.name} is already running at ${listed?.clientURLs[0]}: give this server other addresses (--advertise-host, --etcd-listen-client, --etcd-listen-peer)`,
    )
}

/** etcd checks the peer URLs against the cluster's, and finds its own name among them. */
function bootstrapOf(members: readonly Member[], { name, peerUrl }: MemberFile): Bootstrap {
  const peers = members.flatMap((member) =>
    member.peerURLs.map((url) => ({ name: url === peerUrl ? name : member.name || `member-${member.ID}`, url })),
  )
  return { state: 'existing', peers }
}

/** Logs each reason once, not on every poll. */
function createProgressLogger(log: Logger): (what: string, reason: string) => void {
  const logged = new Set<string>()
  return (what, reason) => {
    if (logged.has(reason)) return
    logged.add(reason)
    if (what === 'wait') log.warn({ reason }, 'waiting to join etcd')
    else log.info({ step: what, reason }, 'joining etcd')
  }
}

export interface ListedMember {
  readonly id: string
  /** Empty until its etcd has started for the first time. */
  readonly name: string
  readonly peerUrls: readonly string[]
  readonly isLearner: boolean
}

interface JoinState {
  readonly members: readonly ListedMember[]
  readonly name: string
  readonly peerUrl: string
  /** Whether the local etcd has ever written data. */
  readonly hasData: boolean
  /** Whether the local etcd is running. */
  readonly isRunning: boolean
}

type Step =
  /** Wipe the local data, then add a learner with this server's address. */
  | { readonly do: 'add'; readonly reason: string }
  /** Remove this server's member, because its local data is incomplete or its address has changed. */
  | { readonly do: 'remove'; readonly id: string; readonly isLearner: boolean; readonly reason: string }
  | { readonly do: 'start'; readonly reason: string }
  /** Change the address of this server's voting member. */
  | { readonly do: 'move'; readonly reason: string }
  /** Wait until the local etcd has published its name, by which a later attempt finds it at any address. */
  | { readonly do: 'publish'; readonly reason: string }
  | { readonly do: 'promote'; readonly id: string; readonly reason: string }
  | { readonly do: 'done'; readonly reason: string }

/**
 * Plans the next step from the member list and the local state.
 *
 * Raft requires that a member ID never returns with less data than it acknowledged. A member is therefore resumed only
 * if its data is complete or it never ran. Otherwise it is removed and added under a new ID.
 *
 * A voter that has its data is always resumed, because the others may have no quorum without it, even to remove it.
 */
export function planJoinStep({ members, name, peerUrl, hasData, isRunning }: JoinState): Step {
  const moved = members.find((member) => member.name === name && !member.peerUrls.includes(peerUrl))
  if (moved !== undefined) {
    const { id, isLearner } = moved
    if (isLearner || !hasData) return { do: 'remove', id, isLearner, reason: 'our member has our previous address' }
    return isRunning
      ? { do: 'move', reason: 'our member runs and is listed at our previous address' }
      : { do: 'start', reason: 'our member votes at our previous address' }
  }
  const own = members.find(({ peerUrls }) => peerUrls.includes(peerUrl))
  if (own === undefined) return { do: 'add', reason: 'no member has our address' }
  const { id, isLearner } = own
  if (isRunning && !isLearner) return { do: 'done', reason: 'our member votes' }
  if (isRunning && own.name === '') return { do: 'publish', reason: 'our member runs and has no name yet' }
  if (isRunning) return { do: 'promote', id, reason: 'our member runs and does not vote yet' }
  if (own.name === '' && !hasData) return { do: 'start', reason: 'our member was added and has never run' }
  if (own.name === '' && isLearner)
    return { do: 'remove', id, isLearner, reason: 'our member was interrupted during its first start' }
  if (!hasData) return { do: 'remove', id, isLearner, reason: 'our member has lost its data' }
  return { do: 'start', reason: 'our member has its data' }
}
