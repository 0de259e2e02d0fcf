/** Passes the records to the DNS server through /run while the disk does not accept them. */
import { createHash } from 'node:crypto'
import { type FSWatcher, readFileSync, renameSync, rmSync, watch, writeFileSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import type { Records } from './records.ts'

/** The entries of `Records`, written by the agent and read by the server. */
export type StoredRecords = readonly (readonly [name: string, records: NonNullable<ReturnType<Records['get']>>])[]

const DIRECTORY = '/run'

function pathOf(dataDir: string): string {
  const id = createHash('sha256').update(resolve(dataDir)).digest('hex').slice(0, 16)
  return `${DIRECTORY}/flotilla-names-${id}.json`
}

/** Undefined removes the file. It is synchronous, because a hung disk may have blocked the thread pool. */
export function setMemoryRecords(dataDir: string, records: StoredRecords | undefined): void {
  const path = pathOf(dataDir)
  if (records === undefined) {
    rmSync(path, { force: true })
    return
  }
  writeFileSync(`${path}.new`, JSON.stringify(records), { mode: 0o600 })
  renameSync(`${path}.new`, path)
}

/** Undefined while the records on disk are current. */
export function readMemoryRecords(dataDir: string): StoredRecords | undefined {
  try {
    return JSON.parse(readFileSync(pathOf(dataDir), 'utf8')) as StoredRecords
  } catch {
    return undefined
  }
}

export function watchMemoryRecords(dataDir: string, onChange: () => void): FSWatcher {
  const file = basename(pathOf(dataDir))
  return watch(DIRECTORY, (_, name) => name === file && onChange()).on('error', onChange)
}
