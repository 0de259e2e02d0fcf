/** Reads the objects that the image commands work with. */
import type { LoadedImage } from '../../../crds/image/loaded-image.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { waitFor } from '../../../lib/async/wait-for.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { LOADED_IMAGES, MACHINES, PODS, UNITS, WORKLOAD_TYPES } from '../../../lib/client/resources.ts'
import { lacksDocker } from '../../../lib/images/holders.ts'
import { type ImageUser, toImageUser } from '../../../lib/images/usage.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { isMachineReady } from '../../../lib/workloads/machine-state.ts'
import { listObjects } from '../client/objects.ts'
import type { Session } from '../client/session.ts'

export const SERVER_TOO_OLD = 'the API server is too old to keep track of loaded images; run "flotilla upgrade"'

const CONFIRMATION_TIMEOUT_MS = 30_000
const POLL_MS = 100

export async function listMachines({ api, signal }: Session): Promise<readonly Machine[]> {
  return (await listObjects(api, MACHINES, { signal })).items as Machine[]
}

/** Rejects with `ApiError` 404 if the server predates the kind. */
export async function listRecords({ api, signal }: Session): Promise<readonly LoadedImage[]> {
  return (await listObjects(api, LOADED_IMAGES, { signal })).items as LoadedImage[]
}

export async function requireRecords(session: Session): Promise<readonly LoadedImage[]> {
  const records = await listRecords(session).catch(ignoreApiError(404))
  if (records === undefined) throw new Error(SERVER_TOO_OLD)
  return records
}

/** Of the machines that can run pods, in Docker's spelling. */
export async function fleetArchitectures(session: Session): Promise<string[]> {
  const machines = (await listMachines(session)).filter((machine) => !lacksDocker(machine))
  return [...new Set(machines.flatMap(({ status }) => status?.architecture ?? []))].toSorted()
}

/** Current, unlike the status of a LoadedImage, but without the history. Omits the kinds that the user may not list. */
export async function listImageUsers({ api, signal }: Session): Promise<ImageUser[]> {
  const lists = await Promise.all(
    [...WORKLOAD_TYPES, PODS, UNITS].map((type) => listObjects(api, type, { signal }).catch(ignoreApiError(403))),
  )
  return lists.flatMap((list) => list?.items ?? []).map(toImageUser)
}

/** Waits while a Ready machine is `isPending`. Returns the machines that still are, Ready or not. */
export async function awaitMachines(session: Session, isPending: (machine: Machine) => boolean): Promise<Machine[]> {
  const timeoutMs = scaledTimeout(CONFIRMATION_TIMEOUT_MS)
  const deadlineMs = performance.now() + timeoutMs
  const check = async (): Promise<Machine[] | undefined> => {
    const pending = (await listMachines(session)).filter(isPending)
    return pending.some(isMachineReady) && performance.now() < deadlineMs ? undefined : pending
  }
  return waitFor(check, { what: 'the machines', timeoutMs: 2 * timeoutMs, everyMs: POLL_MS, signal: session.signal })
}
