/**
 * Reads resource usage from cgroups. v2 has one hierarchy. v1 has one per controller, usually alongside a v2 hierarchy
 * that accounts CPU time even without controllers.
 *
 * The kernel generates these files in microseconds, so synchronous reads are cheaper than asynchronous ones.
 */

import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import type { MemoryUsage, Usage } from './usage.ts'

type Tree = 'blkio' | 'cpu' | 'cpuacct' | 'freezer' | 'memory' | 'pids' | 'unified'
/** The path of a cgroup in each hierarchy. */
export type Group = (tree: Tree) => string | undefined

export interface Cgroups {
  /** Returns '' if the hierarchy has no such file. */
  read(group: Group, tree: Tree, file: string): string
  /** Omits values that are not accounted. Returns `known` without further reads if the CPU time is unchanged. */
  usageOf(group: Group, known?: Usage): Usage
  /** Includes the processes of nested cgroups. */
  listProcesses(group: Group): number[]
  /** The cgroups of a systemd instance's units, by unit name. `from` is that instance's own cgroup. */
  units(from: string): ReadonlyMap<string, Group>
}

export function openCgroups(root = '/sys/fs/cgroup'): Cgroups {
  const unified = existsSync(join(root, 'cgroup.controllers')) ? root : join(root, 'unified')
  const named = join(root, 'systemd')
  const read = (group: Group, tree: Tree, file: string): string => {
    const path = group(tree)
    return path === undefined ? '' : readTextOrEmpty(join(tree === 'unified' ? unified : join(root, tree), path, file))
  }
  return {
    read,
    usageOf: (group, known) => {
      const cpuNs =
        parseCounter(read(group, 'cpuacct', 'cpuacct.usage')) ?? parseCpuStat(read(group, 'unified', 'cpu.stat'))
      if (cpuNs !== undefined && cpuNs === known?.cpuNs) return known
      const memory =
        memoryV1(read(group, 'memory', 'memory.usage_in_bytes'), () => read(group, 'memory', 'memory.stat')) ??
        memoryV2(read(group, 'unified', 'memory.current'), () => read(group, 'unified', 'memory.stat'))
      const tasks =
        parseCounter(read(group, 'pids', 'pids.current')) ?? parseCounter(read(group, 'unified', 'pids.current'))
      return { cpuNs, memory, tasks }
    },
    listProcesses: (group) => {
      const [tree, path] = unified === root ? [root, group('unified')] : [join(root, 'pids'), group('pids')]
      return path === undefined ? [] : collectProcesses(join(tree, path))
    },
    units: (from) => {
      const found = new Map<string, Group>()
      collectUnits(existsSync(named) ? named : unified, from, found)
      return found
    },
  }
}

export function parseProcCgroup(text: string): Group {
  const paths = new Map<string, string>()
  for (const line of text.split('\n')) {
    const [, trees, path] = /^\d+:([^:]*):(.+)$/.exec(line) ?? []
    for (const tree of (trees ?? '').split(',')) if (path !== undefined) paths.set(tree || 'unified', path)
  }
  return (tree) => paths.get(tree)
}

/** The container's process may have moved to a nested cgroup. */
export function findContainerGroup(procCgroup: string, id: string): Group {
  const group = parseProcCgroup(procCgroup)
  return (tree) => {
    const names = group(tree)?.split('/') ?? []
    const depth = names.findIndex((name) => name.includes(id))
    return depth < 0 ? undefined : names.slice(0, depth + 1).join('/')
  }
}

/** Only slices contain units; deeper cgroups belong to their unit. */
function collectUnits(tree: string, path: string, found: Map<string, Group>): void {
  for (const name of listDirectories(join(tree, path))) {
    const below = join(path, name)
    if (name.endsWith('.slice')) collectUnits(tree, below, found)
    // systemd prefixes `_` to names that could collide with the kernel's control files.
    else found.set(name.replace(/^_/, ''), () => below)
  }
}

function collectProcesses(directory: string): number[] {
  const own = readTextOrEmpty(join(directory, 'cgroup.procs')).split('\n').map(Number)
  const nested = listDirectories(directory).flatMap((name) => collectProcesses(join(directory, name)))
  // A process of another PID namespace is listed as 0.
  return [...own.filter((pid) => pid > 0), ...nested]
}

function listDirectories(path: string): string[] {
  try {
    return readdirSync(path, { withFileTypes: true }).flatMap((entry) => (entry.isDirectory() ? entry.name : []))
  } catch {
    // The slice may have been removed, or cgroups may be unavailable.
    return []
  }
}

export function parseCounter(text: string): number | undefined {
  return /^\d+\s*$/.test(text) ? Number(text) : undefined
}

function parseCpuStat(stat: string): number | undefined {
  const microseconds = fieldOf(stat, 'usage_usec')
  return microseconds === undefined ? undefined : microseconds * 1_000
}

function memoryV1(usage: string, stat: () => string): MemoryUsage | undefined {
  return memoryOf(usage, stat, { idle: 'total_inactive_file', rss: 'total_rss' })
}

function memoryV2(usage: string, stat: () => string): MemoryUsage | undefined {
  return memoryOf(usage, stat, { idle: 'inactive_file', rss: 'anon' })
}

function memoryOf(
  usage: string,
  stat: () => string,
  names: { readonly idle: string; readonly rss: string },
): MemoryUsage | undefined {
  const usageBytes = parseCounter(usage)
  if (usageBytes === undefined) return undefined
  const text = stat()
  const workingSetBytes = Math.max(0, usageBytes - (fieldOf(text, names.idle) ?? 0))
  return { usageBytes, workingSetBytes, rssBytes: fieldOf(text, names.rss) ?? 0 }
}

/** Reads a field from `name value` lines. */
export function fieldOf(text: string, name: string): number | undefined {
  const [, value] = new RegExp(`^${name} (\\d+)`, 'm').exec(text) ?? []
  return value === undefined ? undefined : Number(value)
}
