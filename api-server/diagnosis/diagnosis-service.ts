/** Runs the diagnosis on the watch cache, with the state of the servers and the store that only a server knows. */

import { hostname } from 'node:os'
import type { Kind } from '../../crds/kind/kind.ts'
import { Machine } from '../../crds/machine/machine.ts'
import {
  CONTROL_PLANE,
  type FleetReport,
  hostOfMemberName,
  type Notice,
  type ObjectQuery,
  type ObjectReport,
} from '../../lib/domain/diagnosis/report.ts'
import type { Condition, MemberReport } from '../../lib/domain/server-api/control-plane.ts'
import { displayName, isVoter } from '../../lib/domain/server-api/membership.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { formatBytes } from '../../lib/util/quantities.ts'
import { announcedStatuses } from '../reconcilers/endpoint-reconciler.ts'
import { readServerStatus, type StatusSource } from '../reconcilers/server-status.ts'
import { type Entry, managedFieldsOf, objectOf } from '../registry/entry.ts'
import type { Feed } from '../registry/feed.ts'
import type { Registry } from '../registry/registry.ts'
import type { CanRead, ControlPlaneState, Diagnoser, Handle, ObjectSource, Viewer } from './source.ts'

export interface Permissions {
  readonly canRead: CanRead
  readonly canSeeServers: boolean
}

export interface DiagnosisService {
  /** `isStoreSuspect` shortens the wait for the store, which has already failed to answer the caller. */
  fleet(permissions: Permissions, isStoreSuspect?: boolean): Promise<FleetReport>
  objects(permissions: Permissions, query: ObjectQuery): Promise<ObjectReport>
  backupAges(): Promise<readonly Notice[]>
  /** The number of problems by the kind of their top-level object, including zeros. */
  countProblems(): Promise<ReadonlyMap<string, number>>
}

interface DiagnosisOptions extends StatusSource {
  readonly controlPlane?: { readonly quotaBytes: number; members(): Promise<object> } | undefined
}

type StoreFailure = ControlPlaneState['storeFailures'][number]

const STORE_TIMEOUT_MS = 3_000
/** Not scaled by the lease, so that `flotilla status` reports a lost quorum within 10 s. */
const SUSPECT_STORE_TIMEOUT_MS = 2_500
/** Polling clients share one query of etcd's members. */
const MEMBERS_CACHE_MS = 2_000
/** A new member normally responds within a few seconds. */
const JOIN_GRACE_SECONDS = 15
/** Above the half at which the history is shortened and the file is defragmented. */
const QUOTA_WARNING_SHARE = 0.7
const ALWAYS_COUNTED = [CONTROL_PLANE, 'Machine', 'UpdatePolicy', 'Unit', 'PersistentVolume']

/** The checks include the controllers' rules, so they are loaded on first use. */
export function createDiagnosisService(options: DiagnosisOptions, registry: Registry): DiagnosisService {
  const { dataDir } = options
  const checkMembers = createMemberCheck(options.controlPlane, async () => !(await checkStore(registry)))
  let loading: Promise<Diagnoser> | undefined
  /** Without a store, the answer comes from the cache and reports the outage. */
  const prepare = async (
    { canRead, canSeeServers }: Permissions,
    storeTimeoutMs?: number,
  ): Promise<readonly [Diagnoser, Viewer]> => {
    loading ??= import('./index.ts').then(({ createDiagnoser }) => createDiagnoser(createCacheSource(registry.feed)))
    const [diagnoser, error] = await Promise.all([loading, checkStore(registry, storeTimeoutMs)])
    const outage = error && describeOutage(canSeeServers ? `server ${hostname()}` : 'this server', error)
    const controlPlane = async (): Promise<ControlPlaneState> => {
      const [own, members] = await Promise.all([readServerStatus(options), outage ? [outage] : checkMembers()])
      const { statuses, olderServers } = announcedStatuses(registry)
      const others = statuses.filter(({ name, disk }) => name !== own.name || (disk && disk.path !== dataDir))
      return { servers: [own, ...others], olderServers, storeFailures: members }
    }
    return [diagnoser, { canRead, storeOutage: outage, controlPlane: canSeeServers ? controlPlane : undefined }]
  }
  const fleet = async (permissions: Permissions, isStoreSuspect = false): Promise<FleetReport> => {
    const [diagnoser, viewer] = await prepare(permissions, isStoreSuspect ? SUSPECT_STORE_TIMEOUT_MS : undefined)
    return diagnoser.fleet(viewer)
  }
  return {
    fleet,
    objects: async (permissions, query) => {
      const [diagnoser, viewer] = await prepare(permissions)
      return diagnoser.objects(viewer, query)
    },
    backupAges: async () => {
      const [diagnoser, viewer] = await prepare({ canRead: () => true, canSeeServers: false })
      return diagnoser.backupAges(viewer)
    },
    countProblems: async () => {
      const { problems, counts } = await fleet({ canRead: () => true, canSeeServers: true })
      const byKind = new Map([...ALWAYS_COUNTED, ...Object.keys(counts)].map((kind) => [kind, 0]))
      for (const { object } of problems) byKind.set(object.kind, (byKind.get(object.kind) ?? 0) + 1)
      return byKind
    },
  }
}

