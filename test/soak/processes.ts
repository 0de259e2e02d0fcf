/** Finds the daemons of this run's hosts by their cgroups, so that no other process is ever signaled or measured. */
import { readdirSync, readFileSync } from 'node:fs'
import { basename } from 'node:path'
import type { Lab } from '../../bin/lab/index.ts'

export interface Daemon {
  readonly host: string
  /** `etcd`, `dockerd`, or a command of `flotilla`, such as `server`. */
  readonly role: string
  readonly pid: number
}

/** Empty if the process has exited. */
export function readProc(pid: number | string, file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'utf8')
  } catch {
    return ''
  }
}

export function findDaemons({ id }: Pick<Lab, 'id'>): Daemon[] {
  const inLab = new RegExp(`/fl${id}/(\\w+)/`)
  return readdirSync('/proc').flatMap((pid) => {
    const host = /^\d+$/.test(pid) ? inLab.exec(readProc(pid, 'cgroup'))?.[1] : undefined
    if (host === undefined) return []
    const argv = readProc(pid, 'cmdline')
      .split('\0')
      .map((word) => basename(word))
    const bundle = argv.indexOf('flotilla.js')
    const role = bundle < 0 ? argv[0] : argv[bundle + 1]
    // A child that has not called exec yet still has the command line of its parent.
    const parent = /^PPid:\t(\d+)$/m.exec(readProc(pid, 'status'))?.[1]
    const isForked = readProc(parent ?? 0, 'cmdline') === readProc(pid, 'cmdline')
    return role === undefined || isForked ? [] : [{ host, role, pid: Number(pid) }]
  })
}
