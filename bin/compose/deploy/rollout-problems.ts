/** Explains in the terms of a Compose file why a new container could not start. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../crds/kind/record.ts'
import { isWithin } from '../../../lib/domain/compose/names.ts'
import { podTemplate, serviceName } from '../../../lib/domain/operations/compose/state.ts'
import type { RolloutProblem } from '../../../lib/domain/server-api/rollout-review.ts'
import { ENFORCE_LABEL } from '../../../lib/domain/workloads/pod-security.ts'

const TIME_ZONE_PATHS = ['/etc/localtime', '/etc/timezone', '/usr/share/zoneinfo']
const RESOURCE_KEYS = '"deploy.resources"'

/** By the words with which Kubernetes' admission plugins name a violation. */
const REMEDIES: Readonly<Record<string, string>> = {
  'hostPort (': 'remove the loopback address from "ports"',
  'host namespaces (': 'remove "host" from "network_mode", "pid" and "ipc"',
  'privileged (': 'remove "privileged"',
  'non-default capabilities (': 'remove those capabilities from "cap_add"',
  'must specify ': `set them in ${RESOURCE_KEYS}`,
  ' usage per ': `change ${RESOURCE_KEYS}`,
}

export function describeRolloutProblem(workload: ApiObject, problem: RolloutProblem, namespace: string): string {
  const outcome = problem.cause === 'Unschedulable' ? 'fits on no machine' : 'would be rejected'
  const summary = `service ${serviceName(workload)}: its new container ${outcome}: ${problem.message}`
  return [summary, ...listRemedies(workload, problem, namespace)].join('; ')
}

function listRemedies(workload: ApiObject, { cause, message, isSurge }: RolloutProblem, namespace: string): string[] {
  if (isSurge) return ['start-first runs it beside the old one, and "deploy.update_config.order: stop-first" would fit']
  if (cause === 'Quota') return [`reduce the replicas or ${RESOURCE_KEYS}, or ask an administrator to raise the quota`]
  // The scheduler's message has its own remedy.
  if (cause === 'Unschedulable') return []
  const remedies = Object.entries(REMEDIES).flatMap(([words, remedy]) => (message.includes(words) ? remedy : []))
  if (!message.includes('violates PodSecurity')) return remedies
  const command = `kubectl label namespace ${namespace} ${ENFORCE_LABEL}=privileged --overwrite`
  const exemption = `an administrator who trusts the namespace's users with root on the machines can run: ${command}`
  return [...listHostPaths(workload).map(describeHostPathRemedy), ...remedies, exemption]
}

function listHostPaths(workload: ApiObject): string[] {
  const sources = recordsAt(podTemplate(workload).spec, 'volumes').map((volume) => recordAt(volume, 'hostPath'))
  return sources.flatMap((source) => (source ? String(source.path) : []))
}

function describeHostPathRemedy(path: string): string {
  if (TIME_ZONE_PATHS.some((each) => isWithin(path, each)))
    return `instead of mounting ${path}, set the time zone in "environment", such as TZ=Europe/Berlin`
  return `instead of mounting ${path}, use a named volume or a path in the project's directory`
}
