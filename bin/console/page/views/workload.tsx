/** Detail view of a workload, with its pods and their merged logs. */
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { type Action, Actions } from '../components/actions.tsx'
import { EditLink } from '../components/edit-link.tsx'
import { Events } from '../components/events.tsx'
import { Empty, StateMark } from '../components/indicators.tsx'
import { Log } from '../components/log.tsx'
import { ReplicaInput } from '../components/replica-input.tsx'
import { Title } from '../components/shell.tsx'
import { call, patch } from '../data/api.ts'
import { useObject, useObjects } from '../data/objects.ts'
import { type State, urgencyOf } from '../format/states.ts'
import { currentRoute, hrefOf, navigate } from '../router.ts'
import { containerState, containersOf, logsOf } from '../workloads/containers.ts'
import {
  collectionOf,
  problemConditions,
  selectorText,
  type WorkloadKind,
  type Workload as WorkloadObject,
  workloadKind,
  workloadState,
} from '../workloads/workloads.ts'
import './one.css'

export function Workload() {
  const [, kind = '', namespace = '', name = ''] = currentRoute.value.path
  const known = workloadKind(kind)
  const { object, isGone, refusal } = useObject<WorkloadObject>(known && collectionOf(known, namespace), name)
  const selector = object?.spec.selector
  const { items: pods } = useObjects<Pod>(
    selector &&
      `/api/v1/namespaces/${encodeURIComponent(namespace)}/pods?labelSelector=${encodeURIComponent(selectorText(selector))}`,
  )
  if (object === undefined || known === undefined)
    return (
      <>
        <Title title={name} />
        {(isGone || !known) && <Empty>{refusal?.message ?? `There is no ${known?.kind ?? kind} ${name}.`}</Empty>}
      </>
    )
  const { group, resource } = known
  return (
    <>
      <Title title={name}>
        <StateMark state={workloadState(object)} />
        <span class="quiet">
          {known.kind} in {namespace}
        </span>
        <Actions actions={actionsOf(known, object)} />
        <EditLink group={group} resource={resource} name={name} namespace={namespace} />
      </Title>
      {problemConditions(object).map((problem) => (
        <p class="failure" key={problem}>
          {problem}
        </p>
      ))}
      <Pods pods={pods ?? []} />
      <Log of={name} sources={pods?.flatMap((pod) => logsOf(pod, false))} />
      <details>
        <summary>Events</summary>
        <Events kind={known.kind} uid={object.metadata.uid} name={name} namespace={namespace} />
      </details>
    </>
  )
}

/** A pod's state is that of its least healthy container. */
function stateOf(pod: Pod): State {
  const [worst] = containersOf(pod)
    .map(containerState)
    .toSorted((one, other) => urgencyOf(one) - urgencyOf(other))
  return (
    worst ?? { word: pod.spec.nodeName ? 'starting' : 'not placed', tone: pod.spec.nodeName ? 'working' : 'broken' }
  )
}

function Pods({ pods }: { readonly pods: readonly Pod[] }) {
  const urgent = pods
    .map((pod) => ({ pod, state: stateOf(pod) }))
    .toSorted((one, other) => urgencyOf(one.state) - urgencyOf(other.state))
  return (
    <ul class="cards" aria-label="Pods">
      {urgent.map(({ pod: { metadata, spec }, state }) => (
        <li key={metadata.uid}>
          <a href={hrefOf('pods', metadata.namespace ?? '', metadata.name)}>{metadata.name}</a>{' '}
          <StateMark state={state} /> <span class="quiet">{spec.nodeName}</span>
        </li>
      ))}
    </ul>
  )
}

function actionsOf(
  known: WorkloadKind,
  { metadata: { name, namespace = '' }, spec }: WorkloadObject,
): readonly Action[] {
  const { group, resource, isRestartable, isScalable } = known
  const path = `${collectionOf(known, namespace)}/${encodeURIComponent(name)}`
  const permission = { group, resource, name, namespace }
  const wanted = { replicas: spec.replicas ?? 1 }
  const restart: Action = {
    title: 'Restart',
    of: name,
    wish: { ...permission, verb: 'patch' },
    effect: 'The pods are replaced in a rolling restart.',
    run: () => patch(path, { spec: { template: { metadata: { annotations: { [RESTARTED_AT]: nowText() } } } } }),
  }
  const scale: Action = {
    title: 'Scale',
    of: name,
    wish: { ...permission, verb: 'patch' },
    effect: <ReplicaInput path={path} now={wanted.replicas} wish={wanted} />,
    run: () => patch(path, { spec: { replicas: wanted.replicas } }),
  }
  const remove: Action = {
    title: 'Delete',
    of: name,
    wish: { ...permission, verb: 'delete' },
    isDangerous: true,
    effect: 'The workload and all its pods are deleted. To undo this, you must apply it again.',
    run: async () => {
      await call('DELETE', path, { body: { propagationPolicy: 'Background' } })
      navigate(hrefOf('pods'))
    },
  }
  return [...(isRestartable ? [restart] : []), ...(isScalable ? [scale] : []), remove]
}

/** The annotation that `kubectl rollout restart` sets. */
const RESTARTED_AT = 'kubectl.kubernetes.io/restartedAt'

function nowText(): string {
  return new Date().toISOString().replace(/\.\d+Z$/, 'Z')
}
