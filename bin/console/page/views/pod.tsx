/** Detail view of a pod. */
import type { Pod as PodObject } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { explainPod } from '../../../cli/why/why-pod.ts'
import { type Action, Actions } from '../components/actions.tsx'
import { EditLink } from '../components/edit-link.tsx'
import { Events } from '../components/events.tsx'
import { Explanation } from '../components/explanation.tsx'
import { Graphs } from '../components/graph.tsx'
import { Empty, pluralize, StateMark } from '../components/indicators.tsx'
import { Log } from '../components/log.tsx'
import { PlacementFixes, usePlacement } from '../components/placement.tsx'
import { Title } from '../components/shell.tsx'
import { TerminalLink } from '../components/terminal-link.tsx'
import { call } from '../data/api.ts'
import { useObject } from '../data/objects.ts'
import { currentRoute, hrefOf, navigate } from '../router.ts'
import {
  type ContainerStatus,
  containerState,
  containersOf,
  describeLastExit,
  logsOf,
  podPath,
} from '../workloads/containers.ts'
import { collectionOf, type Workload, workloadKind } from '../workloads/workloads.ts'
import './one.css'

export function Pod() {
  const [, namespace = '', name = ''] = currentRoute.value.path
  const path = `/api/v1/namespaces/${encodeURIComponent(namespace)}/pods`
  const { object: pod, isGone, refusal } = useObject<PodObject>(path, name)
  if (pod) return <PodView pod={pod} />
  return (
    <>
      <Title title={name} />
      {isGone && (
        <Empty commands={refusal ? [] : [`kubectl get pods -n ${namespace}`]}>
          {refusal ? refusal.message : 'Pod not found. To list pods, run:'}
        </Empty>
      )}
    </>
  )
}

function PodView({ pod }: { readonly pod: Readonly<PodObject> }) {
  const { name, namespace = 'default', uid } = pod.metadata
  const { nodeName } = pod.spec
  const { object: machine, isGone } = useObject<Machine>(
    nodeName ? '/apis/flotilla.dev/v1/machines' : undefined,
    nodeName ?? '',
  )
  const placement = usePlacement(nodeName ? undefined : pod)
  return (
    <>
      <Title title={name}>
        <span class="quiet">in {namespace}</span>
        <OwnerLink pod={pod} />
        <Actions actions={[remove(pod)]} />
        <EditLink group="" resource="pods" name={name} namespace={namespace} />
      </Title>
      {(!nodeName || machine || isGone) && (
        <Explanation of={name} told={explainPod({ pod, machine, diagnosis: placement.diagnosis })}>
          <PlacementFixes placement={placement} />
        </Explanation>
      )}
      <ul class="cards" aria-label="Containers">
        {containersOf(pod).map((container) => (
          <Container key={container.name} pod={pod} container={container} />
        ))}
      </ul>
      <Log of={name} sources={logsOf(pod, true)} />
      {nodeName && (
        <Graphs
          path={`/apis/metrics.k8s.io/v1beta1/namespaces/${encodeURIComponent(namespace)}/pods/${encodeURIComponent(name)}/history`}
        />
      )}
      <details>
        <summary>Events</summary>
        <Events kind="Pod" name={name} uid={uid} namespace={namespace} />
      </details>
    </>
  )
}

function Container({ pod, container }: { readonly pod: Readonly<PodObject>; readonly container: ContainerStatus }) {
  const { name, namespace = 'default' } = pod.metadata
  const { restartCount, image, state } = container
  return (
    <li>
      <b>{container.name}</b> <StateMark state={containerState(container)} />{' '}
      {state?.running && <TerminalLink of="pod" container={container.name} name={name} namespace={namespace} />}
      <div class="quiet">
        {image}
        {restartCount > 0 &&
          `; ${[pluralize(restartCount, 'restart'), describeLastExit(container)].filter(Boolean).join(', ')}`}
      </div>
    </li>
  )
}

/** Links to the pod's controller, or to the Deployment if that is a ReplicaSet. */
function OwnerLink({ pod }: { readonly pod: Readonly<PodObject> }) {
  const { namespace = 'default', ownerReferences } = pod.metadata
  const controllerRef = ownerReferences?.find(({ controller }) => controller)
  const replicaSets = workloadKind('ReplicaSet')
  const isSet = controllerRef?.kind === 'ReplicaSet' && replicaSets
  const { object: set } = useObject<Workload>(
    isSet ? collectionOf(replicaSets, namespace) : undefined,
    controllerRef?.name ?? '',
  )
  const owner = set?.metadata.ownerReferences?.find(({ controller }) => controller) ?? controllerRef
  if (owner === undefined) return null
  const text = `owned by ${owner.kind} ${owner.name}`
  if (workloadKind(owner.kind) === undefined) return <span class="quiet">{text}</span>
  return <a href={hrefOf('workloads', owner.kind.toLowerCase(), namespace, owner.name)}>{text}</a>
}

function remove(pod: Readonly<PodObject>): Action {
  const { name, namespace, ownerReferences } = pod.metadata
  const controllerRef = ownerReferences?.find(({ controller }) => controller)
  return {
    title: 'Delete',
    of: name,
    effect: controllerRef
      ? `The pod is terminated, and ${controllerRef.kind} ${controllerRef.name} creates a replacement.`
      : 'The pod is terminated. It has no controller and will not be replaced.',
    wish: { verb: 'delete', group: '', resource: 'pods', name, namespace },
    isDangerous: true,
    run: async () => {
      await call('DELETE', podPath(pod))
      navigate(hrefOf('pods'))
    },
  }
}
