/** Finds the services that do not work. An apply without `--wait` returns before that shows. Pure. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { PODS } from '../../../lib/client/resources.ts'
import { describeHealth, explainFailedStart } from '../commands/container-status.ts'
import { hasCurrentTemplate } from '../deploy/conditions.ts'
import { isServiceWorkload, objectsOf, type ProjectState, serviceName } from '../deploy/state.ts'
import { listContainers, type ServiceContainer } from '../service-state.ts'

/** A container in a crash loop also runs at times. Less than the time for which `--wait` watches a container. */
const RECOVERY_MS = 5_000

/** Returns their label values. */
export function listFailingServices(state: ProjectState, now: Date): string[] {
  const pods = objectsOf<Pod>(state, PODS)
  const failing = state.own.filter(isServiceWorkload).filter(({ object }) => {
    const current = pods.filter((pod) => hasCurrentTemplate(pod, object))
    return listContainers(object, current).some((container) => isFailing(container, now))
  })
  return failing.flatMap(({ object }) => serviceName(object) ?? [])
}

function isFailing(container: ServiceContainer, now: Date): boolean {
  const { state, pod, exitCode = 0, since = '' } = container
  if (state !== 'running') return exitCode !== 0 || explainFailedStart(container) !== undefined
  const hasCrashed = Boolean(pod?.status?.containerStatuses?.[0]?.lastState?.terminated?.exitCode)
  const isRecent = now.getTime() - Date.parse(since) < RECOVERY_MS
  return (hasCrashed && isRecent) || describeHealth(container, now) === 'unhealthy'
}
