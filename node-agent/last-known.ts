import { limiter } from '../lib/async/limiter.ts'
import { looseJson, TEXT } from './records/formats.ts'
import { openRecords } from './records/store.ts'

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
  const file = openRecords(dataDir, 'checkpoint', TEXT).file(name)
  let written: { readonly text: string; readonly atMs: number } | undefined
  let isDamaged = false
  // A caller may have stopped waiting for an earlier write.
  const serialize = limiter(1)
  return {
    read: async (validate) => {
      const stored = await openRecords(dataDir, 'checkpoint', looseJson(validate)).file(name).inspect()
      isDamaged = stored?.damage !== undefined
      return stored?.value
    },
    isDamaged: () => isDamaged,
    save: (value, isFinal = false) =>
      serialize(async () => {
        if (!isFinal && written && nowMs() - written.atMs < MIN_WRITE_INTERVAL_MS) return false
        const text = JSON.stringify(value)
        if (written?.text !== text) {
          written = undefined
          await file.write(text)
        }
        written = { text, atMs: nowMs() }
        return true
      }),
    remove: () =>
      serialize(async () => {
        written = undefined
        await file.remove()
      }),
  }
}
