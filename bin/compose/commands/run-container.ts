/** Creates the container of `compose run`, connects the user to it, and deletes it. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { childController } from '../../../lib/async/abort.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { ConnectionLostError } from '../../../lib/client/exec.ts'
import { JOBS, NETWORK_POLICIES, objectPath, PODS, SECRETS } from '../../../lib/client/resources.ts'
import { deadlineAfter, follow } from '../../../lib/domain/operations/client/follow.ts'
import { createObject, listObjects, patchObject } from '../../../lib/domain/operations/client/objects.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { podAnnotations, podLabels, podSpec } from '../../../lib/domain/operations/compose/state.ts'
import { DEFAULT_TIMEOUT_MS } from '../../../lib/domain/operations/rollout/apply-and-wait.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Session } from '../../cli/client/session.ts'
import { connectStreams, type StreamOptions } from '../../cli/machines/exec.ts'
import type { Reporter } from '../report.ts'
import { deleteJob, SILENT_DRY_RUN, uninterrupted } from '../writes.ts'
import { describeWait, findStartFailure, toProgramExitCode } from './container-status.ts'
import type { OneOff } from './one-off.ts'

interface Context {
  readonly session: Session
  readonly report: Reporter
  readonly job: ApiObject
  /** Whether the container is to outlast this command. */
  keepsRunning: boolean
}

/** A new Secret or volume delays a start for a moment, which is not worth a message. */
const QUIET_MS = 3_000
const STATUS_TIMEOUT_MS = 60_000

/** Returns the exit code. Without `streams`, it prints the pod's name and returns 0 once the container has started. */
export async function runOneOff(
  session: Session,
  report: Reporter,
  oneOff: OneOff,
  streams: StreamOptions | undefined,
): Promise<number> {
  const job = await createJob(session, oneOff.job)
  const context = { session, report, job, keepsRunning: false }
  try {
    await startJob(context, oneOff)
    if (streams) return await attachToJob(context, streams)
    const pod = await awaitPod(context, hasStarted)
    context.keepsRunning = true
    await report.line(pod.metadata.name)
    return 0
  } catch (cause) {
    // The runtime's error arrives through the attachment or the pod's status, whichever is first.
    const exitCode = toProgramExitCode(errorMessage(cause))
    throw exitCode === undefined ? cause : new ProjectError(errorMessage(cause), { cause, exitCode })
  } finally {
    if (!context.keepsRunning) await cleanUp(context)
  }
}

async function createJob(session: Session, job: ApiObject): Promise<ApiObject> {
  const { api, signal } = session
  const { name } = job.metadata
  // A quota or a security level would otherwise refuse the pod only to the Job's controller.
  const metadata = { ...job.metadata, labels: podLabels(job), annotations: podAnnotations(job) }
  await createObject(api, PODS, { metadata, spec: podSpec(job) }, { ...SILENT_DRY_RUN, signal })
  // Ctrl-C must not abort this request, because only its response identifies the Job to delete.
  return await createObject(api, JOBS, job).catch((error: unknown) => {
    throw isApiError(error, 409)
      ? new ProjectError(`the name ${name} is in use; choose another one, or run "${deleteCommand(job)}"`)
      : error
  })
}

async function startJob({ session, job }: Context, { secrets, policies }: OneOff): Promise<void> {
  const { api, signal } = session
  const { name, namespace, uid = '' } = job.metadata
  const ownerReferences = [{ apiVersion: job.apiVersion, kind: job.kind, name, uid, blockOwnerDeletion: true }]
  const withOwner = (object: ApiObject): ApiObject => ({ ...object, metadata: { ...object.metadata, ownerReferences } })
  await Promise.all([
    ...secrets.map((secret) => createObject(api, SECRETS, withOwner(secret), { signal })),
    ...policies.map((policy) => createObject(api, NETWORK_POLICIES, withOwner(policy), { signal })),
  ])
  await patchObject(api, JOBS, name, { namespace, body: { spec: { suspend: false } }, signal })
}

