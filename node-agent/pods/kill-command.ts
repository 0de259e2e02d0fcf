/**
 * Kills a command that runs in a container, with the processes that it has started. Docker has no API for that.
 *
 * The runtime makes each command the leader of a new session, which the container's own processes cannot join.
 */
import { readdirSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import type Dockerode from 'dockerode'
import { waitFor } from '../../lib/async/wait-for.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { tryKill } from '../../lib/os/signals.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { type ProcessStat, readProcessStat, readStartTime } from './processes.ts'

const START_TIMEOUT_MS = 30_000
const ROUND_MS = 100
/**
 * In these rounds, a parent is spared so that it can reap its killed children. Few containers have a PID 1 that reaps
 * orphans, and a zombie counts against the limit of tasks.
 */
const REAPING_ROUNDS = 10
const MAX_ROUNDS = 15

/** Never rejects. */
export async function killCommand(exec: Dockerode.Exec, containerId: string): Promise<void> {
  // Without Docker, the PID is unknown.
  const leader = await withDeadline(undefined, START_TIMEOUT_MS, (signal) => findLeader(exec, signal)).catch(() => 0)
  if (leader === 0) return
  const sessions = new Set([leader])
  const isInContainer = ({ pid }: ProcessStat): boolean => readTextOrEmpty(`/proc/${pid}/cgroup`).includes(containerId)
  for (let round = 0; round < MAX_ROUNDS; round++) {
    const members = collectMembers(sessions)
    const running = members.filter((member) => !member.isZombie && isInContainer(member))
    if (running.length === 0) return
    const spared = new Set(round < REAPING_ROUNDS ? members.map(({ parent }) => parent) : [])
    for (const { pid } of running) if (!spared.has(pid)) tryKill(pid)
    await delay(ROUND_MS)
  }
}

/** Returns the command's PID, or 0 if it failed to start or its PID has been reused. */
async function findLeader(exec: Dockerode.Exec, signal: AbortSignal): Promise<number> {
  const readPid = async (): Promise<number | undefined> => {
    const { Pid, ExitCode } = await exec.inspect()
    // Docker responds to the start request before the process exists.
    if (ExitCode === null) return Pid > 0 ? Pid : undefined
    return readStartTime(Pid) === undefined ? Pid : 0
  }
  return waitFor(readPid, { what: "the command's start", timeoutMs: START_TIMEOUT_MS, everyMs: ROUND_MS, signal })
}

/** Lists the processes of `sessions`, to which it adds the sessions that their children have created. */
function collectMembers(sessions: Set<number>): ProcessStat[] {
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger)
  const processes = pids.flatMap((pid) => readProcessStat(pid) ?? [])
  const members: ProcessStat[] = []
  // The iteration includes the sessions that it adds.
  for (const session of sessions)
    for (const member of processes.filter((each) => each.session === session)) {
      members.push(member)
      for (const child of processes) if (child.parent === member.pid) sessions.add(child.session)
    }
  return members
}
