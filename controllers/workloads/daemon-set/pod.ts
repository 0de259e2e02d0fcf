/** Builds a DaemonSet's pod, pinned to one machine by node affinity, and finds the machines that need one. Pure. */

import type { DaemonSet, Pod } from '../../../crds/kubernetes/index.ts'
import { REVISION_HASH } from '../../../crds/kubernetes/well-known-keys.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Draft } from '../../../lib/client/client.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { machinesForDaemon } from '../../scheduler/pods.ts'
import { type PodTemplate, podFromTemplate } from '../shared/pods.ts'

type Spec = Pod['spec']
type NodeAffinity = NonNullable<NonNullable<Spec['affinity']>['nodeAffinity']>

const exists = (name: string, effect: string) => ({ key: `node.kubernetes.io/${name}`, operator: 'Exists', effect })
/** Daemon pods run on machines that are unreachable, cordoned or under pressure. */
const DAEMON_TOLERATIONS = [
  ...[exists('not-ready', 'NoExecute'), exists('unreachable', 'NoExecute')],
  ...['disk-pressure', 'memory-pressure', 'pid-pressure', 'unschedulable'].map((name) => exists(name, 'NoSchedule')),
]

export function newPod(set: Readonly<DaemonSet>, hash: string, machine: string): Draft<typeof Pod> {
  const draft = podFromTemplate(set, set.spec.template as PodTemplate)
  const spec = daemonPodSpec(set)
  const { affinity } = spec
  return {
    metadata: { ...draft.metadata, labels: { ...draft.metadata.labels, [REVISION_HASH]: hash } },
    spec: { ...spec, affinity: { ...affinity, nodeAffinity: pinToMachine(machine, affinity?.nodeAffinity) } },
  }
}

/** Returns the machines that should run a pod, that may keep one despite a NoSchedule taint, and that are not ready. */
export function eligibleMachines(set: Readonly<DaemonSet>, machines: readonly Readonly<Machine>[], now: Date) {
  const { nodeName, ...spec } = daemonPodSpec(set)
  const candidates = nodeName ? machines.filter(({ metadata }) => metadata.name === nodeName) : machines
  const { wanted, bearing } = machinesForDaemon({ metadata: set.metadata, spec }, candidates, now)
  const notReady = new Set(
    candidates.filter((machine) => !isMachineReady(machine)).map(({ metadata }) => metadata.name),
  )
  return { shouldRun: wanted, shouldContinueRunning: bearing, notReady }
}

/** The automatic tolerations replace the template's own for the same taints, which might be limited in time. */
export function daemonPodSpec({ spec: { template } }: Readonly<DaemonSet>): Spec {
  const { tolerations = [], hostNetwork } = template.spec ?? {}
  const added = [...DAEMON_TOLERATIONS, ...(hostNetwork ? [exists('network-unavailable', 'NoSchedule')] : [])]
  const kept = tolerations.filter((own) => !added.some(({ key, effect }) => key === own.key && effect === own.effect))
  return { ...(template.spec as Spec), tolerations: [...kept, ...added] }
}

function pinToMachine(machine: string, affinity: NodeAffinity | undefined): NodeAffinity {
  const matchFields = [{ key: 'metadata.name', operator: 'In' as const, values: [machine] }]
  return { ...affinity, requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchFields }] } }
}

/** Returns the machine that the pod is bound or pinned to. */
export function targetMachine({ spec }: Readonly<Pod>): string | undefined {
  if (spec.nodeName) return spec.nodeName
  const terms = spec.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms ?? []
  return terms[0]?.matchFields?.find(({ key }) => key === 'metadata.name')?.values?.[0]
}
