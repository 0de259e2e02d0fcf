/**
 * Models the pod runtime: one container with the image `WORKLOAD:VERSION`. The real agent code provides its volume.
 * The container of a Job completes, and one with the argument `HANG` never becomes ready.
 */
import { PersistentVolumeClaim, Pod } from '../../../crds/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { createController, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import { uidOf } from '../../../node-agent/bound-objects.ts'
import { watchClaimedVolumes } from '../../../node-agent/pods/volumes/claimed.ts'
import { elapse, kernel } from '../runtime/kernel.ts'
import type { Host, Task } from './model.ts'
import { ModeledTask } from './task.ts'

type Options = Omit<Parameters<typeof watchClaimedVolumes>[0], 'onChange'>

export const HANG = '--hang'

const CREATE_MS = 50
const STARTUP_MS = 1_000
const JOB_MS = 2_000
const RETRY = { requeueAfterMs: 2_000 }

export function modelPods(host: Host, options: Options): Runnable {
  const { client, log } = options
  const { containers } = host
  const wake = (): void => {
    volumes.sync(pods.list())
    for (const uid of [...pods.list().map(uidOf), ...containers.keys()]) controller.enqueue(uid)
  }
  const fieldSelector = fieldEquals('spec.nodeName', host.name)
  const pods = createInformer({ client, kind: Pod, fieldSelector, onChange: wake, log })
  const volumes = watchClaimedVolumes({ ...options, onChange: wake })
  const agent = kernel.current
  host.onContainerChange = () => agent.post(1, wake)
  void pods.ready.then(wake)

  async function mountClaim(pod: Readonly<Pod>): Promise<string | undefined> {
    const [claimName] = (pod.spec.volumes ?? []).flatMap((volume) => volume.persistentVolumeClaim?.claimName ?? [])
    if (claimName === undefined) return undefined
    const claim = await client.get(PersistentVolumeClaim, claimName, { namespace: pod.metadata.namespace ?? '' })
    const volume = await volumes.acquire(pod, claimName, claim)
    return 'path' in volume ? volume.path : undefined
  }

  async function start(pod: Readonly<Pod>): Promise<void> {
    const dataPath = await mountClaim(pod)
    await elapse(CREATE_MS)
    const { name } = pod.metadata
    const [container] = pod.spec.containers
    const [workload = '', version = ''] = container?.image?.split(':') ?? []
    const startupMs = container?.args?.includes(HANG) ? undefined : STARTUP_MS
    const durationMs = pod.spec.restartPolicy === 'Never' ? JOB_MS : undefined
    const onChange = (): void => host.onContainerChange?.()
    containers.set(
      uidOf(pod),
      new ModeledTask(host, { name, workload, version, dataPath, startupMs, durationMs, onChange }),
    )
  }

  const reconcile: Reconcile = async ({ name: uid }) => {
    const pod = pods.list().find((candidate) => uidOf(candidate) === uid)
    const { name = '', namespace = '', deletionTimestamp } = pod?.metadata ?? {}
    if (pod === undefined || deletionTimestamp || isTerminal(pod)) {
      containers.get(uid)?.stop()
      if (containers.get(uid)?.state === 'stopping') return DONE
      containers.delete(uid)
      volumes.release(uid)
      if (deletionTimestamp)
        await client.delete(Pod, name, { namespace, uid, graceSeconds: 0 }).catch(ignoreApiError(404, 409))
      return DONE
    }
    const { state = 'exited', completedMs } = containers.get(uid) ?? {}
    if (state === 'exited' && completedMs === undefined)
      await start(pod).catch((err: unknown) => log.warn({ err, pod: name }, 'cannot start a pod'))
    const status = planStatus(pod, containers.get(uid))
    const body = { metadata: { uid }, status }
    if (status) await client.patch(Pod, name, { namespace, subresource: 'status', type: 'merge', body })
    return containers.get(uid)?.state === 'ready' ? DONE : RETRY
  }
  const controller = createController({ name: 'pods', reconcile, workers: 8, log })
  return { name: 'pods', start: group('pods', [pods, controller]).start }
}

/** Undefined if the status is up to date. */
function planStatus({ spec, status }: Readonly<Pod>, task: Task | undefined): object | undefined {
  const ready = task?.state === 'ready'
  const phase = task?.completedMs === undefined ? 'Running' : 'Succeeded'
  const stored = status?.conditions ?? []
  const wasReady = stored.some((condition) => condition.type === 'Ready' && condition.status === 'True')
  if (ready === wasReady && (task === undefined || status?.phase === phase)) return undefined

  const types = ['Ready', 'ContainersReady']
  const lastTransitionTime = new Date().toISOString()
  const own = types.map((type) => ({ type, status: ready ? 'True' : 'False', lastTransitionTime }))
  const conditions = [...stored.filter(({ type }) => !types.includes(type)), ...own]
  if (task === undefined) return { conditions }
  const containerStatuses = spec.containers.map(({ name, image }) => ({
    name,
    image,
    imageID: image,
    ready,
    restartCount: 0,
    state: describeState(task),
  }))
  const ip = `10.244.${Math.floor(task.pid / 256)}.${task.pid % 256}`
  return { phase, conditions, containerStatuses, podIP: ip, podIPs: [{ ip }] }
}

function describeState({ startedMs, completedMs }: Task): object {
  const startedAt = new Date(startedMs).toISOString()
  if (completedMs === undefined) return { running: { startedAt } }
  return {
    terminated: { exitCode: 0, reason: 'Completed', startedAt, finishedAt: new Date(completedMs).toISOString() },
  }
}
