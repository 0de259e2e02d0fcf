/** deployment: owns the ReplicaSets of Deployments. Reads ReplicaSets and Pods; the pods themselves are the sets' affair. */
import type { Logger } from 'pino'
import { Deployment, type Pod, ReplicaSet } from '../../../crds/core/index.ts'
import { unlessChanged } from '../../../lib/api-error.ts'
import type { ApiWriter } from '../../../lib/client.ts'
import { type Clock, systemClock } from '../../../lib/clock.ts'
import { createController, DONE, type Reconcile } from '../../../lib/controller.ts'
import type { EventRecorder } from '../../../lib/events.ts'
import type { Informer } from '../../../lib/informer.ts'
import { group, type Runnable } from '../../../lib/runnable.ts'
import { createMutationCache, type MutationCache } from '../../mutation-cache.ts'
import { controllerUid, ownerReference } from '../../owner-references.ts'
import { isTerminal } from '../../pod-state.ts'
import { followOwned } from '../shared/follow-owned.ts'
import { familyOf } from '../shared/pods.ts'
import { type Action, hashFor, plan, REVISION } from './plan.ts'
import { replicasOf } from './sizes.ts'

export interface DeploymentOptions {
  readonly client: Pick<ApiWriter, 'create' | 'delete' | 'patch'>
  readonly deployments: Pick<Informer<Deployment>, 'get' | 'list' | 'subscribe'>
  readonly sets: Pick<Informer<ReplicaSet>, 'get' | 'list' | 'subscribe'>
  readonly pods: Pick<Informer<Pod>, 'inGroup'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly clock?: Clock
}

const WORKERS = 4

export function createDeployments(options: DeploymentOptions): Runnable {
  const { deployments, sets, pods, log, clock = systemClock } = options
  const newest = createMutationCache(sets, controllerUid, clock)
  const podsLeft = (set: Readonly<ReplicaSet>): number =>
    pods.inGroup(familyOf, set.metadata.uid ?? '').filter((pod) => !isTerminal(pod)).length
  const reconcile: Reconcile = async ({ name }, { signal }) => {
    const deployment = deployments.get(name)
    if (deployment === undefined) return DONE
    const own = newest.childrenOf(deployment.metadata.uid ?? '')
    const { actions, againAfterMs } = plan({ deployment, sets: own, podsLeft, nowMs: clock.now().getTime() })
    for (const action of actions) await apply(options, deployment, action, newest, signal)
    return againAfterMs === undefined ? DONE : { requeueAfterMs: againAfterMs }
  }
  const controller = createController({ name: 'deployment', reconcile, log, clock, workers: WORKERS })
  const { enqueue } = controller
  return group('deployment', [controller, followOwned({ owners: deployments, owned: sets, newest, enqueue })])
}

async function apply(
  { client, events }: DeploymentOptions,
  deployment: Readonly<Deployment>,
  action: Action,
  newest: MutationCache<ReplicaSet>,
  signal: AbortSignal,
): Promise<void> {
  const { name, namespace = '', resourceVersion } = deployment.metadata
  const say = (message: string) => events.record(deployment, { type: 'Normal', reason: 'ScalingReplicaSet', message })
  if (action.do === 'create') {
    newest.learn(await client.create(ReplicaSet, setFor(deployment, action), { namespace, signal }))
    return say(`Scaled up replica set ${action.name} from 0 to ${action.replicas}`)
  }
  if (action.do === 'report') {
    const { status, revision } = action
    if (revision !== undefined && deployment.metadata.annotations?.[REVISION] !== revision) {
      const body = { metadata: { resourceVersion, annotations: { [REVISION]: revision } } }
      await client.patch(Deployment, name, { namespace, type: 'merge', body, signal })
    }
    await client.patch(Deployment, name, { namespace, type: 'merge', subresource: 'status', body: { status }, signal })
    return
  }
  const { set } = action
  const { uid = '' } = set.metadata
  if (action.do === 'delete')
    return void (await unlessChanged(() => client.delete(ReplicaSet, set.metadata.name, { namespace, uid, signal })))
  const { replicas, annotations } = action
  const body = { metadata: { resourceVersion: set.metadata.resourceVersion, annotations }, spec: { replicas } }
  newest.learn(await client.patch(ReplicaSet, set.metadata.name, { namespace, type: 'merge', body, signal }))
  const before = replicasOf(set)
  if (before !== replicas)
    say(`Scaled ${before < replicas ? 'up' : 'down'} replica set ${set.metadata.name} from ${before} to ${replicas}`)
}

/** The hash in names and labels keeps the pods of one template apart from those of the next. */
function setFor(deployment: Readonly<Deployment>, { name, replicas, annotations }: Extract<Action, { do: 'create' }>) {
  const { template, selector, minReadySeconds } = deployment.spec
  const hash = { 'pod-template-hash': hashFor(deployment) }
  const labels = { ...template.metadata?.labels, ...hash }
  return {
    metadata: { name, labels, annotations: { ...annotations }, ownerReferences: [ownerReference(deployment)] },
    spec: {
      replicas,
      ...(minReadySeconds !== undefined && { minReadySeconds }),
      selector: { ...selector, matchLabels: { ...selector.matchLabels, ...hash } },
      template: { ...template, metadata: { ...template.metadata, labels } },
    },
  }
}