/** Also brings the cache up to date with writes through other servers. */
async function checkStore(registry: Registry, timeoutMs = scaledTimeout(STORE_TIMEOUT_MS)): Promise<Error | undefined> {
  try {
    await withDeadline(undefined, timeoutMs, () => registry.cacheSync.ensure())
    return undefined
  } catch (error) {
    return error as Error
  }
}

/** A server cannot tell an outage of the store from its own isolation, during which the others keep working. */
function describeOutage(server: string, error: Error): StoreFailure {
  const effect = 'so it accepts no changes and its report may be outdated'
  const causes = 'either this server is cut off, or the store is down, is overloaded or has lost its quorum'
  return {
    reason: 'StoreUnavailable',
    message: `${server} gets no answer from the store, ${effect}; ${causes}: ${error.message}`,
  }
}

export function createMemberCheck(
  plane: DiagnosisOptions['controlPlane'],
  isStoreAnswering: () => Promise<boolean>,
): () => Promise<readonly StoreFailure[]> {
  let last: { readonly atMs: number; readonly failures: Promise<readonly StoreFailure[]> } | undefined
  return async () => {
    if (plane === undefined) return []
    if (last === undefined || performance.now() - last.atMs > MEMBERS_CACHE_MS) {
      const failures = withDeadline(undefined, scaledTimeout(STORE_TIMEOUT_MS), () => plane.members()).then(
        async (report) => [
          ...(await checkAvailability(report as EtcdReport, isStoreAnswering)),
          ...findMemberFailures(report as EtcdReport, plane.quotaBytes),
        ],
        // The store itself has just answered, so a member is hanging.
        (error: Error) => [{ reason: 'MemberUnreachable', message: `cannot list the etcd members: ${error.message}` }],
      )
      last = { atMs: performance.now(), failures }
    }
    return await last.failures
  }
}

interface EtcdReport {
  readonly members: readonly MemberReport[]
  readonly conditions: readonly Condition[]
}

function checkJoin(member: MemberReport): StoreFailure[] {
  const { answers, observedSeconds = 0, peerUrls } = member
  if (isVoter(member) || answers || observedSeconds < JOIN_GRACE_SECONDS) return []
  const remedy = `check its firewall and join it again, or run "flotilla etcd remove ${displayName(member)}"`
  return [
    { reason: 'MemberNotStarted', message: `the server at ${peerUrls[0]} has not finished joining etcd: ${remedy}` },
  ]
}

/** A member that is still joining is not a failure, and neither is a cluster too small to tolerate one. */
async function checkAvailability(
  { members, conditions }: EtcdReport,
  isStoreAnswering: () => Promise<boolean>,
): Promise<StoreFailure[]> {
  if (members.every(({ role, answers }) => answers || (role !== 'member' && role !== 'leader'))) return []
  const available = conditions.find(({ type }) => type === 'Available')
  const message = `etcd: ${available?.message}`
  const silent = members.filter(({ answers }) => !answers).map(({ name }) => name)
  const related = silent.map((name) => ({ kind: Machine.kind, group: Machine.group, name: hostOfMemberName(name) }))
  if (available?.status !== 'False') return [{ reason: 'MemberUnreachable', message, related }]
  // Overloaded members miss the deadline of a status request while they still form a quorum.
  if (!(await isStoreAnswering()))
    return [{ reason: 'QuorumLost', message: `${message} (as seen from server ${hostname()})` }]
  const slow = silent.join(', ')
  return [
    {
      reason: 'MemberUnreachable',
      message: `etcd has a quorum, but these members did not answer in time: ${slow}`,
      related,
    },
  ]
}

