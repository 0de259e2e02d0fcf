/** Detail view of a pod. */
import type { Pod as PodObject } from '../../../../crds/kubernetes/index.ts'
import { collectionPath } from '../../../../lib/client/resources.ts'
import { Actions } from '../components/actions.tsx'
import { Explanation, ObjectLink } from '../components/explanation.tsx'
import { Graphs } from '../components/graph.tsx'
import { StateMark } from '../components/indicators.tsx'
import { Log } from '../components/log.tsx'
import { Grid, Panel } from '../components/panels.tsx'
import { TerminalLink } from '../components/terminal-link.tsx'
import { useObject } from '../data/objects.ts'
import { LogSearch } from '../history/log-search.tsx'
import { currentPeriod, PeriodPicker } from '../history/period-picker.tsx'
import { KINDS } from '../kinds.ts'
import { Metadata } from '../objects/metadata.tsx'
import { MissingObject, ObjectPage } from '../objects/object-page.tsx'
import { remove } from '../objects/remove.ts'
import { currentRoute, hrefOf } from '../router.ts'
import {
  type ContainerStatus,
  containerState,
  containersOf,
  describeLastExit,
  logsOf,
  lostState,
  stateOfPod,
} from '../workloads/containers.ts'

export function Pod() {
  const [, namespace = '', name = ''] = currentRoute.value.path
  const watched = useObject<PodObject>(collectionPath(KINDS.pod, namespace), name)
  if (watched.object) return <PodView pod={watched.object} />
  const period = currentPeriod()
  return (
    <>
      <MissingObject type={KINDS.pod} name={name} namespace={namespace} watched={watched} />
      {watched.isGone && (
        <LogSearch namespace={namespace} kind="Pod" name={name} period={period}>
          <PeriodPicker period={period} />
        </LogSearch>
      )}
    </>
  )
}

function PodView({ pod }: { readonly pod: Readonly<PodObject> }) {
  const { name, namespace = 'default', ownerReferences } = pod.metadata
  const { nodeName } = pod.spec
  const owner = ownerReferences?.find(({ controller }) => controller)
  const { object: replicaSet } = useObject(
    owner?.kind === 'ReplicaSet' ? collectionPath(KINDS.replicaSet, namespace) : undefined,
    owner?.name ?? '',
  )
  const deployment = replicaSet?.metadata.ownerReferences?.find(({ controller }) => controller)
  const deletion = owner
    ? `The pod is terminated, and ${owner.kind} ${owner.name} creates a replacement.`
    : 'The pod is terminated. It has no controller and will not be replaced.'
  const facts = {
    Workload: deployment && <ObjectLink object={{ kind: deployment.kind, namespace, name: deployment.name }} />,
    Machine: nodeName && <a href={hrefOf('machines', nodeName)}>{nodeName}</a>,
    Address: pod.status?.podIP,
  }
  return (
    <ObjectPage
      type={KINDS.pod}
      object={pod}
      state={stateOfPod(pod)}
      actions={<Actions actions={[remove(KINDS.pod, pod, deletion)]} />}
    >
      <Explanation object={pod} />
      <Panel title="Containers">
        <Grid
          columns={['Name', 'State', 'Restarts', 'Image', 'Shell']}
          rows={containersOf(pod).map((container) => cellsOf(pod, container))}
          empty="No container has been created yet."
        />
      </Panel>
      <Log subject={name} sources={logsOf(pod, true)} />
      {nodeName && (
        <Graphs
          path={`/apis/metrics.k8s.io/v1beta1/namespaces/${encodeURIComponent(namespace)}/pods/${encodeURIComponent(name)}/history`}
        />
      )}
      <Metadata object={pod} facts={facts} />
    </ObjectPage>
  )
}

function cellsOf(pod: Readonly<PodObject>, container: ContainerStatus) {
  const { name, namespace = 'default' } = pod.metadata
  const lost = lostState(pod)
  const { restartCount, image, state } = container
  return [
    container.name,
    <StateMark key="state" state={lost ?? containerState(container)} />,
    [String(restartCount), describeLastExit(container)].filter(Boolean).join(', '),
    image,
    !lost && state?.running && <TerminalLink of="pod" container={container.name} name={name} namespace={namespace} />,
  ]
}
