/** The Deployment controller: keeps one ReplicaSet per template and scales them to carry out a rollout. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Selector } from '../../../crds/kind/label-selector.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import { Deployment, type Pod, ReplicaSet } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { type Informer, keyOf } from '../../../lib/client/informer.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import { findUnmountedData } from '../../../lib/domain/workloads/container-files.ts'
import { controllerUid } from '../../../lib/domain/workloads/owner-references.ts'
import { listPersistentMounts } from '../../../lib/domain/workloads/persistent-mounts.ts'
import { isOnLostMachine, isPodAvailable, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { isPodCutOff } from '../../../lib/domain/workloads/reachability.ts'
import { type Context, createWorkloadController, type Owners, type WorkloadOptions } from '../shared/controller.ts'
import { bySelector, type Source, watch } from '../shared/dependents.ts'
import { watchIsolation } from '../shared/isolation.ts'
import { isSameTemplate, POD_TEMPLATE_HASH } from '../shared/template-hash.ts'
import { type Action, findNewReplicaSet, plan } from './plan.ts'
import { replicasOf } from './sizes.ts'
import { isIntermediate } from './status.ts'

export interface DeploymentOptions extends WorkloadOptions {
  readonly machines: Source<Machine>
  readonly deployments: Owners<Deployment>
  readonly sets: Source<ReplicaSet>
  readonly pods: Pick<Informer<Pod>, 'get' | 'inGroup' | 'subscribe'>
}

export function createDeployments(options: DeploymentOptions): Runnable {
  const { deployments, pods, machines } = options
  const remainingPods = (set: Readonly<ReplicaSet>): number =>
    pods.inGroup(controllerUid, set.metadata.uid ?? '').filter(delaysRecreate).length
  const cutOffPods = (set: Readonly<ReplicaSet>): number =>
    pods
      .inGroup(controllerUid, set.metadata.uid ?? '')
      .filter((pod) => isPodCutOff(pod, machines.get) && isPodAvailable(pod)).length
  /** Recreate waits for terminating pods, which a ReplicaSet's status does not count. */
  const waitingForPod = (key: string, previous?: Readonly<Pod>): string[] => {
    const pod = pods.get(key)
    const isGone = !pod || !delaysRecreate(pod) || pod.metadata.uid !== previous?.metadata.uid
    const deployment = isGone ? findController(findController(previous, options.sets), deployments) : undefined
    const isRecreated = deployment?.spec.strategy?.type === 'Recreate' || (previous && findUnmountedData(previous))
    return deployment && isRecreated ? [keyOf(deployment)] : []
  }
  /** Whether a pod of the set has data in a `VOLUME` that the Deployment's next pod would take over. */
  const passesDataOn = (set: Readonly<ReplicaSet>, deployment: Readonly<Deployment>): boolean =>
    pods
      .inGroup(controllerUid, set.metadata.uid ?? '')
      .filter((pod) => delaysRecreate(pod) && findUnmountedData(pod))
      .some((pod) => isComposeObject(deployment) || addsPersistentMount(deployment, pod))
  return createWorkloadController<Deployment, { sets: ReplicaSet }>(options, {
    name: 'deployment',
    kind: Deployment,
    owners: deployments,
    owns: { sets: { kind: ReplicaSet, source: options.sets, ...bySelector(selectorOf) } },
    watches: [watch(pods, waitingForPod), watchIsolation<Deployment>(machines, deployments)],
    plan: (deployment, context) => {
      // The only pod must stop before its successor can have its data.
      const sets = context.sets.items
      const mustStopFirst =
        deployment.spec.replicas === 1 &&
        sets.some((set) => passesDataOn(set, deployment) && set !== findNewReplicaSet(deployment, sets))
      const { actions, ...rest } = plan({
        deployment: mustStopFirst ? withRecreate(deployment) : deployment,
        sets,
        remainingPods,
        cutOffPods,
        nowMs: context.nowMs,
      })
      const isStatusIntermediate = isIntermediate(deployment.status, rest.status)
      return {
        writes: actions.map((action) => () => apply(deployment, action, context)),
        ...rest,
        isStatusIntermediate,
      }
    },
  })
}

function addsPersistentMount({ spec }: Readonly<Deployment>, pod: Readonly<Pod>): boolean {
  const listPaths = ({ containers = [], volumes }: Partial<Pod['spec']> = {}): string[] =>
    containers.flatMap((container) => listPersistentMounts(container, volumes)).map(({ mountPath }) => mountPath)
  const mounted = listPaths(pod.spec)
  return listPaths(spec.template.spec).some((path) => !mounted.includes(path))
}

function withRecreate(deployment: Readonly<Deployment>): Deployment {
  return { ...deployment, spec: { ...deployment.spec, strategy: { type: 'Recreate' } } }
}

/** A Compose service with data is a StatefulSet, so one that is a Deployment need not wait for a lost machine. */
function delaysRecreate(pod: Readonly<Pod>): boolean {
  return !isTerminal(pod) && !(isComposeObject(pod) && isOnLostMachine(pod))
}

/** A selector copied from a ReplicaSet may name the hash label, whose value the controller replaces. */
function selectorOf({ spec: { selector } }: Readonly<Deployment>): Selector {
  const { [POD_TEMPLATE_HASH]: _hash, ...matchLabels } = selector.matchLabels ?? {}
  return { ...selector, matchLabels }
}

function findController<T>(object: Readonly<ApiObject> | undefined, owners: Source<T>): Readonly<T> | undefined {
  const reference = object?.metadata.ownerReferences?.find(({ controller }) => controller)
  return reference && owners.get(`${object?.metadata.namespace}/${reference.name}`)
}

async function apply(
  deployment: Readonly<Deployment>,
  action: Action,
  { sets, record, patchOwner }: Context<Deployment, { sets: ReplicaSet }>,
): Promise<void> {
  const recordScaling = (name: string | undefined, from: number, to: number): void => {
    const message = `Scaled ${from < to ? 'up' : 'down'} replica set ${name} from ${from} to ${to}`
    if (from !== to) record({ type: 'Normal', reason: 'ScalingReplicaSet', message })
  }
  switch (action.do) {
    case 'create': {
      const { draft } = action
      const outcome = await sets.createHashed(draft, ({ spec }) => isSameTemplate(spec.template, draft.spec.template))
      if (outcome === 'created') recordScaling(draft.metadata.name, 0, draft.spec.replicas)
      if (outcome === 'collision')
        await patchOwner({ status: { collisionCount: (deployment.status?.collisionCount ?? 0) + 1 } })
      return
    }
    case 'update':
      await sets.patch(action.set, { metadata: { annotations: action.annotations }, spec: action.spec })
      return recordScaling(action.set.metadata.name, replicasOf(action.set), action.spec.replicas)
    case 'delete':
      return sets.delete(action.set)
  }
}
