/** Checks the managed etcd after servers have joined. */
import * as z from 'zod'
import { waitFor } from '../../../lib/async/wait-for.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { formatCondition } from '../../cli/terminal/condition.ts'
import { plain } from '../../cli/terminal/output.ts'
import type { RunFlotilla } from './fleet.ts'

/** The output of `flotilla etcd status -o json`. */
const ClusterStatus = z.object({
  members: z.array(z.object({ role: z.string(), answers: z.boolean() })),
  conditions: z.array(z.object({ type: z.string(), status: z.string(), message: z.string() })),
})
type ClusterStatus = z.output<typeof ClusterStatus>

const ATTEMPTS = 10
const INTERVAL_MS = 3_000

/**
 * Resolves with etcd's conditions, formatted for the user. A busy member may miss a single probe, so this waits for all
 * voters to respond, but rejects only if the cluster as a whole stays unhealthy.
 */
export async function waitForEtcd(
  flotilla: RunFlotilla,
  signal: AbortSignal,
  intervalMs = INTERVAL_MS,
): Promise<string> {
  let attempts = 0
  const check = async (): Promise<{ readonly status: ClusterStatus | undefined } | undefined> => {
    const status = await readStatus(flotilla)
    attempts++
    const isHealthy = status !== undefined && allVotersRespond(status)
    return isHealthy || attempts === ATTEMPTS ? { status } : undefined
  }
  const wait = { what: 'etcd', timeoutMs: Number.POSITIVE_INFINITY, everyMs: intervalMs, signal }
  const { status } = await waitFor(check, wait)
  if (status === undefined) {
    const report = await flotilla('cluster', 'status').catch(errorMessage)
    throw new Error(`the servers are unhealthy: run "flotilla etcd status"\n${report}`)
  }
  return status.conditions.map((condition) => formatCondition(condition, plain)).join('\n')
}

/** Undefined if the command fails, which it does if the cluster is unreachable or cannot accept writes. */
async function readStatus(flotilla: RunFlotilla): Promise<ClusterStatus | undefined> {
  const output = await flotilla('cluster', 'status', '-o', 'json').catch(() => undefined)
  return output === undefined ? undefined : ClusterStatus.parse(JSON.parse(output))
}

function allVotersRespond({ members }: ClusterStatus): boolean {
  const voters = members.filter(({ role }) => role === 'leader' || role === 'member')
  return voters.every(({ answers }) => answers)
}
