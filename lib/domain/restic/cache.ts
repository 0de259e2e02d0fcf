/**
 * restic's caches of encrypted metadata, each of which one process owns. restic does not flush a cache, and does not
 * recover from all the damage that a power cut leaves, so none is used after a reboot.
 */
import { lstat, mkdir, rm, statfs } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { readBootID } from '../../os/boot.ts'
import { listIfExists } from '../../os/files.ts'

interface Usage {
  users: number
  idleTimer?: NodeJS.Timeout
  trimming?: Promise<void>
}

/** With less free space, restic runs without a cache. */
const MIN_FREE_BYTES = 256 * 1024 * 1024
/** Of the space that would be free without the cache. */
const MAX_SHARE = 0.1
/** Longer than the gaps between the passes of a backup, so that a pause does not wait for downloads. */
const IDLE_MS = 10_000
/** `restic check` leaves it behind if it is killed. */
const CHECK_CACHE_PREFIX = 'restic-check-cache-'

/** By directory. */
const usages = new Map<string, Usage>()

/** The cache that an agent's backups and restores share. */
export function resticCacheDir(dataDir: string): string {
  return join(dataDir, 'agent', 'restic-cache', `boot-${readBootID()}`)
}

/** Removes the caches beside `current`, which earlier boots or processes have left. */
export async function removeEarlierCaches(current: string): Promise<void> {
  const parent = dirname(current)
  for (const name of await listIfExists(parent))
    if (name !== basename(current)) await rm(join(parent, name), { recursive: true, force: true })
}

/** Calls `use` without a directory if it cannot be created, or its disk is almost full. Trims the cache once it is idle. */
export async function withCache<T>(
  directory: string | undefined,
  use: (directory: string | undefined) => Promise<T>,
): Promise<T> {
  if (directory === undefined) return use(undefined)
  const usage = usages.get(directory) ?? { users: 0 }
  usages.set(directory, usage)
  usage.users += 1
  clearTimeout(usage.idleTimer)
  try {
    await usage.trimming
    const hasRoom = await prepare(directory).catch(() => false)
    return await use(hasRoom ? directory : undefined)
  } finally {
    usage.users -= 1
    if (usage.users === 0) usage.idleTimer = setTimeout(startTrimming, IDLE_MS, directory, usage).unref()
  }
}

async function prepare(directory: string): Promise<boolean> {
  await mkdir(directory, { recursive: true, mode: 0o700 })
  return (await readFreeBytes(directory)) >= MIN_FREE_BYTES
}

function startTrimming(directory: string, usage: Usage): void {
  const forget = (): void => {
    if (usage.users === 0) usages.delete(directory)
  }
  // Its owner may have removed the cache. After any other failure, the next use tries again.
  usage.trimming = trim(directory).then(forget, forget)
}

/** Removes all or nothing, because restic downloads whatever it lacks. */
async function trim(directory: string): Promise<void> {
  for (const name of await listIfExists(directory))
    if (name.startsWith(CHECK_CACHE_PREFIX)) await rm(join(directory, name), { recursive: true, force: true })
  const freeBytes = await readFreeBytes(directory)
  const sizeBytes = await measure(directory)
  const isTooLarge = freeBytes < MIN_FREE_BYTES || sizeBytes > MAX_SHARE * (freeBytes + sizeBytes)
  if (isTooLarge) await rm(directory, { recursive: true, force: true })
}

async function measure(path: string): Promise<number> {
  const stats = await lstat(path)
  let sizeBytes = stats.blocks * 512
  if (stats.isDirectory()) for (const name of await listIfExists(path)) sizeBytes += await measure(join(path, name))
  return sizeBytes
}

async function readFreeBytes(directory: string): Promise<number> {
  const { bavail, bsize } = await statfs(directory)
  return bavail * bsize
}
