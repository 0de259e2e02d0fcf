/**
 * OOM kills as in Kubernetes: on cgroup v2 the kernel kills all processes of a container together.
 *
 * Docker has no option for `memory.oom.group`. Where systemd supports it, an annotation sets it before the first process
 * runs (sandbox/runtime-defaults.ts). Elsewhere the agent can only set it after the start, and systemd resets it at each
 * `daemon-reload`, so the agent also finishes any partial kill that it finds.
 */

import { closeSync, constants, openSync, readSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { OOM_GROUP_LABEL } from '../../crds/keys/containers.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { fieldOf, parseProcCgroup } from '../stats/cgroups.ts'

interface Container {
  readonly id: string
  readonly pid: number
  readonly labels: Readonly<Record<string, string>>
}

/** 128 + SIGKILL. */
const KILLED_EXIT_CODE = 137
/** The kernel's limit for one record of /dev/kmsg. */
const MAX_RECORD_BYTES = 8_192
const MAX_OVERRUNS = 10
/** The priority, the sequence number, the time, a flag, optional fields, and the text. */
const RECORD = /^\d+,\d+,\d+,([^,;])[^;]*;(.*)/
const CONTINUATION_FLAG = 'c'
const OOM_MESSAGE_START = /^(oom-kill:|Tasks in )/

/** Does nothing on cgroup v1. `root` is the root of the file system. */
export function enforceOomGroup({ id, pid, labels }: Container, root = '/'): void {
  if (pid <= 0 || labels[OOM_GROUP_LABEL] === undefined) return
  // The process may have moved to a nested cgroup, or exited and left its PID to another.
  const path = parseProcCgroup(readTextOrEmpty(join(root, `proc/${pid}/cgroup`)))('unified')?.split('/') ?? []
  const depth = path.findIndex((name) => name.includes(id))
  if (depth < 0) return
  const cgroup = join(root, 'sys/fs/cgroup', ...path.slice(0, depth + 1))
  try {
    if (readTextOrEmpty(join(cgroup, 'memory.oom.group')).trim() === '0')
      writeFileSync(join(cgroup, 'memory.oom.group'), '1')
    // Read after the write, so that no kill falls between the two. Nested cgroups have their own limits.
    if (fieldOf(readTextOrEmpty(join(cgroup, 'memory.events.local')), 'oom_kill')) process.kill(pid, 'SIGKILL')
  } catch {
    // The container has exited meanwhile, or the cgroup file system is read-only.
  }
}

/**
 * containerd misses an OOM kill that comes right after the start, or whose cgroup systemd removes first. The kernel log
 * has those too.
 */
export function isOomKillLogged({ id, exitCode }: { readonly id: string; readonly exitCode: number }): boolean {
  return exitCode === KILLED_EXIT_CODE && hasOomKill(readKernelLog(), id)
}

/** The kernel prints the message in pieces, which become separate records if another message comes between them. */
export function hasOomKill(records: Iterable<string>, id: string): boolean {
  let message = ''
  for (const record of records) {
    const [, flag, text = ''] = RECORD.exec(record) ?? []
    if (OOM_MESSAGE_START.test(text)) message = text
    else if (flag === CONTINUATION_FLAG) message += text
    else continue
    const [, cgroup] = /(?:task_memcg=|Tasks in )([^,\s]*)/.exec(message) ?? []
    if (cgroup?.split('/').at(-1)?.includes(id)) return true
  }
  return false
}

function* readKernelLog(): Iterable<string> {
  const buffer = Buffer.alloc(MAX_RECORD_BYTES)
  let fd: number | undefined
  try {
    fd = openSync('/dev/kmsg', constants.O_RDONLY | constants.O_NONBLOCK)
    for (let size = readRecord(fd, buffer); size > 0; size = readRecord(fd, buffer))
      yield buffer.toString('latin1', 0, size)
  } catch {
    // EAGAIN marks the end of the log. A machine that is itself a container may have no access to it.
  } finally {
    if (fd !== undefined) closeSync(fd)
  }
}

/** EPIPE means that a new message has overwritten the next record. The kernel then goes on with the oldest one left. */
function readRecord(fd: number, buffer: Buffer): number {
  for (let overruns = 0; ; overruns++) {
    try {
      return readSync(fd, buffer)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EPIPE' || overruns === MAX_OVERRUNS) throw error
    }
  }
}
