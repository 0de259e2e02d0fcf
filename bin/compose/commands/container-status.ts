/** Describes a container in the words of `docker ps`. Pure. */
import { age } from '../../../crds/kind/age.ts'
import { healthCheckOverrides } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { findStartError, type ServiceContainer } from '../../../lib/domain/operations/compose/service-state.ts'
import { isReady, schedulingRefusal } from '../../../lib/domain/workloads/pod-state.ts'
import { printable } from '../../../lib/util/printable.ts'

/** Docker's defaults. The pod does not show the settings of an image's health check. */
const DEFAULT_PROBE = { periodSeconds: 30, failureThreshold: 3 }
/** These do not end without a change to the service. */
const START_FAILURES = new Set([
  ...['ErrImagePull', 'ImagePullBackOff', 'ErrImageNeverPull', 'InvalidImageName'],
  ...['CreateContainerError', 'RunContainerError'],
])

export function describeStatus(container: ServiceContainer, now: Date): string {
  const { state, pod, exitCode, since } = container
  const withDetail = (text: string, detail: string | undefined): string => (detail ? `${text} (${detail})` : text)
  const exit = `(${exitCode})${since ? ` ${age(since, now)} ago` : ''}`
  switch (state) {
    case 'running':
      return withDetail(`Up ${age(since, now)}`, describeHealth(container, now).replace('starting', 'health: starting'))
    case 'starting':
      return withDetail('Starting', pod && describeWait(pod))
    case 'restarting': {
      const reason = pod?.status?.containerStatuses?.[0]?.state?.waiting?.reason
      return reason === 'DiskExhausted' ? 'Waiting for disk space' : `Restarting ${exit}`
    }
    case 'exited':
      return container.isRestored ? 'Not run since the rollback' : `Exited ${exit}`
    case 'stopping':
      return 'Stopping'
    case 'stopped':
      return 'Stopped'
    case 'unknown':
      return `Unknown (${pod?.spec.nodeName} does not respond)`
  }
}

/** Empty without a health check. That of an image shows only while it fails. */
export function describeHealth(
  { state, pod, since }: ServiceContainer,
  now: Date,
): '' | 'starting' | 'healthy' | 'unhealthy' {
  if (state !== 'running' || pod === undefined) return ''
  const probe = pod.spec.containers[0]?.readinessProbe
  if (isReady(pod)) return probe ? 'healthy' : ''
  return now.getTime() - Date.parse(since ?? '') < unhealthyAfterMs(pod) ? 'starting' : 'unhealthy'
}

/** How long a running container may be unready before Docker would call it unhealthy. */
export function unhealthyAfterMs(pod: Pod): number {
  const overrides = healthCheckOverrides(pod) ?? {}
  const { periodSeconds = DEFAULT_PROBE.periodSeconds, failureThreshold = DEFAULT_PROBE.failureThreshold } =
    pod.spec.containers[0]?.readinessProbe ?? overrides
  return ((overrides.startPeriodSeconds ?? 0) + periodSeconds * (failureThreshold + 1)) * 1_000
}

/** Why the pod's container has not started, if the scheduler or the agent has reported that. */
export function describeWait(pod: Pod): string | undefined {
  const message = schedulingRefusal(pod)?.message ?? pod.status?.containerStatuses?.[0]?.state?.waiting?.message
  return message ? printable(message) : undefined
}

/** Also covers a container that is retried, or that has ended without running its command. */
export function explainFailedStart({ state, pod }: ServiceContainer): string | undefined {
  if (pod === undefined || state === 'stopping' || state === 'unknown') return undefined
  return findStartFailure(pod)
}

/** The exit code of `docker run` if the runtime's error is about the program: 127 if it is missing, otherwise 126. */
export function toProgramExitCode(startError: string): number | undefined {
  if (!/\bexec: /.test(startError)) return undefined
  return /executable file not found|no such file or directory/.test(startError) ? 127 : 126
}

export function findStartFailure(pod: Pod): string | undefined {
  const { reason = '' } = pod.status?.containerStatuses?.[0]?.state?.waiting ?? {}
  return START_FAILURES.has(reason) ? (describeWait(pod) ?? reason) : findStartError(pod)
}
