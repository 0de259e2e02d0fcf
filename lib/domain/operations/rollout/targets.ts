/** Decides what an apply waits for, and what the wait cannot test. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../../crds/kind/record.ts'
import { isComposeObject } from '../../../../crds/kubernetes/compose-labels.ts'
import { CRON_JOBS, isOfType, JOBS, UNITS } from '../../../client/resources.ts'
import { equalsIgnoringNulls } from '../../../encoding/json.ts'
import { fieldEquals } from '../../../http/query.ts'
import { specOf } from '../../history/content.ts'
import { isActive } from '../../workloads/unit-state.ts'
import { listObjects } from '../client/objects.ts'
import { followChanges } from '../client/watch.ts'
import { type Client, hasPods, isSameType } from '../workloads/members.ts'
import type { JobResult, WaitTarget } from '../workloads/wait.ts'
import { type Change, isInfrastructure, isWorkload } from './change.ts'

/** A CronJob's or a machine's present health says nothing about the apply, so only a regression counts for them. */
export function isAwaited({ type }: Change): boolean {
  return !isSameType(type, CRON_JOBS) && !isInfrastructure(type)
}

/** Follows a Job that expires until the client's signal aborts. */
export function targetOf(client: Client, change: Change): WaitTarget {
  const { type, namespace, name, before, after } = change
  const mustKeepRunning = before !== undefined && isOfType(before, UNITS) && isActive(before)
  const expires = isSameType(type, JOBS) && specOf(after).ttlSecondsAfterFinished !== undefined
  const result = expires ? followJob(client, change).catch(() => undefined) : undefined
  return {
    type,
    namespace,
    name,
    mustKeepRunning,
    isOptional: !isWorkload(change),
    mayKeepRunning: mayKeepRunning(change),
    result,
  }
}

/** A Compose file does not say whether a service with `restart: on-failure` is a task or a server. */
export function mayKeepRunning({ type, after }: Change): boolean {
  return isSameType(type, JOBS) && isComposeObject(after)
}

async function followJob({ api, signal }: Client, { namespace, name, after }: Change): Promise<JobResult | undefined> {
  const selection = { namespace, fieldSelector: fieldEquals('metadata.name', name), signal }
  let result = resultOf(after)
  const relist = async (): Promise<string> => {
    const { items, resourceVersion } = await listObjects(api, JOBS, selection)
    result ??= resultOf(items[0])
    return resourceVersion
  }
  if (result) return result
  const { resourceVersion = '' } = after.metadata
  const options = { ...selection, accept: 'application/json', resourceVersion, relist, onConnection: () => {} }
  for await (const { type, object } of followChanges(api, JOBS, options)) {
    result ??= resultOf(object)
    if (result || type === 'DELETED') break
  }
  return result
}

export function resultOf(job: unknown): JobResult | undefined {
  const end = recordsAt(recordAt(job, 'status'), 'conditions').find(
    ({ type, status }) => status === 'True' && (type === 'Complete' || type === 'Failed'),
  )
  return end && { isComplete: end.type === 'Complete', reason: String(end.reason ?? end.type) }
}

/** Why no pod starts from the new template of a workload, if none does. Pure. */
export function untestedReason({ type, before, after }: Change): string | undefined {
  const templateOf = (object: ApiObject) => specOf(object).template ?? specOf(object).jobTemplate
  if (!hasPods(type) || (before && equalsIgnoringNulls(templateOf(before), templateOf(after)))) return undefined
  const { paused, suspend, replicas } = specOf(after)
  const strategy = recordAt(after.spec, 'updateStrategy')
  if (paused) return 'it is paused'
  if (suspend) return 'it is suspended'
  if (replicas === 0) return 'it is scaled to zero'
  if (before === undefined) return undefined
  if (isSameType(type, CRON_JOBS)) return 'it runs on its schedule'
  if (type.kind === 'ReplicaSet') return 'a ReplicaSet does not replace its pods'
  if (strategy?.type === 'OnDelete') return 'its update strategy is OnDelete'
  const partition = Number(recordAt(strategy, 'rollingUpdate')?.partition ?? 0)
  return partition >= Number(replicas ?? 1) ? 'its partition excludes every pod' : undefined
}
