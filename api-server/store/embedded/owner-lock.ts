/**
 * Ensures that one process at a time writes a store. The lock file holds the owner's pid, start time and boot ID, so
 * stale locks are detected and replaced. This does not work across PID namespaces: never share the directory between
 * containers.
 */

import { randomUUID } from 'node:crypto'
import { linkSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { readBootID } from '../../../lib/os/boot.ts'

/** Field 22 of /proc/PID/stat, counted after the command name, which may hold spaces and parentheses. */
function startTick(pid: string): string | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19]
  } catch {
    return undefined // no such process
  }
}

function isOwnerAlive(owner: string): boolean {
  const [pid = '', tick, boot] = owner.split(' ')
  return /^\d+$/.test(pid) && boot === readBootID() && tick !== undefined && tick === startTick(pid)
}

function readOwner(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8').trim()
  } catch {
    return undefined // the lock was just released
  }
}

/** Creates `path` with its content in one step; false when it exists. */
function create(path: string, content: string): boolean {
  const draft = `${path}.${randomUUID()}`
  try {
    writeFileSync(draft, content, { mode: 0o600 })
    linkSync(draft, path)
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false
    throw error
  } finally {
    removeIfPossible(draft)
  }
}

/** Removes a dead owner's lock. If another process has replaced it meanwhile, that lock is restored. */
function removeStale(path: string, owner: string): void {
  const temporaryPath = `${path}.${randomUUID()}`
  try {
    renameSync(path, temporaryPath)
  } catch {
    return // another process removed it first
  }
  if (readOwner(temporaryPath) !== owner) create(path, readFileSync(temporaryPath, 'utf8'))
  rmSync(temporaryPath)
}

/** Locks that this process holds. Any other lock file with this pid is left over from a failed release. */
const held = new Set<string>()

const self = () => `${process.pid} ${startTick(String(process.pid))} ${readBootID()}`

/** Throws an error that names the process if one holds the lock at `path`. Writes nothing. */
export function rejectIfLocked(path: string, owner = readOwner(path)): void {
  if (owner !== undefined && isOwnerAlive(owner) && (owner !== self() || held.has(path)))
    throw new Error(`the store is in use by process ${owner.split(' ')[0]} (lock file ${path})`)
}

/**
 * Takes the lock at `path`, or throws an error that names its owner. The returned release function never throws: on a
 * read-only disk the file remains, and the next owner detects that it is stale.
 */
export function acquireLock(path: string): () => void {
  while (!create(path, self())) {
    const owner = readOwner(path)
    rejectIfLocked(path, owner)
    if (owner !== undefined) removeStale(path, owner)
  }
  held.add(path)
  return () => {
    held.delete(path)
    removeIfPossible(path)
  }
}

function removeIfPossible(path: string): void {
  try {
    rmSync(path, { force: true })
  } catch {
    // On EROFS or EIO the file remains as a stale lock.
  }
}
