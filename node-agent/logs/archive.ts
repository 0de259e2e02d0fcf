/** Keeps the logs of removed containers in `<dataDir>/agent/pod-logs`. A failure here loses only logs. */
import { rm, stat, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import * as z from 'zod'
import { LABEL } from '../../crds/keys/containers.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { keyedLimiter, limiter } from '../../lib/async/limiter.ts'
import { settlesWithin } from '../../lib/async/settles-within.ts'
import { DONE } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import type { EngineContainer } from '../pods/engine-container.ts'
import type { PodIdentities } from '../pods/identities.ts'
import type { PressureMonitor } from '../pods/pressure/monitor.ts'
import { json } from '../records/formats.ts'
import { openRecord } from '../records/store.ts'
import { createWarnOnce } from '../warn-once.ts'
import {
  listArchiveFiles,
  openArchiveFile,
  removePartialFiles,
  type WorkloadKey,
  workloadKey,
  writeArchiveFile,
} from './archive-files.ts'
import { listDockerFiles } from './docker-files.ts'
import { type Discard, hasExpired, mergeDiscards, planRemovals, sizeLimit } from './retention.ts'
import type { LogSource, Segment } from './segment.ts'

type Container = Pick<EngineContainer, 'id' | 'labels' | 'logPath'>

export interface LogArchive extends Runnable {
  /** Copies the log of a container that is about to be removed. Never rejects, and waits at most `MAX_WAIT_MS`. */
  keep(container: Container): Promise<void>
  /** Applies the limits now, which empties the archive if its disk is under pressure. Waits like `keep`. */
  prune(): Promise<void>
  segments(isWanted: (key: WorkloadKey) => boolean): Promise<(Segment & WorkloadKey)[]>
  discards(): readonly Discard[]
}

interface Options {
  readonly dataDir: string
  readonly identities: Pick<PodIdentities, 'get'>
  readonly pressure?: PressureMonitor | undefined
  readonly log: Logger
}

const Discards = z.array(z.object({ namespaceUid: z.string(), workload: z.string(), lastMs: z.number() }))

const MAX_WAIT_MS = 10_000
const PRUNE_INTERVAL_MS = 600_000
const PRUNE_COALESCE_MS = 2_000

export async function openLogArchive(options: Options): Promise<LogArchive> {
  const { dataDir, identities, pressure, log } = options
  const directory = join(dataDir, 'agent', 'pod-logs')
  const discardsFile = openRecord<readonly Discard[]>(dataDir, 'discardedLogs', json(Discards))
  const warn = createWarnOnce(log)
  const loop = createLoop()
  // One namespace's large logs must not use up the time that another's are given.
  const limitCopies = keyedLimiter(2)
  const serializePruning = limiter(1)
  await removePartialFiles(directory).catch((error) => warn('failed to clean up the log archive', error))
  let discards = (await discardsFile.read()) ?? []
  let savedDiscards = discards
  const recordDiscards = (added: readonly Discard[]): void => {
    discards = mergeDiscards([...discards, ...added], Date.now())
  }

  const copy = async (container: Container, source: LogSource): Promise<void> => {
    const key = workloadKey(source.identity)
    try {
      const files = (await listDockerFiles(container)).filter((file) => !hasExpired(file, Date.now()))
      for (const file of files) {
        if (await isDiskShort(options)) throw new Error('the disk is almost full')
        await limitCopies(key.namespaceUid, () => writeArchiveFile(directory, source, file))
        if (file.isAtRotationLimit) recordDiscards([{ ...key, lastMs: file.firstMs }])
      }
    } catch (error) {
      warn("failed to archive a container's log", error)
      recordDiscards([{ ...key, lastMs: Date.now() }])
    }
    loop.wake()
  }
  const applyLimits = async (): Promise<void> => {
    const files = await listArchiveFiles(directory)
    const maxBytes = files.length === 0 || (await isDiskShort(options)) ? 0 : sizeLimit(files, await statfs(directory))
    const removals = planRemovals(files, maxBytes, Date.now())
    recordDiscards(removals)
    await forEachConcurrently(removals, 2, ({ name }) => rm(join(directory, name), { force: true }))
    const current = discards
    if (isDeepStrictEqual(current, savedDiscards)) return
    await discardsFile.write(current)
    savedDiscards = current
  }
  const prune = async (): Promise<void> => {
    const pruning = serializePruning(applyLimits).catch((error) => warn('failed to prune the log archive', error))
    await settlesWithin(pruning, scaledTimeout(MAX_WAIT_MS))
  }
  return {
    name: 'log-archive',
    start: async (signal) => {
      const unsubscribe = pressure?.subscribe(loop.wake)
      const sync = () => prune().then(() => DONE)
      await loop.run({ sync, resyncMs: PRUNE_INTERVAL_MS, coalesceMs: PRUNE_COALESCE_MS }, signal)
      unsubscribe?.()
    },
    keep: async (container) => {
      const identity = identities.get(container.labels[LABEL.uid] ?? '')
      const name = container.labels[LABEL.container]
      if (identity === undefined || name === undefined) return
      await settlesWithin(copy(container, { identity, container: name }), scaledTimeout(MAX_WAIT_MS))
    },
    prune,
    segments: async (isWanted) => {
      const files = (await listArchiveFiles(directory)).filter(isWanted)
      return files.map((file) => ({ ...file, open: () => openArchiveFile(join(directory, file.name)) }))
    },
    discards: () => discards,
  }
}

/** Whether the archive's file system is below an eviction threshold. Docker's thresholds count if it shares it. */
async function isDiskShort({ dataDir, pressure }: Options): Promise<boolean> {
  if (!pressure?.active().includes('DiskPressure')) return false
  const signals = (await pressure.measure()).map(({ signal }) => signal)
  if (signals.some((signal) => signal.startsWith('nodefs'))) return true
  if (!signals.some((signal) => signal.startsWith('imagefs'))) return false
  const [own, docker] = await Promise.all([stat(dataDir), stat(pressure.dockerDirectories().images)])
  return own.dev === docker.dev
}
