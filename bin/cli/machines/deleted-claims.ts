/** Protects Terminating claims from a drain on a server of release 0.4.0, which erases them when their pods stop. */

import { formatRetainCommand, isErasedWithClaim } from '../../../crds/machine/volume-directories.ts'
import { CLAIMS, PODS, VOLUMES } from '../../../lib/client/resources.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { podSources } from '../../../lib/domain/workloads/pod-sources.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import type { Session } from '../client/session.ts'

/** Throws if draining the machine would erase the data of a claim. */
export async function checkDeletedClaims(session: Session, machine: string): Promise<void> {
  if (await hasFeature(session, 'DataCopies')) return
  const effect = 'cannot check for deleted claims, which lose their data with their pods'
  await rejectErasure(session, machine).catch(warnIfForbidden(session, effect))
}

async function rejectErasure({ api, signal }: Session, machine: string): Promise<void> {
  const { items: claims } = await listObjects(api, CLAIMS, { signal })
  const deleted = claims.filter(({ metadata }) => metadata.deletionTimestamp)
  if (deleted.length === 0) return
  const { items: volumes } = await listObjects(api, VOLUMES, { signal })
  for (const { metadata, spec } of deleted) {
    const { name, namespace } = metadata
    const volume = volumes.find((each) => each.metadata.name === spec.volumeName)
    if (volume === undefined || !isErasedWithClaim(volume)) continue
    const pods = (await listObjects(api, PODS, { namespace, signal })).items.filter(isActive)
    const user = pods.find((pod) => pod.spec.nodeName === machine && podSources(pod.spec).claims.includes(name))
    if (user === undefined) continue
    const lines = [
      `pvc/${namespace}/${name} is being deleted, so evicting pod/${user.metadata.name} would erase its data`,
      `to keep the data: ${formatRetainCommand(volume.metadata.name)}`,
      `to erase it: kubectl delete pod ${user.metadata.name} -n ${namespace}`,
    ]
    throw new Error(lines.join('\n'))
  }
}
