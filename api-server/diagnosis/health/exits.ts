/** Reports a Compose service that has failed and that its restart policy leaves stopped. */
import { isServiceObject, SERVICE_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { isFailure, listExits } from '../../../lib/domain/workloads/exits.ts'
import type { PartialObject } from '../view.ts'
import { failed, type HealthResult } from './result.ts'

/** `pods` are the results of the workload's pods. The exited one has the log, unless it has been deleted. */
export function checkExits(workload: PartialObject, pods: readonly HealthResult[]): HealthResult | undefined {
  const exit = listExits(workload).find(isFailure)
  if (exit === undefined) return undefined
  const { podName, exitCode, finishedAt: since } = exit
  const result =
    pods.find(({ cause }) => cause?.object.name === podName) ??
    failed(workload, 'Error', `pod ${podName} exited with code ${exitCode}`, { exitCode, since })
  return withStartCommand(result, workload)
}

/** A one-off container gets no such advice, because `compose start` does not run it. */
export function withStartCommand(result: HealthResult, workload: PartialObject): HealthResult {
  const { cause } = result
  if (cause === undefined || !isServiceObject(workload)) return result
  const service = workload.metadata.labels?.[SERVICE_LABEL]
  const message = `${cause.message}; run "flotilla compose start ${service}" in the project's directory`
  return { ...result, cause: { ...cause, message } }
}
