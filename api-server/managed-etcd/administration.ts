/** Operator commands for the managed etcd cluster, and the monitor that tracks its members. */
import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { limiter } from '../../lib/async/limiter.ts'
import { hostOfMemberName } from '../../lib/domain/diagnosis/report.ts'
import type { Condition, MemberReport } from '../../lib/domain/server-api/control-plane.ts'
import {
  checkMemberRemoval,
  countTolerableFailures,
  displayName,
  isVoter,
} from '../../lib/domain/server-api/membership.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { StatusError } from '../registry/errors.ts'
import {
  type Alarm,
  createClusterClient,
  type EtcdCluster,
  type Member,
  type MemberState,
} from '../store/etcd/cluster.ts'
import type { EtcdTls } from '../store/etcd/endpoint.ts'
import { createMemberReader, READ_TIMEOUT_MS } from '../store/etcd/member-reader.ts'
import type { ConsistencyCheck } from './consistency.ts'
import { consistencyCondition } from './consistency-plan.ts'
import type { LocalMember } from './maintenance.ts'

interface AdministrationDeps {
  /** The last known client URLs. */
  readonly urls: () => readonly string[]
  readonly tls: EtcdTls
  readonly observedSeconds?: MemberMonitor['observedSeconds']
  readonly consistency?: ConsistencyCheck
}

const STATE_TIMEOUT_MS = 1_500
const DEFRAGMENT_TIMEOUT_MS = 300_000
const CORRUPT_ALARM =
  'etcd has a CORRUPT alarm, which the servers clear once the running members have the same data: run "flotilla etcd status"'

interface ProbedMember {
  readonly member: Member
  readonly state: MemberState | undefined
  readonly problem: string | undefined
}

export function createEtcdAdmin(deps: AdministrationDeps) {
  const use = <T>(work: (cluster: EtcdCluster) => Promise<T>) => withCluster(deps, work)
  // Each check of the quorum must see the result of the previous removal.
  const oneAtATime = limiter(1)
  return {
    members: ({ compare = false } = {}) => use((cluster) => report(cluster, deps, compare)),
    remove: (name: string) => oneAtATime(() => use((cluster) => remove(cluster, name, deps.tls))),
    defragment: () => use(defragment),
    disarm: () => use(disarm),
  }
}

/** Operations on the member at `url` alone. */
export function createMemberAdmin(url: string, tls: EtcdTls): Pick<LocalMember, 'readSize' | 'defragment'> {
  const deps = { urls: () => [url], tls }
  return {
    readSize: (signal) => withCluster(deps, (cluster) => cluster.state(url, STATE_TIMEOUT_MS, signal)),
    defragment: (signal) => withCluster(deps, (cluster) => cluster.defragment(url, DEFRAGMENT_TIMEOUT_MS, signal)),
  }
}

async function withCluster<T>(
  { urls, tls }: AdministrationDeps,
  work: (cluster: EtcdCluster) => Promise<T>,
): Promise<T> {
  const cluster = createClusterClient(urls(), tls)
  try {
    return await work(cluster)
  } catch (error) {
    if (error instanceof StatusError) throw error
    throw new StatusError(503, 'ServiceUnavailable', errorMessage(error), {})
  } finally {
    cluster.close()
  }
}

async function report(
  cluster: EtcdCluster,
  { observedSeconds, consistency, tls }: AdministrationDeps,
  compare: boolean,
) {
  const [probed, alarms, verdict] = await Promise.all([
    probeMembers(cluster).then((all) => markStalled(all, tls)),
    cluster.alarms().catch((): Alarm[] => []),
    compare ? consistency?.check() : consistency?.verdict,
  ])
  const members = probed.map(
    (each): MemberReport => ({ ...reportOf(each, alarms), observedSeconds: observedSeconds?.(each.member) ?? 0 }),
  )
  const consistent = verdict && consistencyCondition(verdict)
  return { members, conditions: [...conditionsOf(members), ...(consistent ? [consistent] : [])] }
}

async function probeMembers(cluster: EtcdCluster): Promise<ProbedMember[]> {
  const members = await cluster.members()
  return Promise.all(members.map((member) => probeMember(cluster, member)))
}

