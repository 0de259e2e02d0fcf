/**
 * Starts a Compose service again that failed while the fleet had displaced another service of its project. Clients crash
 * when their database moves, or starts after them, and under Compose neither would have happened.
 */

import { MACHINE_LEASES } from '../../crds/group.ts'
import { DISPLACEMENT } from '../../crds/keys/compose.ts'
import { DisplacementJson } from '../../crds/keys/json/compose.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { selects } from '../../crds/kind/label-selector.ts'
import { isServiceObject } from '../../crds/kubernetes/compose-labels.ts'
import { Deployment, Job, type Lease, Namespace, type Pod, StatefulSet } from '../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { type ControllerDeps, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { startExitedPatch } from '../../lib/domain/workloads/exits.ts'
import { controllerUid } from '../../lib/domain/workloads/owner-references.ts'
import { sameJson } from '../../lib/encoding/same-json.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { withWatches } from '../workloads/shared/controller.ts'
import { watch } from '../workloads/shared/dependents.ts'
import { type Displacement, plan, type Restart, type Service } from './plan.ts'

interface Options extends ControllerDeps {
  readonly client: Pick<ApiClient, 'get' | 'patch'>
  readonly pods: Informer<Pod>
  readonly deployments: Informer<Deployment>
  readonly statefulSets: Informer<StatefulSet>
  readonly jobs: Informer<Job>
  readonly leases: Pick<Informer<Lease>, 'get'>
}

function projectNamespace(object: Readonly<ApiObject> | undefined): string | undefined {
  return object && isServiceObject(object) ? object.metadata.namespace : undefined
}

export function createComposeRecovery(options: Options): Runnable {
  const { client, pods, deployments, statefulSets, jobs, leases, log, clock = systemClock } = options
  /** By namespace. Only the leader writes the record, so it is read once. */
  const records = new Map<string, Displacement | undefined>()
  const findLastHeartbeat = (machine: string) => leases.get(`${MACHINE_LEASES}/${machine}`)?.spec?.renewTime

  const reconcile: Reconcile = async ({ name: namespace }, { signal }) => {
    const services = listServices(namespace, options)
    if (services.length === 0) {
      records.delete(namespace)
      return DONE
    }
    if (!records.has(namespace)) {
      const stored = await client.get(Namespace, namespace, { signal }).catch(ignoreApiError(404))
      records.set(namespace, DisplacementJson.read(stored))
    }
    const recorded = records.get(namespace)
    const nowMs = clock.now().getTime()
    const { displacement, restarts, requeueAfterMs } = plan({
      services,
      displacement: recorded,
      findLastHeartbeat,
      nowMs,
    })
    if (!sameJson(displacement, recorded)) {
      const body = { metadata: { annotations: { [DISPLACEMENT]: JSON.stringify(displacement) } } }
      await client.patch(Namespace, namespace, { type: 'merge', body, signal })
      records.set(namespace, displacement)
    }
    await Promise.all(restarts.map((restart) => startAgain(restart, options, signal)))
    return requeueAfterMs === undefined ? DONE : { requeueAfterMs }
  }
  const controller = createController({ name: 'compose-recovery', reconcile, log, clock })
  const sources = [pods, deployments, statefulSets, jobs] as Informer<ApiObject>[]
  const toKeys = (object: Readonly<ApiObject> | undefined): string[] => [projectNamespace(object) ?? []].flat()
  const watches = sources.map((source) => watch(source, (key, previous) => toKeys(source.get(key) ?? previous)))
  return withWatches(controller, watches, () => sources.flatMap((source) => source.list().flatMap(toKeys)))
}

function listServices(namespace: string, { pods, deployments, statefulSets, jobs }: Options): Service[] {
  const owned = pods.inGroup(projectNamespace, namespace).filter(controllerUid)
  const workloads = [
    ...deployments.inGroup(projectNamespace, namespace),
    ...statefulSets.inGroup(projectNamespace, namespace),
    ...jobs.inGroup(projectNamespace, namespace),
  ]
  return workloads.map((workload) => ({
    workload,
    pods: owned.filter(({ metadata }) => selects(workload.spec.selector ?? {}, metadata.labels ?? {})),
  }))
}

async function startAgain(
  { workload, exits }: Restart,
  { client, events }: Options,
  signal: AbortSignal,
): Promise<void> {
  const { name, namespace = '' } = workload.metadata
  const kind = [Deployment, StatefulSet].find((each) => each.kind === workload.kind) ?? Job
  await client.patch(kind, name, { namespace, type: 'merge', body: startExitedPatch(exits), signal })
  const message = 'Starting the service again: it failed while another service of its project was displaced'
  events.record(workload, { type: 'Normal', reason: 'StartedAgain', message })
}
