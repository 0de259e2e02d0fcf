/** Explains a pod's state from its scheduling, its machine and its containers. */

import type { Diagnosis } from '../../../controllers/scheduler/simulate.ts'
import { isNamespaceReference } from '../../../crds/image/reference.ts'
import type { Condition } from '../../../crds/kind/metadata.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import type { Explanation } from '../../../lib/domain/diagnosis/report.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { controllerKind } from '../../../lib/domain/workloads/owner-references.ts'
import { isPodAvailable, isTerminal, schedulingRefusal } from '../../../lib/domain/workloads/pod-state.ts'
import { containerLabel, findBlockingInitContainer, isSidecar, listContainerStatuses } from '../containers.ts'
import { summarizeDiagnosis } from './unit.ts'

export interface PodSnapshot {
  readonly pod: Readonly<Pod>
  /** Undefined if the pod is unscheduled or its machine does not exist. */
  readonly machine: Readonly<Machine> | undefined
  /** The caller may not read the machine. */
  readonly isMachineHidden?: boolean
  /** Per-machine scheduling results; only for an unscheduled pod. */
  readonly diagnosis: Diagnosis | undefined
  /** The data that only its machine stores, if that machine is not ready. */
  readonly localVolumes?: readonly string[]
  /** The next steps for each container whose image can be restored or built again. */
  readonly imageRemedies?: ReadonlyMap<string, readonly string[]>
}

export function explainPod(snapshot: PodSnapshot): Explanation {
  const { pod, machine, isMachineHidden, diagnosis, localVolumes = [] } = snapshot
  const { metadata, spec } = pod
  const where = { name: metadata.name, namespace: metadata.namespace ?? 'default' }
  const describe = `kubectl describe pod ${where.name} -n ${where.namespace}`
  const ready = findCondition(machine?.status?.conditions, 'Ready')
  const isHealthy = isMachineHidden ? pod.status?.reason !== 'NodeLost' : isMachineReady(machine)
  if (metadata.deletionTimestamp) {
    const holders = (metadata.finalizers ?? []).map((finalizer) => `held by the finalizer ${finalizer}`)
    const because = [...holders, ...(spec.nodeName && !isTerminal(pod) ? [`${spec.nodeName} is terminating it`] : [])]
    const next = spec.nodeName && !isHealthy ? forceDeleteHints(pod, localVolumes) : []
    return { verdict: `is being deleted since ${metadata.deletionTimestamp}`, tone: 'warn', because, next }
  }
  if (!spec.nodeName) return notPlaced(pod, diagnosis, describe)
  if (!isHealthy && !isTerminal(pod))
    return onLostMachine(pod, ready, machine !== undefined || isMachineHidden === true, localVolumes)
  // With --all-containers, kubectl stops at the first container that has not started.
  const init = findBlockingInitContainer(pod)
  const logs = `kubectl logs ${where.name} -n ${where.namespace} ${init ? `-c ${init.name}` : '--all-containers'}`
  return onMachine(pod, [...remedies(snapshot), describe, logs])
}

function onLostMachine(
  pod: Readonly<Pod>,
  ready: Condition | undefined,
  exists: boolean,
  localVolumes: readonly string[],
): Explanation {
  const { nodeName } = pod.spec
  const isMember = controllerKind(pod) === 'StatefulSet'
  return {
    verdict: `is in an unknown state: its machine ${nodeName} is ${exists ? 'not ready' : 'gone'}`,
    tone: 'bad',
    because: [
      ...(ready ? [`${ready.reason}: ${ready.message}`] : []),
      ...(isMember
        ? ['its StatefulSet creates no replacement until this pod is deleted, so that two never run at once']
        : []),
    ],
    next: [
      exists ? `flotilla why machine/${nodeName}` : 'flotilla get machines',
      ...(isMember ? forceDeleteHints(pod, localVolumes) : []),
    ],
  }
}

/** How to release a pod from a machine that will not return. */
function forceDeleteHints({ metadata, spec }: Readonly<Pod>, localVolumes: readonly string[]): string[] {
  const pod = `kubectl delete pod ${metadata.name} -n ${metadata.namespace ?? 'default'} --force`
  return [
    `if ${spec.nodeName} is permanently down: flotilla machine remove ${spec.nodeName} --force, or ${pod}`,
    ...localVolumes.map((line) => `  warning: ${line}`),
    '  note: removing a machine needs a fleet administrator; deleting the pod does not move a local volume',
  ]
}

function onMachine(pod: Readonly<Pod>, next: readonly string[]): Explanation {
  const { phase = '', message } = pod.status ?? {}
  const isHealthy = isPodAvailable(pod) || phase === 'Succeeded'
  const verdict = `${VERDICTS[phase] ?? 'is being started'} on ${pod.spec.nodeName}`
  return {
    verdict: isHealthy || phase === 'Failed' ? verdict : `${verdict}, and is not ready`,
    tone: isHealthy ? 'good' : phase === 'Failed' ? 'bad' : 'warn',
    because: [...(message ? [message] : []), ...describeContainers(pod)],
    next: isHealthy ? [] : next,
  }
}

