/** The pod that a DaemonSet makes for a machine: the scheduler can put it nowhere else. Pure. */
import type { DaemonSet, Pod } from '../../../crds/core/index.ts'
import type { Draft } from '../../../lib/client.ts'
import { type PodTemplate, podFrom } from '../shared/pods.ts'
import { HASH } from '../shared/revisions.ts'

type Spec = Pod['spec']
type NodeAffinity = NonNullable<NonNullable<Spec['affinity']>['nodeAffinity']>

const exists = (name: string, effect: string) => ({ key: `node.kubernetes.io/${name}`, operator: 'Exists', effect })
/** It stays where others leave, and comes where others are kept away. */
const BORNE = [
  ...[exists('not-ready', 'NoExecute'), exists('unreachable', 'NoExecute')],
  ...['disk-pressure', 'memory-pressure', 'pid-pressure', 'unschedulable'].map((name) => exists(name, 'NoSchedule')),
]

export function podFor(set: Readonly<DaemonSet>, hash: string, machine: string): Draft<typeof Pod> {
  const draft = podFrom(set, set.spec.template as PodTemplate)
  const spec = specFor(set)
  const { affinity } = spec
  return {
    metadata: { ...draft.metadata, labels: { ...draft.metadata.labels, [HASH]: hash } },
    spec: { ...spec, affinity: { ...affinity, nodeAffinity: onlyOn(machine, affinity?.nodeAffinity) } },
  }
}

/** What its pods ask of any machine. */
export function specFor({ spec: { template } }: Readonly<DaemonSet>): Spec {
  const { tolerations = [], hostNetwork } = template.spec ?? {}
  const own = [...BORNE, ...(hostNetwork ? [exists('network-unavailable', 'NoSchedule')] : [])]
  return { ...(template.spec as Spec), tolerations: [...tolerations, ...own] }
}

function onlyOn(machine: string, affinity: NodeAffinity | undefined): NodeAffinity {
  const matchFields = [{ key: 'metadata.name', operator: 'In' as const, values: [machine] }]
  return { ...affinity, requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchFields }] } }
}

/** The machine that it is on, or is made for. */
export function machineFor({ spec }: Readonly<Pod>): string | undefined {
  if (spec.nodeName) return spec.nodeName
  const terms = spec.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms ?? []
  return terms[0]?.matchFields?.find(({ key }) => key === 'metadata.name')?.values?.[0]
}
