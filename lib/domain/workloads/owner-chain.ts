/** Derives a pod's owners from the pod alone, because agents cannot read workloads, and the owners may be deleted. */

import { CRON_JOB_NAME } from '../../../crds/keys/workloads.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'

export interface Owner {
  readonly kind: string
  readonly name: string
}

/** The kinds that can be below the top of a chain. */
export const OWNED_KINDS: readonly string[] = ['Pod', 'ReplicaSet', 'Job']

/** Pods from 0.4.0 lack that annotation, but the name of a scheduled Job ends in its minute since the epoch. */
const SCHEDULED_MINUTE = /-(\d{8})$/
/** Distinguishes that suffix from other numbers, such as the date in `migrate-20270101`. */
const MAX_SCHEDULE_DISTANCE_MS = 366 * 86_400_000
const MAX_NAME_LENGTH = 253

/** The pod itself, then its controller, then that controller's Deployment or CronJob. */
export function ownerChain({ metadata }: Pick<ApiObject, 'metadata'>): Owner[] {
  const pod: Owner = { kind: 'Pod', name: metadata.name ?? '' }
  const controller = metadata.ownerReferences?.find((reference) => reference.controller)
  if (controller === undefined) return [pod]
  const { kind, name } = controller
  const chain = [pod, { kind, name }]
  const hashSuffix = `-${metadata.labels?.['pod-template-hash']}`
  if (kind === 'ReplicaSet' && name.endsWith(hashSuffix))
    return [...chain, { kind: 'Deployment', name: name.slice(0, -hashSuffix.length) }]
  const cronJob = metadata.annotations?.[CRON_JOB_NAME]
  if (kind === 'Job' && cronJob) return [...chain, { kind: 'CronJob', name: cronJob.slice(0, MAX_NAME_LENGTH) }]
  const scheduledMs = Number(SCHEDULED_MINUTE.exec(name)?.[1]) * 60_000
  const distanceMs = Math.abs(Date.parse(metadata.creationTimestamp ?? '') - scheduledMs)
  if (kind === 'Job' && distanceMs < MAX_SCHEDULE_DISTANCE_MS)
    return [...chain, { kind: 'CronJob', name: name.replace(SCHEDULED_MINUTE, '') }]
  return chain
}
