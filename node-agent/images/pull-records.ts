/** Durable lists of the images that a registry has served to this machine. */
import { mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Logger } from 'pino'
import { limiter } from '../../lib/async/limiter.ts'
import { tryParseObject } from '../../lib/encoding/json.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'

export interface PullRecords {
  list(): readonly string[]
  add(entry: string): void
}

/** Forgetting an image costs at most one upload of its layers, or a drain that waits for the registry. */
const MAX_IMAGES = 500

export function openPullRecords(dataDir: string, access: 'anonymous' | 'private', log: Logger): PullRecords {
  const file = join(dataDir, 'agent', `${access}-pulls.json`)
  const stored: { images?: string[] } | undefined = tryParseObject(readTextOrEmpty(file))
  let images = stored?.images ?? []
  const serialize = limiter(1)
  const save = async (): Promise<void> => {
    await mkdir(dirname(file), { recursive: true, mode: 0o700 })
    await writeDurable(file, JSON.stringify({ images }), 0o600)
  }
  return {
    list: () => images,
    add: (entry) => {
      if (images.includes(entry)) return
      images = [...images, entry].slice(-MAX_IMAGES)
      serialize(save).catch((err: unknown) => log.debug({ err }, 'pull not recorded'))
    },
  }
}
