/** A DaemonSet that matches no machine. That is a failure if it had pods, or if a Service depends on it. */
import { asUnits } from '../../../controllers/scheduler/pods.ts'
import { diagnose } from '../../../controllers/scheduler/simulate.ts'
import { NO_MATCHING_MACHINE } from '../../../controllers/workloads/daemon-set/plan.ts'
import { daemonPodSpec } from '../../../controllers/workloads/daemon-set/pod.ts'
import { DaemonSet, Machine, type Pod } from '../../../crds/index.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { summarizeDiagnosis } from '../explain/unit.ts'
import type { PartialObject, View } from '../view.ts'
import { failed, HEALTHY, type HealthResult, toAssessment } from './result.ts'

export function matchesNoMachine(workload: PartialObject): workload is Readonly<DaemonSet> {
  const { kind, metadata, status } = workload as DaemonSet
  const isCurrent = !metadata.deletionTimestamp && (status?.observedGeneration ?? 0) >= (metadata.generation ?? 0)
  return kind === DaemonSet.kind && isCurrent && !status?.desiredNumberScheduled && !status?.numberMisscheduled
}

export function noMatchingMachine(set: Readonly<DaemonSet>, since?: string): HealthResult {
  const labels = Object.entries(set.spec.template.spec?.nodeSelector ?? {}).map((label) => label.join('='))
  const selector = labels.length > 0 ? ` (${labels.join(',')})` : ''
  const message = `it has no pods, because no machine matches its nodeSelector${selector}, affinity and tolerations`
  return failed(set, NO_MATCHING_MACHINE, message, { since })
}

export function assessUnmatchedDaemonSet(set: Readonly<DaemonSet>, view: View): Assessment {
  const { name, namespace } = set.metadata
  const loss = set.status?.conditions?.find(({ reason }) => reason === NO_MATCHING_MACHINE)
  const { because = [], next = [] } = (view.query?.detailed && explainMachines(set, view)) || {}
  if (loss === undefined)
    return toAssessment(set, { verdict: 'matches no machine', tone: 'warn', because, next }, HEALTHY)
  const dismiss = `kubectl patch daemonset ${name} -n ${namespace} --subresource status -p '{"status":{"conditions":null}}'`
  const steps = [
    ...next,
    `kubectl edit daemonset ${name} -n ${namespace}`,
    `if this is intended, dismiss the problem: ${dismiss}`,
  ]
  const result = noMatchingMachine(set, loss.lastTransitionTime ?? undefined)
  return toAssessment(set, { verdict: 'has lost all its pods', tone: 'bad', because, next: steps }, result)
}

function explainMachines(set: Readonly<DaemonSet>, view: View) {
  const [pod] = asUnits([{ metadata: set.metadata, spec: daemonPodSpec(set) } as Pod])
  const diagnosis = pod && diagnose(pod, { machines: view.list<Machine>(Machine), units: [], now: view.now })
  return diagnosis?.smallest && summarizeDiagnosis(diagnosis)
}
