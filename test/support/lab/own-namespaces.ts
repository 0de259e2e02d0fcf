/** Runs a test program in private network and PID namespaces, so that its resources are removed when it exits. */
import { buildTestProgram } from '../builds/built-program.ts'
import { type Finished, runProcess } from '../processes/process.ts'
import { rerunUnder } from '../processes/rerun.ts'
import { requirement } from '../requirements.ts'

const UNSHARE = ['unshare', '--net', '--pid', '--fork', '--kill-child', '--mount', '--mount-proc', '--']

/** See requirements.ts. */
export const NAMESPACE_REQUIREMENTS = ['root', 'namespaces', 'iproute2', 'iptables'] as const

/** Runs a TypeScript file to completion. */
export async function runInOwnNamespaces(file: string, args: readonly string[], timeoutMs: number): Promise<Finished> {
  const argv = [...UNSHARE, process.execPath, await buildTestProgram(file), ...args]
  return runProcess(argv, { timeoutMs })
}

const IN_OWN_NETWORK = 'FLOTILLA_TEST_IN_OWN_NETWORK'

/**
 * Call this first in a test file to continue in a private network namespace, where it can reach the containers of an
 * engine in that namespace. If namespaces are unavailable, the file continues unchanged and its suite must declare the
 * requirement.
 */
export function moveToOwnNetwork(): void {
  if (process.env[IN_OWN_NETWORK] || requirement('root') || requirement('namespaces')) return
  rerunUnder(['unshare', '--net', '--', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh'], IN_OWN_NETWORK)
}