async function probeMember(cluster: EtcdCluster, member: Member): Promise<ProbedMember> {
  const [url] = member.clientURLs
  if (url === undefined) return { member, state: undefined, problem: 'its etcd has not started yet' }
  try {
    return { member, state: await cluster.state(url, STATE_TIMEOUT_MS), problem: undefined }
  } catch (error) {
    return { member, state: undefined, problem: (error as Error).message }
  }
}

/** On a hung disk, a member still returns its last status. One that is behind must therefore prove that it catches up. */
function markStalled(probed: readonly ProbedMember[], tls: EtcdTls): Promise<ProbedMember[]> {
  const check = async (each: ProbedMember): Promise<ProbedMember> => {
    const { member, state } = each
    if (member.isLearner || state?.leader === undefined) return each
    const isBehind = probed.some((other) => BigInt(other.state?.revision ?? 0) > BigInt(state.revision))
    if (!isBehind) return each
    const reader = createMemberReader(member.clientURLs[0] ?? '', tls)
    if ((await reader.readRevision(scaledTimeout(READ_TIMEOUT_MS)).finally(reader.close)) !== undefined) return each
    return { member, state: undefined, problem: 'it does not apply new writes: check its disk and its network' }
  }
  return Promise.all(probed.map(check))
}

const formatMemberId = (id: string): string => BigInt(id).toString(16)
const parseMemberId = (hex: string): string => BigInt(`0x${hex}`).toString()

function reportOf({ member, state, problem }: ProbedMember, alarms: readonly Alarm[]): MemberReport {
  const { ID, name, clientURLs, peerURLs } = member
  const answers = state?.leader !== undefined
  return {
    id: formatMemberId(ID),
    name,
    role: roleOf(member, state),
    answers,
    ...(state && { version: state.version, dbBytes: state.dbBytes, dbBytesInUse: state.dbBytesInUse }),
    clientUrls: clientURLs,
    peerUrls: peerURLs,
    alarms: alarms.filter(({ memberId }) => memberId === ID).map(({ what }) => what),
    ...(!answers && { problem: problem ?? 'it knows no leader' }),
  }
}

function roleOf({ ID, name, isLearner }: Member, state: MemberState | undefined): MemberReport['role'] {
  if (name === '') return 'not started'
  if (isLearner) return 'learner'
  return state?.leader === ID ? 'leader' : 'member'
}

/** Summarizes the cluster's health as conditions. */
export function conditionsOf(members: readonly MemberReport[]): Condition[] {
  const voters = members.filter(isVoter)
  const unreachable = voters.filter(({ answers }) => !answers)
  const spare = countTolerableFailures(members)
  const full = members.filter(({ alarms }) => alarms.includes('NOSPACE')).map(({ name }) => name)
  const unreachableText =
    unreachable.length === 0 ? '' : `; unreachable: ${unreachable.map(({ name }) => name).join(', ')}`
  const condition = (type: Condition['type'], holds: boolean, message: string): Condition => ({
    type,
    status: holds ? 'True' : 'False',
    message,
  })
  return [
    condition(
      'Available',
      spare >= 0,
      `${voters.length - unreachable.length} of ${voters.length} members are healthy${unreachableText}`,
    ),
    condition('FaultTolerant', spare > 0, toleranceText(spare)),
    condition('SpaceLeft', full.length === 0, full.length === 0 ? 'no member is full' : noSpaceMessage(full)),
  ]
}

function toleranceText(spare: number): string {
  if (spare > 0) return `tolerates the loss of ${spare} more`
  return 'losing one member stops all writes: restore the unreachable members, or join more servers (three tolerate one failure)'
}

function noSpaceMessage(members: readonly string[]): string {
  return `${members.join(', ')} ran out of space, so writes are rejected: delete unneeded objects and run "flotilla etcd defrag", or raise --etcd-quota-bytes on every server; then "flotilla etcd disarm"`
}

