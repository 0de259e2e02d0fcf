/** Finds the services that do not work. An apply without `--wait` returns before that shows. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { PODS } from '../../../lib/client/resources.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { assess } from '../../../lib/domain/operations/client/diagnosis.ts'
import { hasCurrentTemplate } from '../../../lib/domain/operations/compose/conditions.ts'
import { listContainers, type ServiceContainer } from '../../../lib/domain/operations/compose/service-state.ts'
import {
  isServiceWorkload,
  objectsOf,
  type ProjectState,
  serviceName,
} from '../../../lib/domain/operations/compose/state.ts'
import type { Client } from '../../../lib/domain/operations/workloads/members.ts'
import { isReady } from '../../../lib/domain/workloads/pod-state.ts'
import { toPodRun } from '../../../lib/domain/workloads/runs.ts'
import { judgeStartup, RELAPSE_FACTOR, STABILITY_PERIOD_MS } from '../../../lib/domain/workloads/startup.ts'
import { explainFailedStart, unhealthyAfterMs } from '../commands/container-status.ts'

/** Less than `--wait` demands after a crash, so that a service that has just passed it is not failing. */
const RECOVERED = { condition: 'healthy', replicas: 1, periodMs: STABILITY_PERIOD_MS / RELAPSE_FACTOR } as const

/** Returns their label values. */
export async function readFailingServices(client: Client, state: ProjectState): Promise<string[]> {
  const pods = objectsOf<Pod>(state, PODS)
  const failing: string[] = []
  for (const workload of state.own.filter(isServiceWorkload)) {
    const { object } = workload
    const current = pods.filter((pod) => hasCurrentTemplate(pod, object))
    const containers = listContainers(object, current)
    const doubtful = containers.flatMap(({ state, pod }) => (state === 'running' && pod && isDoubtful(pod) ? pod : []))
    const [assessment] = doubtful.length > 0 ? await assess(client, [workload], { startup: true }) : []
    const isFailing = containers.some(hasFailed) || doubtful.some((pod) => assessment && isUnhealthy(pod, assessment))
    const name = serviceName(object)
    if (isFailing && name !== undefined) failing.push(name)
  }
  return failing
}

function hasFailed(container: ServiceContainer): boolean {
  const { state, exitCode = 0 } = container
  return state !== 'running' && (exitCode !== 0 || explainFailedStart(container) !== undefined)
}

/** A container in a crash loop also runs at times. */
function isDoubtful(pod: Pod): boolean {
  return !isReady(pod) || Boolean(pod.status?.containerStatuses?.[0]?.lastState?.terminated?.exitCode)
}

/** It depends on how long the container has been in its state. A server that does not report that decides itself. */
function isUnhealthy(pod: Pod, { startup, health, currentHealth = health }: Assessment): boolean {
  const { name } = toPodRun(pod)
  const run = startup?.runs.find((each) => each.name === name)
  if (run?.ageMs === undefined) return currentHealth === 'failed'
  if (run.state === 'unready' && run.ageMs >= unhealthyAfterMs(pod)) return true
  // One that has crashed may still be within the start period of its health check.
  const { state } = judgeStartup([{ ...run, state: 'available' }], RECOVERED, { nowMs: 0 })
  return run.hasCrashed && state !== 'met'
}
