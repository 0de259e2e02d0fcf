/** A Job that fails at its first counted failure, and ignores disruptions. */
import * as assert from 'uvu/assert'
import { Job, Pod } from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import type { WatchEvent } from '../../../lib/client/watch.ts'
import { findDisruptionTarget } from '../../../lib/domain/workloads/disruption-target.ts'
import { until } from '../until.ts'

export interface DisruptedJob {
  /** Waits for a running pod other than `previous`. */
  runningPod(previous?: Pod): Promise<Pod>
  /** Waits until another pod runs, and checks that `pod` was marked with `reason` and not counted. */
  assertReplaced(pod: Pod, reason: string): Promise<void>
}

const IN_DEFAULT = { namespace: 'default' }

export async function createDisruptedJob(admin: ApiClient, name: string, podSpec: object): Promise<DisruptedJob> {
  const spec = {
    backoffLimit: 0,
    podFailurePolicy: { rules: [{ action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget' }] }] },
    template: { spec: { ...podSpec, restartPolicy: 'Never' } },
  }
  await admin.create(Job, { metadata: { name }, spec: spec as never }, IN_DEFAULT)

  function runningPod(previous?: Pod): Promise<Pod> {
    const find = async () => {
      const { items } = await admin.list(Pod, { ...IN_DEFAULT, labelSelector: `job-name=${name}` })
      const others = items.filter(
        ({ metadata }) => !metadata.deletionTimestamp && metadata.uid !== previous?.metadata.uid,
      )
      return others.find(({ status }) => status?.phase === 'Running')
    }
    return until(find, { what: `a new pod of Job ${name} runs`, timeoutMs: 60_000 })
  }
  return {
    runningPod,
    async assertReplaced(pod, reason) {
      await runningPod(pod)
      assert.is(await readFirstReason(admin, pod), reason)
      assert.not((await admin.get(Job, name, IN_DEFAULT)).status?.failed)
    },
  }
}

/** Replays the changes since this version of the pod, which may be gone, until one has the condition. */
async function readFirstReason(admin: ApiClient, { metadata }: Pod): Promise<string> {
  const { name, resourceVersion = '' } = metadata
  let reason: string | undefined
  const onEvent = ({ object }: WatchEvent) => {
    reason ??= findDisruptionTarget((object as Pod).status)?.reason
  }
  const stop = new AbortController()
  const options = { ...IN_DEFAULT, fieldSelector: `metadata.name=${name}`, resourceVersion, signal: stop.signal }
  const watching = admin.watch(Pod, { ...options, onEvent }).catch(() => undefined)
  try {
    return await until(() => reason, { what: `pod ${name} has DisruptionTarget` })
  } finally {
    stop.abort()
    await watching
  }
}
