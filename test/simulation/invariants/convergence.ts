/** Once the faults have ended, exactly the requested processes run, and they keep running. */
import { VolumeTransfer } from '../../../crds/index.ts'
import { isFinished } from '../../../crds/machine/volume-transfer.ts'
import type { Application, Operator } from '../operator/operator.ts'
import { poll } from '../operator/waits.ts'

const STABLE_MS = 3_000

function describeDeviation({ name, tasks, replicas, version }: Application): string[] {
  const isCorrect = tasks.every(({ state, spec }) => state === 'ready' && spec.version === String(version))
  if (isCorrect && tasks.length === replicas) return []
  const found = tasks.map(({ host, state, spec }) => `version ${spec.version} ${state} on ${host.name}`)
  return [`${name} needs ${replicas} of version ${version}, and has ${found.join(', ') || 'none'}`]
}

export async function awaitConvergence({ fleet, workloads, admin }: Operator, timeoutMs?: number): Promise<void> {
  let deviations: string[] = []
  let stableSinceMs = Date.now()
  const hasConverged = await poll(async () => {
    deviations = workloads.flatMap(describeDeviation)
    if (deviations.length > 0 || Date.now() < fleet.recoveredAtMs) stableSinceMs = Date.now()
    stableSinceMs = Math.max(stableSinceMs, fleet.startedTasks.at(-1)?.startedMs ?? 0)
    if (Date.now() - stableSinceMs < STABLE_MS) return false
    const { items: transfers } = await admin.list(VolumeTransfer)
    deviations = transfers
      .filter((transfer) => !isFinished(transfer))
      .map(({ metadata }) => `${metadata.name} is unfinished`)
    return deviations.length === 0
  }, timeoutMs)
  if (hasConverged) fleet.budgets.resume()
  else if (deviations.length === 0) deviations = ['processes keep restarting']
  for (const message of deviations) fleet.report({ invariant: 'convergence', message })
}
