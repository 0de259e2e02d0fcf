/** Runs Flotilla's own heavy programs so that they yield to workloads. */
import { existsSync, writeFileSync } from 'node:fs'
import { run } from './command.ts'
import { BACKGROUND_SLICE } from './slices.ts'

/** For the kernel's OOM killer. */
export const KILL_FIRST = 1_000

/** For a transient unit. The limit also holds on a host whose slices have no budget. */
export const BACKGROUND_PROPERTIES = [`Slice=${BACKGROUND_SLICE}`, 'MemoryMax=75%']

/** A scope keeps the caller's sandbox and pipes. */
const SCOPE = [
  'systemd-run',
  '--scope',
  '--quiet',
  '--collect',
  ...BACKGROUND_PROPERTIES.map((line) => `--property=${line}`),
]
/** These have no effect on processes in other cgroups. Both run the program even if they cannot lower its priority. */
const NICE = ['nice', '-n', '10', 'ionice', '-t', '-c', '2', '-n', '7']

/** A command prefix that keeps the PID. Without root or a responsive systemd, it only lowers the priority. */
export async function backgroundPrefix(signal: AbortSignal): Promise<string[]> {
  return (await canCreateScope(signal)) ? [...SCOPE, ...NICE] : NICE
}

async function canCreateScope(signal: AbortSignal): Promise<boolean> {
  if (process.getuid?.() !== 0 || !existsSync('/run/systemd/system')) return false
  const [program = '', ...options] = SCOPE
  const result = await run(program, [...options, 'true'], { signal }).catch(() => undefined)
  return result?.code === 0
}

/** A child would otherwise inherit the daemon's protection from the OOM killer. */
export function killFirstIfOutOfMemory(pid: number): void {
  try {
    writeFileSync(`/proc/${pid}/oom_score_adj`, String(KILL_FIRST))
  } catch {
    // The process has exited, or this is not Linux.
  }
}
