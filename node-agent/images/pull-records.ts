import type { Logger } from 'pino'
import { limiter } from '../../lib/async/limiter.ts'
import { looseJson } from '../records/formats.ts'
import { openRecords } from '../records/store.ts'

export interface PullRecords {
  list(): readonly string[]
  add(entry: string): void
}

/** Forgetting an image costs at most one upload of its layers, or a drain that waits for the registry. */
const MAX_IMAGES = 500

export function openPullRecords(dataDir: string, access: 'anonymous' | 'private', log: Logger): PullRecords {
  const file = openRecords(dataDir, 'pulls', looseJson<{ images?: string[] }>()).file(access)
  let images = file.readSync()?.images ?? []
  const serialize = limiter(1)
  const save = (): Promise<void> => file.write({ images })
  return {
    list: () => images,
    add: (entry) => {
      if (images.includes(entry)) return
      images = [...images, entry].slice(-MAX_IMAGES)
      serialize(save).catch((err: unknown) => log.debug({ err }, 'pull not recorded'))
    },
  }
}
