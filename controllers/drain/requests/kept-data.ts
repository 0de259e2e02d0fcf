/** Fails a request that was to move a machine's data, if a copy that no move takes along would stay there. Pure. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { DrainRequest } from '../../../crds/machine/drain-fields.ts'
import { isMirror } from '../../../crds/machine/mirror.ts'
import { type Copy, findCurrent, ownerKey } from '../../../lib/domain/data-copies/copies.ts'
import { describeChoices, findSoleDataCopies } from '../../../lib/domain/data-copies/on-machine.ts'
import { requestStatus } from '../../../lib/domain/machines/drain-request.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import {
  findUnmountedData,
  listServicesWithData,
  successionKey,
} from '../../../lib/domain/workloads/container-files.ts'
import { podName } from '../../../lib/domain/workloads/draining-pods.ts'
import { controllerKind } from '../../../lib/domain/workloads/owner-references.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { fail, type Incomplete, type Observed } from './steps.ts'

const MAX_NAMED = 3

/** Detects a Unit that has failed over while it was waiting for its move. */
export function checkFailovers(observed: Observed): Incomplete | undefined {
  const { machine, copies } = observed
  const { remaining = [] } = requestStatus(machine) ?? {}
  const hasFailedOver = (owner: string): boolean => {
    const current = findCurrent(copies.filter((copy) => ownerKey(copy) === owner))
    return current?.spec.machineName !== machine.metadata.name && current?.status?.origin?.operation !== 'Move'
  }
  const left = listUndecided(observed).find(
    (copy) =>
      copy.status?.reason === 'LeftBehind' && remaining.includes(ownerKey(copy)) && hasFailedOver(ownerKey(copy)),
  )
  return left && fail(`${ownerKey(left)} has left ${machine.metadata.name} without its state; ${describeChoices(left)}`)
}

/** The copies on a machine that is not ready cannot be rescued, so they do not prevent its removal. */
export function checkKeptData({ remove, moveVolumes }: DrainRequest, observed: Observed): Incomplete | undefined {
  if (!remove || !moveVolumes || !isMachineReady(observed.machine)) return undefined
  const undecided = listUndecided(observed).map((copy) => `${ownerKey(copy)} (${describeChoices(copy)})`)
  if (undecided.length === 0) return undefined
  const { name } = observed.machine.metadata
  return fail(
    `${name} keeps data that may exist nowhere else: ${abbreviateList(undecided, MAX_NAMED)}. ` +
      'To leave it on the disk, remove the machine without --move-volumes',
  )
}

/**
 * Such a pod stays during a drain, but a removal would end it, and the move of its claims would take it along. A Compose
 * service that is stopped, or waits for the machine, has no pod there.
 */
export function checkUnmountedData(request: DrainRequest, { machine, pods = [] }: Observed): Incomplete | undefined {
  if (!isMachineReady(machine)) return undefined
  const leftBehind = [...new Set(machine.status?.leftBehindData?.map(({ workload }) => workload))]
  if (request.remove && leftBehind.length > 0)
    return fail(
      `${machine.metadata.name} has the only copy of data that ${abbreviateList(leftBehind, MAX_NAMED)} left behind. ` +
        'Import or remove it, as "flotilla status" describes',
    )
  const hasClaim = ({ spec }: Readonly<Pod>) => spec.volumes?.some((volume) => volume.persistentVolumeClaim)
  const names = pods
    .filter((pod) => isActive(pod) && findUnmountedData(pod) && controllerKind(pod) !== 'DaemonSet' && !isMirror(pod))
    .filter((pod) => request.remove || (request.moveVolumes && hasClaim(pod)))
    .map(podName)
  const running = new Set(pods.filter((pod) => isActive(pod) && findUnmountedData(pod)).map(successionKey))
  if (request.remove) names.push(...listServicesWithData(machine).filter((key) => !running.has(key)))
  if (names.length === 0) return undefined
  return fail(
    `the data in the image's VOLUME of ${abbreviateList(names, MAX_NAMED)} would be left behind. ` +
      `Uncordon ${machine.metadata.name} and mount the volume that "flotilla status" names while it runs. ` +
      'To give the data up, run "flotilla compose down SERVICE", or delete the pod if it is not part of a Compose service',
  )
}

function listUndecided({ machine, copies }: Observed): Copy[] {
  return findSoleDataCopies(machine.metadata.name, copies)
    .filter(({ needsDecision }) => needsDecision)
    .map(({ copy }) => copy)
}