function findMemberFailures({ members, conditions }: EtcdReport, quotaBytes: number): StoreFailure[] {
  const space = conditions.find(({ type }) => type === 'SpaceLeft')
  const consistent = conditions.find(({ type }) => type === 'Consistent')
  return [
    ...members.flatMap(checkJoin),
    ...(space?.status === 'False' ? [{ reason: 'StoreFull', message: space.message }] : []),
    ...(consistent?.status === 'False' ? [{ reason: 'StoreCorrupt', message: consistent.message }] : []),
    ...members
      .filter(({ alarms }) => alarms.includes('CORRUPT'))
      .map(({ name }) => ({
        reason: 'StoreCorrupt',
        message: `the data of etcd member ${name} differs from the others'`,
      })),
    ...(space?.status === 'False' ? [] : checkQuota(members, quotaBytes)),
  ]
}

/** The quota applies to the size of a member's file, including its free pages. */
function checkQuota(members: readonly MemberReport[], quotaBytes: number): StoreFailure[] {
  return members.flatMap(({ name, dbBytes = 0, dbBytesInUse = 0 }) => {
    if (dbBytes < quotaBytes * QUOTA_WARNING_SHARE) return []
    const usage = `${formatBytes(dbBytes)} of its quota of ${formatBytes(quotaBytes)} (${formatBytes(dbBytesInUse)} in use)`
    const remedy = 'delete unneeded objects and run "flotilla etcd defrag", or raise --etcd-quota-bytes on every server'
    return {
      reason: 'StoreSpaceLow',
      message: `etcd member ${name} has reached ${usage}; before writes stop, ${remedy}`,
    }
  })
}

const GENERATION = Buffer.from('"generation":')
const MAX_DIGITS = 16
const STATUS = Buffer.from(',"status":{')

/** Every handle that this source returns is an entry. */
const bytesOf = (handle: Handle): Buffer => (handle as Entry).bytes

/** Gives the diagnosis read access to the watch cache. */
function createCacheSource(feed: Feed): ObjectSource {
  const needles = new Map<string, Buffer>()
  // A custom kind can be removed while a report is being computed.
  const cacheOf = (kind: Kind) =>
    kind.structure && !feed.kinds.find(kind.group, kind.version, kind.plural) ? undefined : feed.cache(kind)
  return {
    kinds: () => feed.kinds.all,
    storedKinds: () => Array.from(feed.collections, ({ kind }) => kind),
    count: (kind) => cacheOf(kind)?.entries.size ?? 0,
    list: (kind, namespace) => cacheOf(kind)?.entries.from('', namespace === undefined ? '' : `${namespace}/`) ?? [],
    find: (kind, key) => cacheOf(kind)?.entries.get(key),
    read: (handle) => objectOf(handle as Entry),
    findHeartbeatArrival: (handle) => feed.heartbeats.findArrival(handle as Entry),
    readStatus: (handle) => readStatus(bytesOf(handle)),
    readGeneration: (handle) => readGeneration(bytesOf(handle)),
    readManagedFields: (handle) => managedFieldsOf(handle as Entry),
    readLabels: (handle) => (handle as Entry).labels,
    contains: (handle, text) => {
      const needle = needles.get(text) ?? Buffer.from(text)
      needles.set(text, needle)
      return bytesOf(handle).includes(needle)
    },
    revision: () => feed.revision,
    changedSince: (kind, revision) =>
      revision > feed.revision
        ? undefined
        : cacheOf(kind)
            ?.since(revision)
            ?.map(({ key }) => key),
  }
}

/** For built-in workloads, in which only a label or annotation can have the same key. Their values are not numbers. */
function readGeneration(bytes: Buffer): number {
  const at = bytes.indexOf(GENERATION)
  if (at < 0) return 0
  const start = at + GENERATION.length
  const generation = Number.parseInt(bytes.toString('latin1', start, start + MAX_DIGITS), 10)
  return Number.isNaN(generation) ? (objectOf({ bytes }).metadata.generation ?? 0) : generation
}

/** The status is usually the last field. If it is not, the rest of the text is not one JSON value. */
export function readStatus(bytes: Buffer): unknown {
  const at = bytes.lastIndexOf(STATUS)
  if (at < 0) return undefined
  try {
    return JSON.parse(bytes.toString('utf8', at + STATUS.length - 1, bytes.length - 1))
  } catch {
    return objectOf({ bytes }).status
  }
}
