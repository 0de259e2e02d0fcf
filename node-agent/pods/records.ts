/** The agent's durable record of each container's start and exit: one file per pod. history.ts interprets it. */

import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import * as z from 'zod'
import { LABEL } from '../../crds/keys/containers.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { type Limiter, limiter } from '../../lib/async/limiter.ts'
import { restartsLikeDocker } from '../../lib/domain/workloads/restart-policy.ts'
import { uidOf } from '../bound-objects.ts'
import { type ObjectCache, openObjectCache } from '../object-cache.ts'
import { type Engine, type EngineContainer, isRefusal } from './engine.ts'
import { mergeHistory } from './history.ts'
import { hasExited, isExitUnknown } from './observed-pod.ts'
import { type ProcessTable, readProcessTable, signalContainer } from './processes.ts'

type Lister = Pick<Engine, 'containers' | 'ping'>

export interface Records {
  /**
   * Docker's containers and the removed ones, which are uncertain while they have processes. New exits are on disk when
   * this resolves, unless the disk fails.
   */
  observe(engine: Lister, pods: readonly Readonly<Pod>[]): Promise<EngineContainer[]>
  /**
   * Records the start of `run`, then calls `start`. `isRepeat` means that an earlier request may have taken effect.
   * With `mustPersist`, rejects without calling `start` if the record cannot be written.
   */
  start(run: EngineContainer, mustPersist: boolean, start: (isRepeat: boolean) => Promise<void>): Promise<void>
  /** Records that a shutdown terminates the pod, for its status after the next boot. Logs a failure of the disk. */
  markShutdownVictim(uid: string): Promise<void>
  isShutdownVictim(uid: string): boolean
  /** Records that the coming exits of the pod's containers are not their own. Logs a failure of the disk. */
  markInterrupted(uid: string, now: Date): Promise<void>
  /** The recorded runs, from memory. */
  runsOf(uid: string): readonly EngineContainer[]
  forget(uid: string): Promise<void>
}

interface RecordFile extends ApiObject {
  readonly containers: readonly EngineContainer[]
  readonly isShutdownVictim?: true | undefined
}

interface PodRecord {
  runs: readonly EngineContainer[]
  isShutdownVictim?: true | undefined
  /** The runs in the file; undefined if the file is outdated in another field. */
  written: readonly EngineContainer[] | undefined
  readonly serialize: Limiter
}

const RecordedRuns = z.array(
  z.object({
    id: z.string(),
    labels: z.record(z.string(), z.string()),
    state: z.string(),
    image: z.string(),
    imageId: z.string(),
    startedAt: z.string().optional(),
    finishedAt: z.string().optional(),
    exitCode: z.number(),
    error: z.string(),
  }),
)

const KIND = 'ContainerRecord'

export async function openRecords(dataDir: string, log: Logger): Promise<Records> {
  const store = await openStore(openObjectCache<RecordFile>(dataDir, KIND), log)
  /** By container id: the number of the first listing that began after the start request ended. */
  const settledFrom = new Map<string, number>()
  const killLost = createLostContainerKiller(log)
  let listings = 0
  return {
    async observe(engine, pods) {
      const listing = ++listings
      const live = byPod(await listWithConfirmedExits(engine, pods, store.get))
      for (const [id, from] of settledFrom) if (from <= listing) settledFrom.delete(id)
      const isInFlight = (id: string) => settledFrom.has(id)
      const byUid = new Map(pods.map((pod) => [uidOf(pod), pod]))
      const exits: Promise<void>[] = []
      const all = [...new Set([...live.keys(), ...store.uids(), ...byUid.keys()])].flatMap((uid) => {
        const recorded = store.get(uid)
        const merged = mergeHistory({ pod: byUid.get(uid), live: live.get(uid) ?? [], recorded, isInFlight })
        const saved = store.set(uid, merged.record).catch(() => undefined) // logged, and retried by the next call
        const isNew = ({ id }: EngineContainer) => !recorded.some((one) => one.id === id && hasExited(one))
        if (merged.record.some((run) => hasExited(run) && isNew(run))) exits.push(saved)
        return merged.containers
      })
      await Promise.all(exits)
      const survivors = killLost(findLost(all))
      const hasSurvived = ({ id, labels, isRemoved }: EngineContainer) =>
        isRemoved && (survivors.has(id) || survivors.has(labels[LABEL.sandbox] ?? ''))
      return all.map((one) => (hasSurvived(one) ? { ...one, isUncertain: true } : one))
    },
    async start(run, mustPersist, start) {
      const uid = run.labels[LABEL.uid] ?? ''
      const isRepeat = store.get(uid).some(({ id }) => id === run.id)
      let isRequested = false
      settledFrom.set(run.id, Number.POSITIVE_INFINITY)
      try {
        const saved = store.set(uid, isRepeat ? store.get(uid) : [run, ...store.get(uid)])
        if (mustPersist) await saved
        else saved.catch(() => undefined) // logged
        isRequested = true
        await start(isRepeat)
      } catch (error) {
        const others = store.get(uid).filter((one) => one.id !== run.id || one.state !== 'created')
        if (!isRepeat && (!isRequested || isRefusal(error))) await store.set(uid, others).catch(() => undefined)
        throw error
      } finally {
        settledFrom.set(run.id, listings + 1)
      }
    },
    async markInterrupted(uid, now) {
      const runs = store.get(uid).map((run) => (hasExited(run) ? run : { ...run, interruptedAt: now.toISOString() }))
      await store.set(uid, runs).catch(() => undefined) // logged
    },
    markShutdownVictim: store.markShutdownVictim,
    isShutdownVictim: store.isShutdownVictim,
    runsOf: store.get,
    forget: store.forget,
  }
}