async function remove(cluster: EtcdCluster, name: string, tls: EtcdTls): Promise<{ removed: string; id: string }> {
  const members = (await markStalled(await probeMembers(cluster), tls)).map((probed) => reportOf(probed, []))
  const target = members.find((member) => displayName(member) === name || member.id === name)
  const known = members.map(displayName).join(', ')
  if (target === undefined) throw new StatusError(404, 'NotFound', `member ${name} not found; members: ${known}`, {})
  const refusal = checkMemberRemoval(members, target)
  if (refusal !== undefined) throw new StatusError(409, 'Conflict', `${target.name} was not removed: ${refusal}`, {})

  const staying = members.filter((member) => member !== target && isVoter(member) && member.answers)
  const [successor] = staying
  if (successor === undefined) throw new Error('no other member responds')
  // A failed transfer only costs an election, during which writes pause.
  if (target.role === 'leader')
    await cluster.moveLeader(target.clientUrls[0] ?? '', parseMemberId(successor.id)).catch(() => undefined)
  // The target could stop before it has confirmed its own removal.
  const urls = (): string[] => staying.flatMap(({ clientUrls }) => clientUrls)
  await withCluster({ urls, tls }, (others) => others.remove(parseMemberId(target.id)))
  return { removed: displayName(target), id: target.id }
}

/**
 * Compacts first, because defragmentation releases only free pages. Handles one member at a time, because each blocks
 * meanwhile, and the leader last, so that leadership changes at most once.
 */
async function defragment(cluster: EtcdCluster) {
  const probed = (await probeMembers(cluster)).toSorted((one, other) => leads(one) - leads(other))
  const unreachable = probed.find(({ state, member }) => state === undefined && !member.isLearner)
  if (unreachable !== undefined && probed.length > 1)
    throw new StatusError(
      409,
      'Conflict',
      `nothing was defragmented: ${unreachable.member.name} is unreachable, and pausing another member could lose the quorum`,
      {},
    )
  await compact(cluster, probed)
  const members = []
  for (const { member, state } of probed) {
    const [url = ''] = member.clientURLs
    const before = state ?? (await cluster.state(url, STATE_TIMEOUT_MS))
    await waitForCompaction(cluster, url)
    await cluster.defragment(url, DEFRAGMENT_TIMEOUT_MS)
    const after = await cluster.state(url, STATE_TIMEOUT_MS)
    members.push({ name: member.name, bytesBefore: before.dbBytes, bytesAfter: after.dbBytes })
  }
  const isFull = (await cluster.alarms()).some(({ what }) => what === 'NOSPACE')
  return { members, isFull }
}

async function compact(cluster: EtcdCluster, probed: readonly ProbedMember[]): Promise<void> {
  const { member, state } = probed.findLast((each) => each.state !== undefined) ?? {}
  const [url] = member?.clientURLs ?? []
  if (url !== undefined && state !== undefined) await cluster.compact(url, state.revision, DEFRAGMENT_TIMEOUT_MS)
}

const COMPACTION_POLL_MS = 300
const MAX_COMPACTION_POLLS = 400

/** Each member frees compacted revisions asynchronously, in batches. */
async function waitForCompaction(cluster: EtcdCluster, url: string): Promise<void> {
  let inUse = Number.POSITIVE_INFINITY
  for (let polls = 0; polls < MAX_COMPACTION_POLLS; polls++) {
    const { dbBytesInUse } = await cluster.state(url, STATE_TIMEOUT_MS)
    if (dbBytesInUse >= inUse) return
    inUse = dbBytesInUse
    await delay(COMPACTION_POLL_MS)
  }
}

const leads = ({ member, state }: ProbedMember): number => Number(state?.leader === member.ID)

async function disarm(cluster: EtcdCluster) {
  const alarms = await cluster.alarms()
  const corrupt = alarms.filter(({ what }) => what === 'CORRUPT')
  for (const alarm of alarms.filter(({ what }) => what === 'NOSPACE')) await cluster.disarm(alarm)
  if (corrupt.length > 0) throw new StatusError(409, 'Conflict', CORRUPT_ALARM, {})
  return { disarmed: alarms.length }
}

interface MemberMonitorDeps {
  /** The local member, which is always listed first. */
  readonly ownUrl: string
  readonly name: string
  readonly urls: readonly string[]
  readonly tls: EtcdTls
  readonly onUrls: (urls: readonly string[]) => Promise<void>
  /** Called when the cluster no longer lists the local member. Its etcd may be unable to learn that itself. */
  readonly onRemoved: () => void
  /** Called at each poll while the alarm is active. */
  readonly onCorruptAlarm: () => void
  /** Called when the last member with this host name has left the cluster. */
  readonly onHostRemoved: (hostname: string) => void
  readonly log: Logger
}

