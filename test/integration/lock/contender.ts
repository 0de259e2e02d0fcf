/** A lock contender in its own process, whose command records when it ran. */
import { existsSync, readFileSync } from 'node:fs'
import { type RunningProcess, runProcess, startProcess } from '../../support/processes/process.ts'
import { BUNDLE } from '../../support/processes/product.ts'
import { commandPath } from '../../support/requirements.ts'

/** Ignores the developer's environment. */
const ENV = { FLOTILLA_ENDPOINTS: undefined, ETCDCTL_ENDPOINTS: undefined, ETCDCTL_ENDPOINT: undefined }

/** A holder renews after a third of the TTL and gives up at three quarters, so this tolerates a stall of 3 s. */
export const TTL = ['--ttl', '8s']

/** `flotilla <args>` */
export function startLock(args: readonly string[]): Promise<RunningProcess> {
  return startProcess([process.execPath, BUNDLE, ...args], { env: ENV })
}

export function etcdctl(url: string, ...args: string[]) {
  const argv = [commandPath('etcdctl') ?? 'etcdctl', '--no-sync', '--endpoints', url, ...args]
  return runProcess(argv, { env: { ...ENV, ETCDCTL_API: '2' } })
}

/**
 * A command that appends a line `<token> <nanoseconds>` to `file` every few milliseconds, `$1` times. It ignores
 * SIGTERM, so it runs to completion unless killed.
 */
export function recorderCommand(file: string, entries: number): string[] {
  const script = `trap : TERM; n=0; while [ $n -lt ${entries} ]; do echo "$FLOTILLA_LOCK_INDEX $(date +%s%N)" >> '${file}'; sleep 0.02; n=$((n + 1)); done`
  return ['sh', '-c', script]
}

export interface LockTenure {
  readonly token: number
  readonly from: bigint
  readonly to: bigint
}

/** Returns the recorded runs, one per fencing token, sorted by start time. */
export function readTenures(file: string): LockTenure[] {
  const runs = new Map<number, LockTenure>()
  const text = existsSync(file) ? readFileSync(file, 'utf8') : ''
  for (const [, word = '', time = ''] of text.matchAll(/^(\d+) (\d+)$/gm)) {
    const [token, at] = [Number(word), BigInt(time)]
    runs.set(token, { token, from: runs.get(token)?.from ?? at, to: at })
  }
  return [...runs.values()].sort((one, other) => (one.from < other.from ? -1 : 1))
}

/** Throws, naming the runs, if two runs overlap or the fencing tokens do not increase. */
export function mustNotOverlap(runs: readonly LockTenure[]): void {
  for (const [at, run] of runs.entries()) {
    const before = runs[at - 1]
    if (before && (before.to >= run.from || before.token >= run.token))
      throw new Error(`run ${run.token} began at ${run.from}, run ${before.token} ended at ${before.to}`)
  }
}