/**
 * While Docker shuts down, a container that it has stopped looks as if it had exited by itself. A new exit is therefore
 * accepted only from a listing that follows a successful ping.
 */
async function listWithConfirmedExits(
  engine: Lister,
  pods: readonly Readonly<Pod>[],
  runsOf: Records['runsOf'],
): Promise<readonly EngineContainer[]> {
  const recorded = pods.filter(restartsLikeDocker).flatMap((pod) => runsOf(uidOf(pod)))
  const unconfirmed = new Set(recorded.filter((run) => !hasExited(run)).map(({ id }) => id))
  for (;;) {
    const listed = await engine.containers()
    const exited = listed.filter((one) => unconfirmed.has(one.id) && hasExited(one))
    if (exited.length === 0) return listed
    await engine.ping()
    for (const { id } of exited) unconfirmed.delete(id)
  }
}

/** The containers that left Docker's list before their exit was observed, and their sandboxes if those left too. */
function findLost(all: readonly EngineContainer[]): string[] {
  const listed = new Set(all.flatMap(({ id, isRemoved }) => (isRemoved ? [] : id)))
  const lost = all.filter((one) => one.isRemoved && isExitUnknown(one))
  return lost.flatMap(({ id, labels }) => [id, labels[LABEL.sandbox] || id]).filter((id) => !listed.has(id))
}

function byPod(containers: readonly EngineContainer[]): Map<string, EngineContainer[]> {
  const pods = new Map<string, EngineContainer[]>()
  for (const one of containers) {
    const uid = one.labels[LABEL.uid] ?? ''
    pods.set(uid, [...(pods.get(uid) ?? []), one])
  }
  return pods
}

/** Records change in memory at once. Writes of one pod's file are serialized, and each writes the latest state. */
async function openStore(files: ObjectCache<RecordFile>, log: Logger) {
  const records = new Map<string, PodRecord>()
  for (const [uid, { containers, isShutdownVictim }] of await files.load((file) => RecordedRuns.parse(file.containers)))
    records.set(uid, { runs: containers, isShutdownVictim, written: containers, serialize: limiter(1) })
  let isFailing = false
  const write = async (uid: string, record: PodRecord): Promise<void> => {
    const { runs: containers, isShutdownVictim } = record
    if (containers === record.written || records.get(uid) !== record) return
    try {
      await files.save([{ apiVersion: 'v1', kind: KIND, metadata: { name: uid, uid }, containers, isShutdownVictim }])
      record.written = containers
      isFailing = false
    } catch (cause) {
      if (!isFailing) log.error({ err: cause, uid }, 'container record not written')
      isFailing = true
      throw new Error(`the agent cannot record the container's start: ${(cause as Error).message}`, { cause })
    }
  }
  return {
    uids: () => records.keys(),
    get: (uid: string) => records.get(uid)?.runs ?? [],
    /** Resolves when the record is on disk. */
    async set(uid: string, runs: readonly EngineContainer[]): Promise<void> {
      if (runs.length === 0 && !records.has(uid)) return
      const record = records.get(uid) ?? { runs: [], written: [], serialize: limiter(1) }
      records.set(uid, record)
      if (!isDeepStrictEqual(record.runs, runs)) record.runs = runs
      if (record.runs !== record.written) await record.serialize(() => write(uid, record))
    },
    async markShutdownVictim(uid: string): Promise<void> {
      const record = records.get(uid)
      await record?.serialize(async () => {
        record.isShutdownVictim = true
        record.written = undefined
        await write(uid, record).catch(() => undefined) // logged
      })
    },
    isShutdownVictim: (uid: string): boolean => records.get(uid)?.isShutdownVictim ?? false,
    async forget(uid: string): Promise<void> {
      const record = records.get(uid)
      records.delete(uid)
      await (record?.serialize ?? limiter(1))(() => files.remove([uid]))
    },
  }
}

/**
 * Kills containers that Docker has lost. A Docker with live-restore that starts on a full disk omits the running
 * containers from its list, so their absence does not prove that they have stopped. The returned function takes all
 * containers that Docker no longer lists and whose exit was not observed. It returns those that still had a process,
 * and does not search again for the others.
 */
function createLostContainerKiller(log: Logger): (ids: readonly string[]) => ReadonlySet<string> {
  let stopped = new Set<string>()
  let survivors = new Set<string>()
  return (ids) => {
    const processes: ProcessTable = ids.every((id) => stopped.has(id)) ? new Map() : readProcessTable()
    const containers = ids.filter((id) => processes.has(id))
    if (containers.some((id) => !survivors.has(id)))
      log.warn({ containers }, 'killing containers that Docker no longer lists')
    for (const id of containers) signalContainer(id, 'SIGKILL', processes)
    survivors = new Set(containers)
    stopped = new Set(ids.filter((id) => !survivors.has(id)))
    return survivors
  }
}
