/**
 * The small files in which the agent records facts about data. A full disk must not keep pods from starting or
 * directories from being erased, so a record that cannot be stored is held in memory until a later attempt succeeds.
 */
import { mkdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import { removeDurable, writeDurable } from '../../lib/os/durable-file.ts'
import { readTextIfExists } from '../../lib/os/files.ts'

/** By path. */
const unstored = new Map<string, string>()

export async function readRecordFile(path: string): Promise<string | undefined> {
  return unstored.get(path) ?? (await readTextIfExists(path))
}

export function isUnstored(path: string): boolean {
  return unstored.has(path)
}

/** Rejects if the write fails. `readRecordFile` returns the new text even then. */
export async function writeRecordFile(path: string, text: string): Promise<void> {
  try {
    await mkdir(dirname(path), { recursive: true })
    await writeDurable(path, text, 0o600)
    unstored.delete(path)
  } catch (error) {
    unstored.set(path, text)
    throw error
  }
}

export function removeRecordFile(path: string): Promise<void> {
  unstored.delete(path)
  return removeDurable(path)
}