async function attachToJob(context: Context, streams: StreamOptions): Promise<number> {
  const { session } = context
  const { metadata } = await awaitPod(context, ({ spec }) => Boolean(spec.nodeName))
  const attachment = childController(session.signal)
  const attached = { ...session, signal: attachment.signal }
  // The agent keeps the client waiting while it retries a failed start.
  const starting = awaitPod({ ...context, session: attached }, hasStarted).catch((error: unknown) => {
    if (error instanceof ProjectError) attachment.abort(error)
  })
  const path = `${objectPath(PODS, metadata.name, metadata.namespace)}/attach`
  try {
    const code = await connectStreams(attached, path, new URLSearchParams(), streams)
    if (code === 0) await confirmSuccess(context)
    else await warnIfStopped(context)
    return code
  } catch (cause) {
    attachment.signal.throwIfAborted()
    if (cause instanceof ProjectError) throw cause
    const phase = await readPod(context).then(phaseOf, () => 'Unknown')
    // The agent may remove a deleted pod's container before the session has read its exit code.
    if (phase === 'Deleted') throw new ProjectError(describeStop(), { cause })
    // After a lost connection, the pod's status may not show the start yet.
    const mayBeRunning = cause instanceof ConnectionLostError || phase === 'Running' || phase === 'Unknown'
    if (!mayBeRunning) throw cause
    // A migration must not be killed because of a network failure.
    context.keepsRunning = true
    const logs = `flotilla logs -f pod/${metadata.namespace}/${metadata.name}`
    const remedy = `follow it with "${logs}", or stop it with "${deleteCommand(context.job)}"`
    throw new ProjectError(`${errorMessage(cause)}; the command may still be running: ${remedy}`, { cause })
  } finally {
    attachment.abort()
    await starting
  }
}

/** Rejects if a drain, an eviction or a shutdown stopped the command, because many programs then exit with 0 too. */
async function confirmSuccess(context: Context): Promise<void> {
  const pod = await follow<Pod, Pod | undefined>(context.session, {
    subject: "the container's result",
    read: () => readPod(context),
    check: (latest) => (isActive(latest) ? undefined : latest),
    onDeleted: () => undefined,
    timeoutMs: STATUS_TIMEOUT_MS,
  })
  if (phaseOf(pod) !== 'Succeeded') throw new ProjectError(describeStop(pod?.status?.message))
}

/** Never rejects, so that the command's own exit code is kept. */
async function warnIfStopped(context: Context): Promise<void> {
  const phase = await readPod(context).then(phaseOf, () => 'Unknown')
  if (phase === 'Deleted') context.report.warn(describeStop())
}

function describeStop(reason = 'a drain, a volume transfer, a shutdown or a deletion'): string {
  return `the container was stopped (${reason}), so the command may be incomplete`
}

function hasStarted({ status }: Pod): boolean {
  const { running, terminated } = status?.containerStatuses?.[0]?.state ?? {}
  return (running ?? terminated) !== undefined
}

function phaseOf(pod: Pod | undefined): string | undefined {
  return pod === undefined || pod.metadata.deletionTimestamp ? 'Deleted' : pod.status?.phase
}

async function readPod({ session: { api, signal }, job: { metadata } }: Context): Promise<Pod | undefined> {
  const labelSelector = `batch.kubernetes.io/controller-uid=${metadata.uid}`
  const { items } = await listObjects(api, PODS, { namespace: metadata.namespace, labelSelector, signal })
  return items[0]
}

/** Rejects if the container cannot start. */
async function awaitPod(context: Context, isReached: (pod: Pod) => boolean): Promise<Pod> {
  const quietUntilMs = deadlineAfter(QUIET_MS)
  const fail = (reason: string): never => {
    throw new ProjectError(`the container did not start: ${reason}`)
  }
  return await follow(context.session, {
    subject: 'the container',
    // A missing pod is not a deletion, because the Job's controller may not have created it yet.
    read: async () => ({ pod: await readPod(context) }),
    check: ({ pod }) => {
      if (pod === undefined) return undefined
      const failure = findStartFailure(pod)
      if (failure) return fail(failure)
      if (isReached(pod)) return pod
      return isActive(pod) ? undefined : fail(pod.status?.message ?? 'it was deleted')
    },
    describe: ({ pod }) => {
      const reason = pod && performance.now() >= quietUntilMs ? describeWait(pod) : undefined
      return reason && `  waiting for the container to start: ${reason}`
    },
    timeoutMs: DEFAULT_TIMEOUT_MS,
    onTimeout: ({ pod }) => fail((pod && describeWait(pod)) ?? 'timed out'),
  })
}

/** Never rejects, so that the command's own result is kept. */
async function cleanUp({ session, report, job }: Context): Promise<void> {
  if (session.signal.aborted && !session.out.isBroken) report.note('stopping the container')
  await deleteJob(uninterrupted(session), job).catch((error: unknown) =>
    report.warn(`the container may remain: ${errorMessage(error)}; run "${deleteCommand(job)}"`),
  )
}

function deleteCommand({ metadata }: ApiObject): string {
  return `flotilla delete job/${metadata.name} -n ${metadata.namespace}`
}
