/** Finds and removes a lab's resources outside its data directory, using only their name prefix. */
import { existsSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { run } from '../../lib/os/command.ts'
import { tryLock } from '../../lib/os/socket-lock.ts'
import { findHierarchies, findLabCgroups, removeLabCgroups } from './cgroups.ts'
import { type LabNames, labNames } from './names.ts'
import { networkResidue, removeNetwork } from './network.ts'

/**
 * Removes a lab's leftover resources and, with `removeData`, its disks. Resolves with one line per resource found.
 * Throws if a running process has the lab open.
 */
export async function removeLeftovers(dataDir: string, { removeData = false } = {}): Promise<string[]> {
  const names = await labNames(dataDir)
  const lock = await tryLock(names.prefix)
  if (!lock) throw new Error(`the machines of ${names.dataDir} are in use by a running flotilla; stop it first`)
  try {
    const found = await listLeftovers(names)
    if (found.length > 0) await sweep(names)
    if (removeData) await removeMachines(names)
    return found
  } finally {
    await lock.release()
  }
}

/** Kills and removes all resources of the lab. Idempotent. */
export async function sweep(names: LabNames): Promise<void> {
  await Promise.all([removeLabCgroups(await findHierarchies(), names), removeNetwork(names)])
  await removeRunDir(names.runDir)
}

/** Lists the lab's existing cgroups, namespaces, interfaces and run directory. */
async function listLeftovers(names: LabNames): Promise<string[]> {
  const all = await findHierarchies()
  const [directories, network] = await Promise.all([
    Promise.all(all.map((hierarchy) => findLabCgroups(hierarchy, names))),
    networkResidue(names),
  ])
  return [
    ...directories.flat().map((directory) => `cgroup ${directory}`),
    ...network.namespaces.map((netns) => `network namespace ${netns}`),
    ...network.links.map((link) => `interface ${link}`),
    ...(existsSync(names.runDir) ? [`folder ${names.runDir}`] : []),
  ]
}

export async function removeMachines(names: LabNames): Promise<void> {
  await rm(join(names.dataDir, 'machines'), { recursive: true, force: true })
}

/**
 * Mounts normally disappear with the machine's mount namespace. If one has leaked, a recursive delete could empty the
 * host's /usr, so this unmounts first and refuses to continue while a mount remains.
 */
export async function removeRunDir(runDir: string): Promise<void> {
  for (const mount of (await mountsBelow(runDir)).toReversed()) await run('umount', ['-l', mount])
  const left = await mountsBelow(runDir)
  if (left.length > 0) throw new Error(`not removing ${runDir}: ${left[0]} is mounted in it`)
  await rm(runDir, { recursive: true, force: true })
}

async function mountsBelow(directory: string): Promise<string[]> {
  const mountinfo = await readFile('/proc/self/mountinfo', 'utf8')
  return mountinfo
    .split('\n')
    .map((line) => line.split(' ')[4] ?? '')
    .filter((path) => path.startsWith(`${directory}/`))
}
