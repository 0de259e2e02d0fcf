/** Reads the objects that the image commands work with. */
import type { LoadedImage } from '../../../crds/image/loaded-image.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { LOADED_IMAGES, MACHINES, PODS, UNITS, WORKLOAD_TYPES } from '../../../lib/client/resources.ts'
import { type ImageUser, toImageUser } from '../../../lib/domain/images/usage.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { readMachineInfo, requireSupportedServer } from '../../../lib/domain/operations/client/fleet-info.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { type Permission, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import type { Session } from '../client/session.ts'

const CONFIRMATION_TIMEOUT_MS = 30_000

export async function listMachines({ api, signal }: Session): Promise<readonly Machine[]> {
  return (await listObjects(api, MACHINES, { signal })).items
}

export async function listRecords({ api, signal }: Session): Promise<readonly LoadedImage[]> {
  return (await listObjects(api, LOADED_IMAGES, { signal })).items
}

/** Lists the architectures of the machines that can run pods, in Docker's spelling. */
export async function fleetArchitectures(session: Session): Promise<string[]> {
  const machines = (await readMachineInfo(session)).filter(({ hasDocker }) => hasDocker)
  return [...new Set(machines.flatMap(({ architecture }) => architecture ?? []))].toSorted()
}

/** Rejects with the missing permissions, and names the alternative for the user of one namespace. */
export async function requireFleetImages(
  session: Session,
  verbs: readonly string[],
  more: readonly Permission[] = [],
): Promise<void> {
  await requireSupportedServer(session)
  const { group, plural: resource } = LOADED_IMAGES
  const permissions = [
    ...['list', ...verbs].map((verb) => ({ verb, group, resource })),
    { verb: 'list', group, resource: MACHINES.plural },
    ...more,
  ]
  await requirePermissions(session, permissions, 'for the images of one namespace, pass -n NAMESPACE')
}

/** Lists the objects that use images. Unlike the status of a LoadedImage, this is current, but omits the history. */
export async function listImageUsers({ api, signal }: Session, namespace?: string): Promise<ImageUser[]> {
  const types = [...WORKLOAD_TYPES, PODS, ...(namespace === undefined ? [UNITS] : [])]
  const lists = await Promise.all(types.map((type) => listObjects(api, type, { namespace, signal })))
  return lists.flatMap(({ items }) => items).map(toImageUser)
}

/** Waits while a Ready machine is `isPending`. Returns the machines that still are, Ready or not. */
export async function awaitMachines(session: Session, isPending: (machine: Machine) => boolean): Promise<Machine[]> {
  return await follow(session, {
    subject: 'the machines',
    read: async () => (await listMachines(session)).filter(isPending),
    check: (pending) => (pending.some(isMachineReady) ? undefined : pending),
    timeoutMs: scaledTimeout(CONFIRMATION_TIMEOUT_MS),
    onTimeout: (pending) => pending,
  })
}