interface MemberMonitor {
  readonly urls: readonly string[]
  /** The current problem with etcd and how to fix it. */
  readonly problem: string | undefined
  /** The time since the member was first seen as a learner, or as a voter. */
  observedSeconds(member: Member): number
  /** Settles when `signal` has aborted. */
  run(signal: AbortSignal): Promise<void>
}

const POLL_MS = 3_000
/** One member list may come from a member that lags. */
const ABSENT_POLLS = 2

/** Polls the member list and alarms, to track client URLs, free space and quorum. */
export function createMemberMonitor(deps: MemberMonitorDeps): MemberMonitor {
  let { urls } = deps
  let problem: string | undefined
  let absences = 0
  let hostnames: readonly string[] = []
  let firstSeenMs = new Map<string, number>()
  const roleKey = ({ ID, isLearner }: Member): string => `${ID}/${isLearner}`
  const seenSinceMs = (member: Member): number => firstSeenMs.get(roleKey(member)) ?? performance.now()
  function track(members: readonly Member[]): void {
    firstSeenMs = new Map(members.map((member) => [roleKey(member), seenSinceMs(member)]))
    const previous = hostnames
    hostnames = members.map(({ name }) => hostOfMemberName(name))
    for (const hostname of previous) if (!hostnames.includes(hostname)) deps.onHostRemoved(hostname)
  }
  async function round(cluster: EtcdCluster, signal: AbortSignal): Promise<void> {
    const members = await cluster.members(signal)
    const alarms = (await cluster.hasErrors(signal)) ? await cluster.alarms(signal) : []
    track(members)
    if (alarms.some(({ what }) => what === 'CORRUPT')) deps.onCorruptAlarm()
    problem = problemOf(members, alarms)
    absences = members.some(({ name }) => name === deps.name) ? 0 : absences + 1
    if (absences >= ABSENT_POLLS) deps.onRemoved()
    const now = voterClientUrls(members, deps.ownUrl)
    if (now.length === 0 || isDeepStrictEqual(now, urls)) return
    deps.log.info({ before: urls, now }, "etcd's members have changed")
    urls = now
    await deps.onUrls(now)
  }
  return {
    get urls() {
      return urls
    },
    get problem() {
      return problem
    },
    observedSeconds: (member) => Math.round((performance.now() - seenSinceMs(member)) / 1_000),
    async run(signal) {
      let cluster = createClusterClient(urls, deps.tls)
      while (!signal.aborted) {
        const queriedUrls = urls
        await round(cluster, signal).catch((error: unknown) => {
          if (!signal.aborted) problem = errorMessage(error)
        })
        if (queriedUrls !== urls) {
          cluster.close()
          cluster = createClusterClient(urls, deps.tls)
        }
        await delay(POLL_MS, undefined, { signal }).catch(() => undefined)
      }
      cluster.close()
    },
  }
}

/** Client URLs of the voting members, the local one first. Learners do not serve requests. */
export function voterClientUrls(
  members: readonly Pick<Member, 'clientURLs' | 'isLearner'>[],
  ownUrl: string,
): string[] {
  const urls = members.filter(({ isLearner }) => !isLearner).flatMap(({ clientURLs }) => clientURLs)
  return urls.toSorted((one, other) => Number(other === ownUrl) - Number(one === ownUrl) || (one < other ? -1 : 1))
}

function problemOf(members: readonly Member[], alarms: readonly Alarm[]): string | undefined {
  const namesOf = (what: Alarm['what']) =>
    alarms
      .filter((alarm) => alarm.what === what)
      .map(({ memberId }) => members.find(({ ID }) => ID === memberId)?.name ?? memberId)
  const [full, corrupt] = [namesOf('NOSPACE'), namesOf('CORRUPT')]
  if (corrupt.length > 0) return CORRUPT_ALARM
  return full.length > 0 ? noSpaceMessage(full) : undefined
}
