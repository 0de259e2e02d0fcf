/** A snapshot of the processes behind units and workloads, which shows whether they have started or restarted since. */

import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { ignoreApiError } from '../../../client/api-error.ts'
import { CRON_JOBS, isOfType, JOBS, PODS, UNITS } from '../../../client/resources.ts'
import { batches } from '../../../util/batches.ts'
import { isPodAvailable } from '../../workloads/pod-state.ts'
import { isCountedAsActive } from '../../workloads/replacement.ts'
import { failure, isRunningUnready } from '../../workloads/unit-state.ts'
import { warnIfForbidden } from '../client/forbidden.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { readMembers } from './members.ts'

/** A pod, or a unit that should run. */
export interface Instance extends Reference {
  readonly uid: string
  /** The formatted reference of the object that it runs for. */
  readonly owner: string
  /** Changes with every start. */
  readonly runId: string
  /** It has failed or is not ready. */
  readonly isDown: boolean
  /** A unit without a main process, such as a completed oneshot. */
  readonly isIdle?: boolean
  readonly labels: Readonly<Record<string, string>>
}

const AT_ONCE = 8

/** Omits Jobs, whose retries are normal, and objects that are missing or whose pods the caller may not list. */
export async function readInstances(session: ApiSession, references: readonly Reference[]): Promise<Instance[]> {
  const read = async (reference: Reference): Promise<Instance[]> => {
    const members = await readMembers(session, reference)
      .catch(ignoreApiError(404))
      .catch(warnIfForbidden(session, 'restarts and failures of single instances are not checked'))
    return (members ?? []).flatMap((member) => instanceOf(member, formatReference(reference)))
  }
  const lasting = references.filter(({ type }) => type.kind !== JOBS.kind && type.kind !== CRON_JOBS.kind)
  const instances: Instance[] = []
  for (const batch of batches(lasting, AT_ONCE)) instances.push(...(await Promise.all(batch.map(read))).flat())
  return instances
}

function instanceOf(member: Pod | Unit, owner: string): Instance[] {
  const { name, namespace, uid = '', labels = {} } = member.metadata
  const common = { name, namespace, uid, labels, owner }
  if (isOfType(member, UNITS)) {
    if (member.spec.desiredState !== 'launched' || member.metadata.deletionTimestamp) return []
    const { mainPID = 0 } = member.status?.systemd ?? {}
    const runId = `${uid} ${member.status?.machineName} ${mainPID}`
    const isDown = failure(member) !== undefined || isRunningUnready(member)
    return [{ ...common, type: UNITS, runId, isDown, isIdle: mainPID === 0 }]
  }
  const containers = [...(member.status?.initContainerStatuses ?? []), ...(member.status?.containerStatuses ?? [])]
  const runId = `${uid} ${containers.map(({ containerID }) => containerID).join()}`
  return isCountedAsActive(member) ? [{ ...common, type: PODS, runId, isDown: !isPodAvailable(member) }] : []
}
