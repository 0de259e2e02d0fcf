/** Finds the volumes that depend on one machine. */

import { claimKeyOf } from '../../../controllers/persistent-volumes/matching.ts'
import { claimNames } from '../../../controllers/scheduler/volume-claims.ts'
import type { PersistentVolume, Pod } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { isReachableFrom } from '../../../crds/machine/volume-affinity.ts'
import { directoryMachine, isToBeRemoved } from '../../../crds/machine/volume-directories.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import { listObjects } from '../client/objects.ts'
import { MACHINES, PODS, VOLUMES } from '../client/resources.ts'
import type { Session } from '../client/session.ts'

async function listVolumes({ api, signal }: Pick<Session, 'api' | 'signal'>): Promise<readonly PersistentVolume[]> {
  return (await listObjects(api, VOLUMES, { signal })).items as unknown as readonly PersistentVolume[]
}

export interface LocalVolume {
  readonly name: string
  /** `NAMESPACE/NAME`; absent if the volume has never been claimed. */
  readonly claim?: string | undefined
}

/** The volumes whose only copy is on this machine. Undefined if the user may not list volumes. */
export async function volumesOnlyOn(
  session: Pick<Session, 'api' | 'signal'>,
  name: string,
): Promise<LocalVolume[] | undefined> {
  const { api, signal } = session
  try {
    const volumes = await listVolumes(session)
    const byPath = volumes.filter(({ spec }) => spec.local ?? (spec.hostPath && spec.claimRef))
    const machines =
      byPath.length === 0 ? [] : ((await listObjects(api, MACHINES, { signal })).items as unknown as readonly Machine[])
    const machine = machines.find(({ metadata }) => metadata.name === name)
    const isPinned = (volume: PersistentVolume) => volume.spec.nodeAffinity?.required !== undefined
    const used = byPath.every(isPinned) ? new Set() : await claimsUsedOn(session, name)
    const isHere = (volume: PersistentVolume) => {
      if (!byPath.includes(volume)) return directoryMachine(volume) === name && !isToBeRemoved(volume)
      return isPinned(volume) ? machine !== undefined && isReachableFrom(volume, machine) : used.has(claimKeyOf(volume))
    }
    return volumes.filter(isHere).map((volume) => ({ name: volume.metadata.name, claim: claimKeyOf(volume) }))
  } catch (error) {
    if (isApiError(error, 403)) return undefined
    throw error
  }
}

/** A hostPath volume without node affinity has its files wherever its pods run. */
async function claimsUsedOn({ api, signal }: Pick<Session, 'api' | 'signal'>, machine: string): Promise<Set<string>> {
  const { items } = await listObjects(api, PODS, { fieldSelector: fieldEquals('spec.nodeName', machine), signal })
  const pods = items as unknown as readonly Pod[]
  return new Set(pods.flatMap((pod) => claimNames(pod).map((name) => `${pod.metadata.namespace}/${name}`)))
}
