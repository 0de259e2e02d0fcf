/** A StatefulSet waits forever for a failed pod of an earlier template instead of replacing it. */
import type { StatefulSet } from '../../../../crds/kubernetes/index.ts'
import { REVISION_HASH } from '../../../../crds/kubernetes/well-known-keys.ts'
import { STATEFUL_SETS } from '../../../client/resources.ts'
import { follow } from '../client/follow.ts'
import { readObjectIfExists } from '../client/objects.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { type Instance, readInstances } from './instances.ts'
import { restartInstance } from './restart-instance.ts'

export const BLOCKS_ITS_SET = 'it blocks its StatefulSet'

const CONTROLLER_TIMEOUT_MS = 5_000

/** Empty until the controller has seen the current template. */
export async function findStuckPods(session: ApiSession, reference: Reference): Promise<Instance[]> {
  const set = await readStatefulSet(session, reference)
  return set && isObserved(set) ? await listOutdatedDownPods(session, reference, set) : []
}

/** For a set that was just changed. With `OnDelete` or a partition, its owner decides which pods are replaced. */
export async function restartStuckPods(session: ApiSession, reference: Reference): Promise<void> {
  const set = await follow<StatefulSet, StatefulSet | undefined>(session, {
    subject: formatReference(reference),
    read: () => readStatefulSet(session, reference),
    check: (latest) => (isObserved(latest) ? latest : undefined),
    timeoutMs: CONTROLLER_TIMEOUT_MS,
    onTimeout: (latest) => latest,
    onDeleted: () => undefined,
  })
  const strategy = set?.spec.updateStrategy
  if (set === undefined || strategy?.type === 'OnDelete' || strategy?.rollingUpdate?.partition) return
  if (!isObserved(set)) {
    session.out.note('warning: the controller has not seen the change yet, so no failed pod was restarted')
    session.out.note(`if one stays down, run: flotilla restart pod/NAME -n ${set.metadata.namespace}`)
    return
  }
  for (const pod of await listOutdatedDownPods(session, reference, set))
    await restartInstance(session, pod, BLOCKS_ITS_SET)
}

async function listOutdatedDownPods(session: ApiSession, reference: Reference, set: StatefulSet): Promise<Instance[]> {
  const updateRevision = set.status?.updateRevision
  if (!updateRevision) return []
  const pods = await readInstances(session, [reference])
  return pods.filter(({ isDown, labels }) => isDown && labels[REVISION_HASH] !== updateRevision)
}

async function readStatefulSet({ api, signal }: ApiSession, reference: Reference): Promise<StatefulSet | undefined> {
  const { name, namespace } = reference
  return await readObjectIfExists(api, STATEFUL_SETS, name, { namespace, signal })
}

function isObserved({ metadata, status }: StatefulSet): boolean {
  return status?.observedGeneration === metadata.generation
}
