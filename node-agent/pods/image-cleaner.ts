/**
 * Image garbage collection. When the disk fills up, removes unused images that the agent pulled, least recently used
 * first. Other images may not be available from any registry; node-agent/images collects the loaded ones.
 */
import { statfs } from 'node:fs/promises'
import type { Logger } from 'pino'
import { limiter } from '../../lib/async/limiter.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { runLoop } from '../../lib/controller/loop.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { looseJson } from '../records/formats.ts'
import { openRecord, type RecordFile } from '../records/store.ts'
import { findDockerDirectories } from './docker-directories.ts'
import type { Engine } from './engine.ts'

export interface ImageCleaner {
  /** Records a newly pulled image. */
  pulled(id: string): void
  /**
   * If disk usage exceeds the fraction `highThreshold`, removes images until it is at most `lowThreshold`. Resolves with their IDs.
   */
  clean(highThreshold: number, lowThreshold: number): Promise<readonly string[]>
  /** Collects periodically until `signal` fires. */
  run(signal: AbortSignal): Promise<void>
}

const EVERY_MS = 300_000
const CLEAN_MS = 120_000
/** The kubelet's default thresholds. */
const HIGH_THRESHOLD = 0.85
const LOW_THRESHOLD = 0.8

const serializeUpdates = limiter(1)

export function createImageCleaner(
  { docker }: Pick<Engine, 'docker'>,
  dataDir: string,
  log: Logger,
  loadedImages?: { isHeld(localId: string): boolean; isReserved(localId: string): boolean },
): ImageCleaner {
  const serialize = limiter(1)
  const clean = async (highThreshold: number, lowThreshold: number): Promise<readonly string[]> => {
    const ids = await serializeUpdates(() => listPulledImages(dataDir))
    if (ids.length === 0) return []
    const used = new Set((await docker.listContainers({ all: true })).map(({ ImageID }) => ImageID))
    const isNeeded = (id: string): boolean => used.has(id) || loadedImages?.isHeld(id) === true
    const unused = ids.filter((id) => !isNeeded(id))
    const usedLast = (all: string[]): string[] => [...all.filter((id) => !isNeeded(id)), ...all.filter(isNeeded)]
    await updatePulledImages(dataDir, usedLast).catch(() => undefined) // the disk may be full
    const { images } = await findDockerDirectories({ docker })
    if ((await usedFraction(images)) <= highThreshold) return []
    const gone: string[] = []
    for (const id of unused) {
      // A reservation yields only if pods would otherwise be evicted.
      if (lowThreshold > 0 && loadedImages?.isReserved(id)) continue
      if ((await usedFraction(images)) > lowThreshold && (await remove(docker, id))) gone.push(id)
    }
    await updatePulledImages(dataDir, (all) => all.filter((id) => !gone.includes(id)))
    const part = await usedFraction(images)
    if (part > lowThreshold)
      log.warn({ used: part, removed: gone.length }, 'disk usage is still high, but no more images can be removed')
    return gone
  }
  return {
    pulled: (id) => recordPulledImage(dataDir, id, log),
    clean: (highThreshold, lowThreshold) => serialize(() => clean(highThreshold, lowThreshold)),
    run: async (signal) => {
      const sync = async (): Promise<Result> => {
        const gone = await withDeadline(signal, CLEAN_MS, () => serialize(() => clean(HIGH_THRESHOLD, LOW_THRESHOLD)))
        if (gone.length > 0) log.info({ images: gone }, 'removed unused images to free disk space')
        return DONE
      }
      const onError = (err: unknown): void => log.warn({ err }, 'image garbage collection failed')
      await runLoop(
        {
          name: 'image garbage collection',
          isLongRunning: true,
          sync,
          resyncMs: EVERY_MS,
          retry: { delayMs: EVERY_MS, onError },
        },
        signal,
      )
    },
  }
}

async function usedFraction(directory: string): Promise<number> {
  const { blocks, bavail } = await statfs(directory)
  return 1 - bavail / blocks
}

export function recordPulledImage(dataDir: string, id: string, log: Logger): void {
  updatePulledImages(dataDir, (all) => [...all.filter((other) => other !== id), id]).catch((err: unknown) =>
    log.warn({ err, image: id }, 'failed to record the pulled image; it will not be garbage collected'),
  )
}

function updatePulledImages(dataDir: string, change: (ids: string[]) => string[]): Promise<void> {
  return serializeUpdates(async () => {
    const before = await listPulledImages(dataDir)
    const after = change(before)
    if (after.join() !== before.join()) await openPulledImages(dataDir).write(after)
  })
}

/** The IDs of the images that the agent has pulled, least recently used first. */
export async function listPulledImages(dataDir: string): Promise<string[]> {
  return (await openPulledImages(dataDir).read()) ?? []
}

function openPulledImages(dataDir: string): RecordFile<string[]> {
  return openRecord(dataDir, 'pulledImages', looseJson<string[]>(Array.isArray))
}

/** Without `force`, Docker keeps an image that is in use or has another tag. */
async function remove(docker: Engine['docker'], id: string): Promise<boolean> {
  try {
    await docker.getImage(id).remove()
    return true
  } catch (error) {
    const { statusCode } = error as { statusCode?: number }
    if (statusCode === 409) return false
    if (statusCode === 404) return true
    throw error
  }
}
