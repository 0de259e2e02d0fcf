/** The images that a registry has served without a login. Any namespace may build on their layers. */
import { mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Logger } from 'pino'
import { limiter } from '../../lib/async/limiter.ts'
import { tryParseObject } from '../../lib/encoding/json.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'

/** All IDs are Docker's. */
export interface AnonymousPulls {
  list(): readonly string[]
  add(localId: string): void
}

/** Forgetting an image costs at most one upload of its layers. */
const MAX_IMAGES = 500

export function openAnonymousPulls(dataDir: string, log: Logger): AnonymousPulls {
  const file = join(dataDir, 'agent', 'anonymous-pulls.json')
  const stored: { images?: string[] } | undefined = tryParseObject(readTextOrEmpty(file))
  let images = stored?.images ?? []
  const serialize = limiter(1)
  const save = async (): Promise<void> => {
    await mkdir(dirname(file), { recursive: true, mode: 0o700 })
    await writeDurable(file, JSON.stringify({ images }), 0o600)
  }
  return {
    list: () => images,
    add: (localId) => {
      if (images.includes(localId)) return
      images = [...images, localId].slice(-MAX_IMAGES)
      serialize(save).catch((err: unknown) => log.debug({ err }, 'anonymous pull not recorded'))
    },
  }
}
