/** Finds the processes that the kernel has killed because the machine or the workloads' budget ran out of memory. */
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { WORKLOAD_SLICE } from '../../lib/os/slices.ts'
import { readKernelLog } from '../pods/oom.ts'
import { fieldOf } from '../stats/cgroups.ts'

export interface KernelKill {
  /** The path of the process's cgroup. */
  readonly cgroup: string
  readonly usedBytes: number
}

/** Returns a function that lists the kills since its last call. It reads the kernel log only after a kill. */
export function createKernelKillReader(): () => KernelKill[] {
  const countKills = (): number => fieldOf(readTextOrEmpty('/proc/vmstat'), 'oom_kill') ?? 0
  let killCount = countKills()
  let lastSequence = killCount > 0 ? findLastSequence([...readKernelLog()]) : -1
  return () => {
    const count = countKills()
    if (count === killCount) return []
    killCount = count
    const records = [...readKernelLog()].filter((record) => sequenceOf(record) > lastSequence)
    lastSequence = Math.max(lastSequence, findLastSequence(records))
    return parseKills(records)
  }
}

function sequenceOf(record: string): number {
  return Number(record.split(',', 2)[1])
}

function findLastSequence(records: readonly string[]): number {
  return sequenceOf(records.at(-1) ?? '0,-1')
}

/** Each kill is logged as a summary, followed by the victim's size. A workload's own limit is not the machine's. */
export function parseKills(records: readonly string[]): KernelKill[] {
  const kills: KernelKill[] = []
  let cgroup: string | undefined
  for (const record of records) {
    if (record.includes(';oom-kill:')) {
      const isShared = record.includes(',global_oom,') || record.includes(`/${WORKLOAD_SLICE},task_memcg=`)
      cgroup = isShared ? /task_memcg=([^,]*)/.exec(record)?.[1] : undefined
    }
    const [, kilobytes] = /Killed process .* anon-rss:(\d+)kB/.exec(record) ?? []
    if (kilobytes === undefined || cgroup === undefined) continue
    kills.push({ cgroup, usedBytes: Number(kilobytes) * 1_024 })
    cgroup = undefined
  }
  return kills
}