/** Keyed by the container's waiting reason. */
const LOAD_REMEDIES: Readonly<Record<string, string>> = {
  ErrImagePull: 'correct the image name, or load the image',
  ImagePullBackOff: 'correct the image name, or load the image',
  ImageDamaged: 'load the image again',
  ErrImageNeverPull: 'load the image',
}
const REMEDIES: Readonly<Record<string, string>> = {
  ImageArchitectureMismatch:
    'load a build for this machine (docker build --platform), or give the pod a nodeSelector for kubernetes.io/arch',
  CreateContainerConfigError: 'create the missing ConfigMap or Secret; the container then starts automatically',
  FailedMount:
    'create the object that the volume references, or use another type: emptyDir, hostPath, configMap, secret',
}

function remedies({ pod, isMachineHidden, imageRemedies }: PodSnapshot): string[] {
  const { name, namespace = 'default' } = pod.metadata
  const steps = listContainerStatuses(pod).flatMap(({ name: container, image = '', state }) => {
    const reason = state?.waiting?.reason ?? ''
    if (reason === 'CrashLoopBackOff')
      return `read the log of the crashed container: kubectl logs ${name} -n ${namespace} -c ${container} --previous`
    const imageSteps = imageRemedies?.get(container)
    if (imageSteps) return imageSteps
    const load = LOAD_REMEDIES[reason]
    if (load === undefined) return REMEDIES[reason] ?? []
    const command = 'flotilla image load FILE.tar'
    if (isNamespaceReference(namespace, image)) return `${load}: ${command} -n ${namespace}`
    // A caller who may not read machines cannot load an image for the whole fleet.
    return isMachineHidden ? `${load} and use its new name: ${command} -n ${namespace}` : `${load}: ${command}`
  })
  return [...new Set(steps)]
}

const VERDICTS: Readonly<Record<string, string>> = {
  Running: 'runs',
  Succeeded: 'has completed',
  Failed: 'has failed',
}

function notPlaced(pod: Readonly<Pod>, diagnosis: Diagnosis | undefined, describe: string): Explanation {
  const { spec, status } = pod
  const verdict = 'does not run: it is not scheduled'
  const gates = (spec.schedulingGates ?? []).map(({ name }) => `waits for its scheduling gate ${name}`)
  if (gates.length > 0)
    return { verdict, tone: 'warn', because: gates, next: ['remove the gate, or wait for the controller that set it'] }
  if (status?.nominatedNodeName) {
    const because = [
      `pods of lower priority on ${status.nominatedNodeName} were preempted for it and are still terminating`,
    ]
    return { verdict, tone: 'warn', because, next: [describe] }
  }
  const summary = diagnosis && summarizeDiagnosis(diagnosis)
  if (summary) {
    const because = [
      ...summary.because,
      ...(lacksCapacity(diagnosis) && (spec.priority ?? 0) > 0 ? [NO_PREEMPTION] : []),
    ]
    return { verdict, tone: summary.isRefused ? 'bad' : 'warn', because, next: summary.next }
  }
  if (diagnosis)
    return {
      verdict,
      tone: 'bad',
      because: ['there are no machines'],
      next: ['start an agent: "flotilla token create" prints the command that joins a machine'],
    }
  const refusal = schedulingRefusal(pod)?.message
  if (refusal) return { verdict, tone: 'bad', because: [refusal], next: [describe] }
  return { verdict, tone: 'warn', because: [`waiting for scheduler ${spec.schedulerName}`], next: [describe] }
}

const NO_PREEMPTION =
  'preemption does not help: it needs a PriorityClass, and evicts only pods of lower priority, within their disruption budgets'

function lacksCapacity({ machines }: Diagnosis): boolean {
  return machines.some(({ refusals }) => refusals.some(({ rule }) => rule === 'resources'))
}

const formatTimes = (count: number): string => (count === 1 ? 'once' : `${count} times`)

function describeContainers(pod: Readonly<Pod>): string[] {
  const blocking = findBlockingInitContainer(pod)
  return listContainerStatuses(pod).flatMap((container) => {
    const { name, state, restartCount, ready } = container
    const { waiting, running, terminated } = state ?? {}
    const restarts = restartCount > 0 ? [`${name}: restarted ${formatTimes(restartCount)}`] : []
    if (waiting) return [`${name}: ${[waiting.reason, waiting.message].filter(Boolean).join(': ')}`, ...restarts]
    if (terminated)
      return [
        `${name}: exited with code ${terminated.exitCode}${terminated.reason ? ` (${terminated.reason})` : ''}`,
        ...restarts,
      ]
    if (running === undefined || (ready && container !== blocking)) return restarts
    const awaited = isSidecar(pod, name) ? 'its startup probe succeeds' : 'it finishes'
    const effect = container === blocking ? `; the next container starts when ${awaited}` : ', but is not ready'
    return [`${containerLabel(pod, name)} has been running since ${running.startedAt}${effect}`, ...restarts]
  })
}
