/** Creates, freezes, kills and removes the lab's cgroups. */
import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rmdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { waitFor } from '../../lib/async/wait-for.ts'
import { tryKill } from '../../lib/os/signals.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import type { LabNames } from './names.ts'

/** One of the host's cgroup hierarchies. The v1, hybrid and v2 layouts are supported. */
export interface Hierarchy {
  readonly version: 1 | 2
  readonly mountPoint: string
  /** Parent directory of the lab's cgroup. */
  readonly base: string
  /** Mount point below /sys/fs/cgroup inside a machine, or '.' for pure v2. */
  readonly name: string
  /** Options that mount the same hierarchy again; '-' for v2. */
  readonly mountOptions: string
}

interface Mount {
  readonly version: 1 | 2
  readonly root: string
  readonly mountPoint: string
  /** Controllers or `name=systemd`, as in /proc/self/cgroup; '' for v2. */
  readonly key: string
}

/**
 * Parses the contents of /proc/self/mountinfo and /proc/self/cgroup.
 *
 * On v1 and hybrid hosts the lab nests below the supervisor's cgroup, so that the supervisor's limits apply to its
 * machines. Pure v2 forbids controllers below a cgroup that contains processes, so there the lab is created at the
 * mount root.
 */
export function hierarchies(mountinfo: string, ownCgroup: string): Hierarchy[] {
  const mounts = distinct(mountinfo.split('\n').flatMap(cgroupMount))
  const own = parseOwnCgroups(ownCgroup)
  const pure = mounts.every((mount) => mount.version === 2)
  return mounts.map((mount) => ({
    version: mount.version,
    mountPoint: mount.mountPoint,
    base: pure ? mount.mountPoint : join(mount.mountPoint, below(mount.root, own.get(mount.key) ?? '/')),
    name: pure ? '.' : basename(mount.mountPoint),
    mountOptions: mountOptions(mount),
  }))
}

function mountOptions({ version, key }: Mount): string {
  if (version === 2) return '-'
  return key.startsWith('name=') ? `none,${key},xattr` : key
}

/** id parent maj:min ROOT MOUNTPOINT options [tags] - TYPE source SUPEROPTIONS */
function cgroupMount(line: string): Mount[] {
  const [left = '', right = ''] = line.split(' - ')
  const [type, , superOptions = ''] = right.split(' ')
  const [, , , root = '/', mountPoint = ''] = left.split(' ')
  if (type === 'cgroup2') return [{ version: 2, root, mountPoint, key: '' }]
  if (type !== 'cgroup') return []
  return [{ version: 1, root, mountPoint, key: v1Key(superOptions) }]
}

const NOT_CONTROLLERS = /^(rw|ro|xattr|noprefix|clone_children|cpuset_v2_mode|favordynmods|nosuid|release_agent=.*)$/

function v1Key(superOptions: string): string {
  return superOptions
    .split(',')
    .filter((option) => !NOT_CONTROLLERS.test(option))
    .join(',')
}

/** A hierarchy may be mounted more than once; the first mount is used. */
function distinct(mounts: readonly Mount[]): Mount[] {
  return mounts.filter((mount, index) => mounts.findIndex((other) => other.key === mount.key) === index)
}

function parseOwnCgroups(ownCgroup: string): Map<string, string> {
  const entries = ownCgroup.split('\n').flatMap((line): [string, string][] => {
    const [, key, ...path] = line.split(':')
    return key === undefined ? [] : [[key, path.join(':')]]
  })
  return new Map(entries)
}

/** In a container, the mount may expose only a subtree, while /proc/self/cgroup gives the full path. */
function below(root: string, path: string): string {
  if (root === '/') return path
  return path.startsWith(`${root}/`) ? path.slice(root.length) : '/'
}

const V2_CONTROLLERS = ['cpu', 'cpuset', 'io', 'memory', 'pids', 'hugetlb']
const GONE_TIMEOUT_MS = 5_000
const FREEZE_TIMEOUT_MS = 2_000
/** Search depth for the supervisor's cgroup. systemd sessions are 4 levels deep. */
const MAX_DEPTH = 8

export async function findHierarchies(): Promise<Hierarchy[]> {
  const [mountinfo, own] = await Promise.all([
    readFile('/proc/self/mountinfo', 'utf8'),
    readFile('/proc/self/cgroup', 'utf8'),
  ])
  return hierarchies(mountinfo, own)
}

export function machineCgroupPath(hierarchy: Hierarchy, names: LabNames, machine: string): string {
  return join(hierarchy.base, names.prefix, machine)
}

export async function createCgroups(all: readonly Hierarchy[], names: LabNames, machine: string): Promise<void> {
  const creations = all.map(async (hierarchy) => {
    const lab = join(hierarchy.base, names.prefix)
    if (hierarchy.name === '.') await enableControllers(hierarchy.base)
    for (const directory of [lab, join(lab, machine)]) {
      await mkdir(directory, { recursive: true })
      if (hierarchy.mountOptions.split(',').includes('cpuset')) await inheritCpuset(directory)
      if (hierarchy.name === '.' && directory === lab) await enableControllers(lab)
    }
  })
  await Promise.all(creations)
}

