/** The writes that the commands send outside of an apply. */
import type { ApiObject } from '../../crds/kind/kind.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { waitFor } from '../../lib/async/wait-for.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import { collectionPath, JOBS, objectPath, PODS, type ResourceType } from '../../lib/client/resources.ts'
import type { RequestOptions } from '../../lib/client/transport.ts'
import { isTerminal } from '../../lib/domain/workloads/pod-state.ts'
import { readObjectIfExists } from '../cli/client/objects.ts'
import type { Client } from '../cli/workloads/members.ts'
import { podTemplate } from './deploy/state.ts'

type WriteOptions = Pick<RequestOptions, 'query' | 'onWarning'>

/** The warnings of a dry run only predict where pods would start. */
export const DRY_RUN: WriteOptions = { query: { dryRun: 'All' }, onWarning: () => {} }

const DELETION_MARGIN_MS = 60_000
/** With 0, the server would forget the pod while its container still runs. */
const MIN_GRACE_SECONDS = 1
const POLL_MS = 100

export async function createObject(
  { api, signal }: Client,
  type: ResourceType,
  body: ApiObject,
  options: WriteOptions = {},
): Promise<ApiObject> {
  const { value } = await api.request('POST', collectionPath(type, body.metadata.namespace), {
    ...options,
    body,
    signal,
  })
  return value as ApiObject
}

export async function patchObject(
  { api, signal }: Client,
  type: ResourceType,
  { metadata }: ApiObject,
  body: object,
  options: WriteOptions = {},
): Promise<void> {
  const contentType = 'application/merge-patch+json'
  await api.request('PATCH', objectPath(type, metadata.name, metadata.namespace), {
    ...options,
    body,
    contentType,
    signal,
  })
}

export async function deleteObject(
  { api, signal }: Client,
  type: ResourceType,
  { metadata }: ApiObject,
  options: object = { propagationPolicy: 'Foreground' },
): Promise<void> {
  const body = { ...options, preconditions: { uid: metadata.uid } }
  await api
    .request('DELETE', objectPath(type, metadata.name, metadata.namespace), { body, signal })
    .catch(ignoreApiError(404, 409))
}

/** Resolves when its pods and the other objects that it owns are gone too. */
export async function deleteJob(client: Client, job: ApiObject, graceSeconds = graceSecondsOf(job)): Promise<void> {
  const { api, signal } = client
  const { name, namespace, uid } = job.metadata
  await deleteObject(client, JOBS, job)
  const isGone = async () =>
    (await readObjectIfExists(api, JOBS, name, { namespace, signal }))?.metadata.uid !== uid || undefined
  const timeoutMs = graceSeconds * 1_000 + DELETION_MARGIN_MS
  await waitFor(isGone, { what: `deleting the container of ${name}`, timeoutMs, everyMs: POLL_MS, signal })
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
    Promise.all(some.map((pod) => deleteObject(client, PODS, pod, { gracePeriodSeconds })))
  // Once the controller has deleted a pod, its grace period can only be shortened.
  const extended = affected.filter(({ spec }) => gracePeriodSeconds > Number(spec.terminationGracePeriodSeconds))
  await deleteAll(extended)
  await write()
  await deleteAll(affected.filter((pod) => !extended.includes(pod)))
}

export function graceSecondsOf(workload: ApiObject): number {
  return (podTemplate(workload) as Pod).spec.terminationGracePeriodSeconds ?? 0
}

/** For writes that Ctrl-C must not leave half done. A second Ctrl-C still exits. */
export function uninterrupted({ api }: Client): Client {
  return { api, signal: new AbortController().signal }
}
