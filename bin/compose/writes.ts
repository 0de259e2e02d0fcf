/** The writes that the commands send outside of an apply. */

import type { ApiObject } from '../../crds/kind/kind.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import { JOBS, PODS, type ResourceType } from '../../lib/client/resources.ts'
import { follow, readerOf } from '../../lib/domain/operations/client/follow.ts'
import { type DeleteOptions, deleteObject, type WriteOptions } from '../../lib/domain/operations/client/objects.ts'
import { ProjectError } from '../../lib/domain/operations/compose/error.ts'
import { podSpec } from '../../lib/domain/operations/compose/state.ts'
import type { Client } from '../../lib/domain/operations/workloads/members.ts'
import { isTerminal } from '../../lib/domain/workloads/pod-state.ts'
import type { Session } from '../cli/client/session.ts'

/** A dry run that prints no warnings, because they only predict where pods would start. */
export const SILENT_DRY_RUN: WriteOptions = { isDryRun: true, onWarning: () => {} }

const DELETION_MARGIN_MS = 60_000
/** With 0, the server would forget the pod while its container still runs. */
const MIN_GRACE_SECONDS = 1

/** Deletes this very object. Does nothing if it is gone, or was recreated with the same name. */
export async function deleteByUid(
  { api, signal }: Client,
  type: ResourceType,
  { metadata: { name, namespace, uid } }: ApiObject,
  options: DeleteOptions = { propagationPolicy: 'Foreground' },
): Promise<void> {
  await deleteObject(api, type, name, { ...options, namespace, preconditions: { uid }, signal }).catch(
    ignoreApiError(404, 409),
  )
}

/** Resolves when its pods and the other objects that it owns are gone too. */
export async function deleteJob(session: Session, job: ApiObject, graceSeconds = graceSecondsOf(job)): Promise<void> {
  await deleteByUid(session, JOBS, job)
  const subject = `the container of ${job.metadata.name}`
  const timeoutMs = graceSeconds * 1_000 + DELETION_MARGIN_MS
  await follow(session, {
    subject,
    read: readerOf(session, JOBS, job),
    check: () => undefined,
    onDeleted: () => undefined,
    timeoutMs,
    onTimeout: () => {
      throw new ProjectError(`deleting ${subject}: timed out after ${timeoutMs} ms`)
    },
  })
}

/** Runs a write that makes a controller delete the pods, and gives them `seconds` to stop instead of their own period. */
export async function withStopTimeout(
  client: Client,
  pods: readonly Pod[],
  seconds: number | undefined,
  write: () => Promise<unknown>,
): Promise<void> {
  const gracePeriodSeconds = Math.max(MIN_GRACE_SECONDS, seconds ?? 0)
  const affected = seconds === undefined ? [] : pods.filter((pod) => !isTerminal(pod))
  const deleteAll = (some: readonly Pod[]) =>
    Promise.all(some.map((pod) => deleteByUid(client, PODS, pod, { gracePeriodSeconds })))
  // Once the controller has deleted a pod, its grace period can only be shortened.
  const extended = affected.filter(({ spec }) => gracePeriodSeconds > Number(spec.terminationGracePeriodSeconds))
  await deleteAll(extended)
  await write()
  await deleteAll(affected.filter((pod) => !extended.includes(pod)))
}

export function graceSecondsOf(workload: ApiObject): number {
  return podSpec(workload).terminationGracePeriodSeconds ?? 0
}

/** For writes that Ctrl-C must not leave half done. A second Ctrl-C still exits. */
export function uninterrupted(session: Session): Session {
  return { ...session, signal: new AbortController().signal }
}
