/** Puts the images of new containers on their machines, while the old containers still run. */

import type { PullRequest } from '../../../lib/domain/agent-api/image-pulls.ts'
import { collectProblems } from '../../../lib/domain/operations/compose/error.ts'
import { countReplicas } from '../../../lib/domain/operations/compose/service-state.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import { readConfigHash } from '../deploy/config-hash.ts'
import type { Operation } from '../deploy/operation.ts'
import type { ProjectPlan } from '../deploy/plan.ts'
import { listServiceMachines, mainContainer } from './deployed-service.ts'
import { type MachinePull, type MachineResult, type PullContext, pullOnMachines } from './machine-pulls.ts'

/**
 * `feasible` has the machines on which each changed service may start. One per replica pulls the image, and the
 * scheduler then prefers those. The service's current machines come first, because they have most of the layers.
 */
export async function pullAhead(
  { transaction: { session }, report }: Operation,
  { state, services }: ProjectPlan,
  feasible: ReadonlyMap<string, readonly string[]>,
): Promise<void> {
  const pulls = services.flatMap(({ name: service, workload: { object } }): MachinePull[] => {
    const candidates = feasible.get(service) ?? []
    const count = Math.min(countReplicas(object), candidates.length)
    if (count === 0) return []
    const { image = '', imagePullPolicy } = mainContainer(object) ?? {}
    const policy = (imagePullPolicy ?? 'IfNotPresent') as PullRequest['policy']
    const current = listServiceMachines(state, service).filter((machine) => candidates.includes(machine))
    const machines = [...new Set([...current, ...candidates])]
    return [{ service, request: { image, policy, configHash: readConfigHash(object) }, machines, count }]
  })
  await collectProblems(pulls.map((pull) => pullWithProgress({ session, state, report }, pull)))
}

export function pullWithProgress(context: PullContext, pull: MachinePull): Promise<MachineResult[]> {
  const [name] = pull.request.image.split('@')
  const downloads = new Map<string, string>()
  const onProgress = (machine: string, bytes: number): void => {
    downloads.set(machine, `${formatBytes(bytes)} on ${machine}`)
  }
  const describe = (): string => [`pulling ${name} for ${pull.service}`, ...downloads.values()].join(', ')
  return context.report.progress(() => pullOnMachines(context, { ...pull, onProgress }), describe)
}