/** Freezes or thaws a machine, and waits for the kernel to confirm. */
export async function setFrozen(all: readonly Hierarchy[], names: LabNames, machine: string, frozen: boolean) {
  const { hierarchy, file, value, done } = freezer(all, frozen)
  const directory = machineCgroupPath(hierarchy, names, machine)
  await writeFile(join(directory, file), value)
  const poll = async () => ((await readFile(join(directory, done.file), 'utf8')).includes(done.text) ? true : undefined)
  await waitFor(poll, {
    timeoutMs: scaledTimeout(FREEZE_TIMEOUT_MS),
    what: `${machine} ${frozen ? 'frozen' : 'thawed'}`,
    everyMs: 2,
  })
}

/** Kills any remaining processes and removes the machine's cgroups, if they exist. */
export async function removeCgroups(all: readonly Hierarchy[], names: LabNames, machine: string): Promise<void> {
  await Promise.all(all.map((hierarchy) => emptyAndRemove(machineCgroupPath(hierarchy, names, machine))))
}

export async function removeLabCgroups(all: readonly Hierarchy[], names: LabNames): Promise<void> {
  const found = await Promise.all(all.map((hierarchy) => findLabCgroups(hierarchy, names)))
  await Promise.all(found.flat().map(emptyAndRemove))
}

/** Finds the lab's cgroups in one hierarchy, even if a process in another cgroup created them. */
export async function findLabCgroups(hierarchy: Hierarchy, names: LabNames): Promise<string[]> {
  const here = join(hierarchy.base, names.prefix)
  if (existsSync(here)) return [here]
  return search(hierarchy.mountPoint, names.prefix, MAX_DEPTH)
}

async function search(directory: string, wanted: string, depth: number): Promise<string[]> {
  const children = await subdirectories(directory)
  if (children.includes(wanted)) return [join(directory, wanted)]
  if (depth === 0) return []
  return (await Promise.all(children.map((child) => search(join(directory, child), wanted, depth - 1)))).flat()
}

/** Prefers v2, where frozen processes can still be killed. */
function freezer(all: readonly Hierarchy[], frozen: boolean) {
  const v2 = all.find((hierarchy) => hierarchy.version === 2)
  const done = { file: 'cgroup.events', text: frozen ? 'frozen 1' : 'frozen 0' }
  if (v2) return { hierarchy: v2, file: 'cgroup.freeze', value: frozen ? '1' : '0', done }
  const v1 = all.find((hierarchy) => hierarchy.mountOptions.split(',').includes('freezer'))
  if (!v1) throw new Error('this host has no cgroup freezer')
  const state = frozen ? 'FROZEN' : 'THAWED'
  return { hierarchy: v1, file: 'freezer.state', value: state, done: { file: 'freezer.state', text: state } }
}

/**
 * Enables each separately, so that an unavailable controller (bound to v1, or not delegated) does not block the others.
 */
async function enableControllers(directory: string): Promise<void> {
  for (const controller of V2_CONTROLLERS)
    await writeFile(join(directory, 'cgroup.subtree_control'), `+${controller}`).catch(() => {})
}

/** A new v1 cpuset cannot be joined until it has CPUs and memory nodes. */
async function inheritCpuset(directory: string): Promise<void> {
  for (const file of ['cpuset.cpus', 'cpuset.mems']) {
    if ((await readFile(join(directory, file), 'utf8')).trim() !== '') continue
    await writeFile(join(directory, file), await readFile(join(directory, '..', file), 'utf8'))
  }
}

async function emptyAndRemove(directory: string): Promise<void> {
  const poll = async () => {
    await killAll(directory)
    return (await removeTree(directory)) ? true : undefined
  }
  await waitFor(poll, { timeoutMs: scaledTimeout(GONE_TIMEOUT_MS), what: `${directory} removed` })
}

/** Kills all processes in a cgroup tree. Thaws it first, because frozen v1 processes cannot die. */
async function killAll(directory: string): Promise<void> {
  const processes = await readFile(join(directory, 'cgroup.procs'), 'utf8').catch(() => '')
  if (existsSync(join(directory, 'freezer.state')))
    await writeFile(join(directory, 'freezer.state'), 'THAWED').catch(() => {})
  for (const pid of processes.split('\n').map(Number)) {
    if (pid > 0) tryKill(pid)
  }
  for (const child of await subdirectories(directory)) await killAll(join(directory, child))
}

/** Returns false while an exiting process still keeps the tree busy. */
async function removeTree(directory: string): Promise<boolean> {
  for (const child of await subdirectories(directory)) {
    if (!(await removeTree(join(directory, child)))) return false
  }
  try {
    await rmdir(directory)
    return true
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT') return true
    if (code === 'EBUSY' || code === 'ENOTEMPTY') return false
    throw error
  }
}

async function subdirectories(directory: string): Promise<string[]> {
  const entries = await readdir(directory, { withFileTypes: true }).catch(() => []) // already removed
  return entries.filter((entry) => entry.isDirectory()).map((entry) => entry.name)
}
