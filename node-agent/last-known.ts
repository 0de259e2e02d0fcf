/** Persists the last applied state of fleet-wide objects, for a boot without a server. */
import { mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { removeDurable, writeDurable } from '../lib/os/durable-file.ts'

export interface Checkpoint<T> {
  /** Undefined if nothing is stored. */
  read(): Promise<T | undefined>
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
  return {
    read: async () => {
      try {
        return JSON.parse(await readFile(file, 'utf8')) as T
      } catch {
        return undefined // missing or corrupt: wait for the server
      }
    },
    save: async (value, isFinal = false) => {
      if (!isFinal && written && nowMs() - written.atMs < MIN_WRITE_INTERVAL_MS) return false
      const text = JSON.stringify(value)
      if (written?.text !== text) {
        await mkdir(directory, { recursive: true, mode: 0o700 })
        await writeDurable(file, text, 0o600)
      }
      written = { text, atMs: nowMs() }
      return true
    },
    remove: async () => {
      written = undefined
      await removeDurable(file)
    },
  }
}
