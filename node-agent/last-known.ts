/** Persists the last applied state of fleet-wide objects, for a boot without a server. */
import { mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { limiter } from '../lib/async/limiter.ts'
import { removeDurable, writeDurable } from '../lib/os/durable-file.ts'

export interface Checkpoint<T> {
  /** Undefined if nothing usable is stored. `validate` rejects damaged content by throwing or returning false. */
  read(validate?: (value: T) => unknown): Promise<T | undefined>
  /** Whether the last `read` failed for another reason than a missing file. */
  isDamaged(): boolean
  /**
   * Writes at most once a minute unless `isFinal`, because a growing fleet changes constantly. Returns whether the value
   * is now on disk.
   */
  save(value: T, isFinal?: boolean): Promise<boolean>
  remove(): Promise<void>
}

const MIN_WRITE_INTERVAL_MS = 60_000

/** In `<dataDir>/agent/<name>.json`. */
export function createCheckpoint<T>(dataDir: string, name: string, nowMs: () => number): Checkpoint<T> {
  const directory = join(dataDir, 'agent')
  const file = join(directory, `${name}.json`)
  let written: { readonly text: string; readonly atMs: number } | undefined
  let isDamaged = false
  // A caller may have stopped waiting for an earlier write.
  const serialize = limiter(1)
  return {
    read: async (validate) => {
      try {
        const value = JSON.parse(await readFile(file, 'utf8')) as T
        isDamaged = value === null || validate?.(value) === false
        return isDamaged ? undefined : value
      } catch (error) {
        isDamaged = (error as NodeJS.ErrnoException).code !== 'ENOENT'
        return undefined
      }
    },
    isDamaged: () => isDamaged,
    save: (value, isFinal = false) =>
      serialize(async () => {
        if (!isFinal && written && nowMs() - written.atMs < MIN_WRITE_INTERVAL_MS) return false
        const text = JSON.stringify(value)
        if (written?.text !== text) {
          written = undefined
          await mkdir(directory, { recursive: true, mode: 0o700 })
          await writeDurable(file, text, 0o600)
        }
        written = { text, atMs: nowMs() }
        return true
      }),
    remove: () =>
      serialize(async () => {
        written = undefined
        await removeDurable(file)
      }),
  }
}
