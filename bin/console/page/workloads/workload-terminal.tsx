/** The link to a terminal in one of a workload's running containers. */

import { selects } from '../../../../crds/kind/label-selector.ts'
import { isComposeObject, isServiceObject } from '../../../../crds/kubernetes/compose-labels.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { collectionPath } from '../../../../lib/client/resources.ts'
import { TerminalLink } from '../components/terminal-link.tsx'
import { useObjects } from '../data/objects.ts'
import { isPermitted } from '../data/permissions.ts'
import { KINDS } from '../kinds.ts'
import { lostState } from './containers.ts'
import type { Workload } from './workloads.ts'

const DEFAULT_CONTAINER = 'kubectl.kubernetes.io/default-container'

/** Empty for a user who cannot open a terminal. One watch serves all workloads of the namespace. */
export function useTerminalPods(namespace: string | undefined): readonly Pod[] {
  const mayExec = isPermitted({ verb: 'get', group: '', resource: 'pods/exec', namespace })
  return useObjects<Pod>(mayExec ? collectionPath(KINDS.pod, namespace) : undefined).items ?? []
}

export function WorkloadTerminal({ workload, pods }: { readonly workload: Workload; readonly pods: readonly Pod[] }) {
  const { selector } = workload.spec
  const pod = selector && pods.find((each) => selects(selector, each.metadata.labels ?? {}) && isUsable(each))
  if (pod === undefined) return null
  const { name, namespace = 'default' } = pod.metadata
  return <TerminalLink of="pod" name={name} namespace={namespace} container={findMainContainer(pod)} />
}

function isUsable(pod: Pod): boolean {
  const isOneOff = isComposeObject(pod) && !isServiceObject(pod)
  const main = pod.status?.containerStatuses?.find(({ name }) => name === findMainContainer(pod))
  return main?.state?.running !== undefined && !isOneOff && !pod.metadata.deletionTimestamp && !lostState(pod)
}

function findMainContainer({ metadata, spec }: Pod): string {
  return metadata.annotations?.[DEFAULT_CONTAINER] ?? spec.containers[0]?.name ?? ''
}
