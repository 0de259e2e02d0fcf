/** A snapshot of the processes behind units and workloads, which shows whether they have started or restarted since. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { CRON_JOBS, JOBS, PODS, UNITS } from '../../../lib/client/resources.ts'
import { isPodAvailable, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { isDeletedOrAbandoned } from '../../../lib/domain/workloads/replacement.ts'
import { failure, isExitedOrSkipped, isRunningUnready } from '../../../lib/domain/workloads/unit-state.ts'
import { batches } from '../../../lib/util/batches.ts'
import { warnIfForbidden } from '../client/forbidden.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import type { Session } from '../client/session.ts'
import { asUnit } from '../units/units.ts'
import { readMembers } from './members.ts'

/** A pod, or a unit that should run. */
export interface Instance extends Reference {
  readonly uid: string
  /** The formatted reference of the object that it runs for. */
  readonly owner: string
  /** Automatic restarts only. */
  readonly restarts: number
  /** Changes with every start. */
  readonly runId: string
  /** It has failed or is not ready. */
  readonly isDown: boolean
  /** A unit that has exited cleanly or was skipped, other than a completed oneshot. */
  readonly hasExited?: boolean
  /** A unit without a main process, such as a completed oneshot. */
  readonly isIdle?: boolean
  readonly labels: Readonly<Record<string, string>>
}

const AT_ONCE = 8

/** Omits Jobs, whose retries are normal, and objects that are missing or whose pods the caller may not list. */
export async function readInstances(session: Session, references: readonly Reference[]): Promise<Instance[]> {
  const read = async (reference: Reference): Promise<Instance[]> => {
    const members = await readMembers(session, reference)
      .catch(ignoreApiError(404))
      .catch(warnIfForbidden(session, 'restarts and failures of single instances are not checked'))
    return (members ?? [])
      .filter((member) => !isDeletedOrAbandoned(member as Pod))
      .flatMap((member) => instanceOf(member, formatReference(reference)))
  }
  const lasting = references.filter(({ type }) => type.kind !== JOBS.kind && type.kind !== CRON_JOBS.kind)
  const instances: Instance[] = []
  for (const batch of batches(lasting, AT_ONCE)) instances.push(...(await Promise.all(batch.map(read))).flat())
  return instances
}

function instanceOf(member: ApiObject, owner: string): Instance[] {
  const { name, namespace, uid = '', labels = {} } = member.metadata
  const common = { name, namespace, uid, labels, owner }
  if (member.kind === UNITS.kind) {
    const unit = asUnit(member)
    const { restarts = 0, mainPID = 0 } = unit.status?.systemd ?? {}
    const runId = `${uid} ${unit.status?.machineName} ${mainPID}`
    const isDown = failure(unit) !== undefined || isRunningUnready(unit)
    if (unit.spec.desiredState !== 'launched') return []
    return [
      { ...common, type: UNITS, restarts, runId, isDown, isIdle: mainPID === 0, hasExited: isExitedOrSkipped(unit) },
    ]
  }
  const pod = member as Pod
  const containers = [...(pod.status?.initContainerStatuses ?? []), ...(pod.status?.containerStatuses ?? [])]
  const restarts = containers.reduce((sum, { restartCount = 0 }) => sum + restartCount, 0)
  const runId = `${uid} ${containers.map(({ containerID }) => containerID).join()}`
  return isTerminal(pod) ? [] : [{ ...common, type: PODS, restarts, runId, isDown: !isPodAvailable(pod) }]
}
