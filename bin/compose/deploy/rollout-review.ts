/** Checks that the new containers of services can start, before an old one stops. The server is the judge. */

import { isDeepStrictEqual } from 'node:util'
import { PROJECT_LABEL } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { STAND_IN_NAMESPACE } from '../../../crds/kubernetes/compose-labels.ts'
import { CLAIMS, PODS } from '../../../lib/client/resources.ts'
import { type Labels, SERVICE_LABEL } from '../../../lib/domain/compose/names.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { callRoute, type Route } from '../../../lib/domain/operations/client/objects.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { countReplicas, listServicePods } from '../../../lib/domain/operations/compose/service-state.ts'
import {
  isServiceWorkload,
  objectsOf,
  type ProjectState,
  podTemplate,
} from '../../../lib/domain/operations/compose/state.ts'
import type { Transaction } from '../../../lib/domain/operations/rollout/transaction.ts'
import type { Client } from '../../../lib/domain/operations/workloads/members.ts'
import {
  type Rollout,
  type RolloutQuery,
  type RolloutReview,
  type RolloutVerdict,
  rolloutReviewPath,
} from '../../../lib/domain/server-api/rollout-review.ts'
import { isPodAvailable } from '../../../lib/domain/workloads/pod-state.ts'
import { readConfigHash } from './config-hash.ts'
import { checkExternalSecrets } from './external-secrets.ts'
import type { ProjectPlan, ServicePlan } from './plan.ts'
import { describeRolloutProblem } from './rollout-problems.ts'

export interface PlanReview {
  /** By service: the machines on which its new containers may start. It lacks the services that were not reviewed. */
  readonly machines: ReadonlyMap<string, readonly string[]>
  readonly warnings: readonly string[]
}

const OLD_SERVER_WARNING =
  'the server is too old to check that new containers can start before the old ones stop; use --atomic, or run "flotilla upgrade"'

/** Reviews the services that get new containers, after the plan's dry run. Rejects if one could not start. */
export async function reviewPlan({ session, planned }: Transaction, plan: ProjectPlan): Promise<PlanReview> {
  const { state } = plan
  const machines = new Map<string, readonly string[]>()
  const changed = plan.services.flatMap((service) => {
    const rollout = planRollout(service, plan, planned)
    return rollout ? { service, rollout } : []
  })
  if (changed.length === 0) return { machines, warnings: [] }
  const missing = (
    await Promise.all(changed.map(({ service }) => checkExternalSecrets(session, service, state)))
  ).flat()
  if (missing.length > 0) throw new ProjectError(missing)
  const verdicts = await requestReview(session, state.isNamespaceMissing ? STAND_IN_NAMESPACE : state.namespace, {
    rollouts: changed.map(({ rollout }) => rollout),
    claims: plan.shared.map(({ object }) => object).filter(({ kind, spec }) => kind === CLAIMS.kind && spec),
    removed: plan.obsolete.filter(isServiceWorkload).map(({ object }) => selectService(object)),
  })
  if (verdicts === undefined)
    return { machines, warnings: state.own.some(isServiceWorkload) ? [OLD_SERVER_WARNING] : [] }

  const problems: string[] = []
  const warnings: string[] = []
  for (const [index, { service, rollout }] of changed.entries()) {
    const { problem, machines: feasible = [] } = verdicts[index] ?? {}
    machines.set(service.name, feasible)
    if (problem === undefined) continue
    const isAwaited = changed.some((other) => other.rollout.after?.includes(rollout.workload.metadata.name))
    const messages = !isAwaited && isDownAndUnchanged(service, state) ? warnings : problems
    messages.push(describeRolloutProblem(rollout.workload, problem, state.namespace))
  }
  if (problems.length > 0) throw new ProjectError(problems)
  return { machines, warnings }
}

/** For a restart or a change of scale. Rejects unless the pods of all workloads, as they will be written, can start. */
export async function requireStartable(
  client: Client,
  changes: readonly Pick<Rollout, 'workload' | 'mode'>[],
): Promise<void> {
  const namespace = changes[0]?.workload.metadata.namespace
  if (namespace === undefined) return
  const rollouts = changes.map((change) => ({ ...change, podLabels: selectService(change.workload) }))
  const verdicts = await requestReview(client, namespace, { rollouts })
  const problems = changes.flatMap(({ workload }, index) => {
    const problem = verdicts?.[index]?.problem
    return problem ? describeRolloutProblem(workload, problem, namespace) : []
  })
  if (problems.length > 0) throw new ProjectError(problems)
}

/** Undefined if the server is too old. */
async function requestReview(
  { api, signal }: Client,
  namespace: string,
  body: RolloutQuery,
): Promise<readonly RolloutVerdict[] | undefined> {
  if (!(await hasFeature({ api, signal }, 'RolloutReview'))) return undefined
  const { verdicts } = await callRoute(api, rolloutReviewRoute(namespace), { body, signal })
  return verdicts
}

function rolloutReviewRoute(namespace: string): Route<RolloutReview, RolloutQuery> {
  return { method: 'POST', path: rolloutReviewPath(namespace) }
}

/** Undefined if the service keeps its containers, or could not be dry-run. */
function planRollout(service: ServicePlan, plan: ProjectPlan, planned: Transaction['planned']): Rollout | undefined {
  const change = planned.get(service.workload)
  const mode = change && chooseMode(service.replaced.length > 0 ? undefined : change.before, change.after)
  if (change === undefined || mode === undefined) return undefined
  const dependencies = plan.services.filter(({ name }) =>
    service.dependsOn.some((each) => each.service === name && each.required),
  )
  const completes = plan.services
    .flatMap(({ dependsOn }) => dependsOn)
    .some((each) => each.service === service.name && each.condition === 'service_completed_successfully')
  const after = dependencies.map(({ workload }) => workload.object.metadata.name)
  return { workload: change.after, podLabels: selectService(change.after), mode, after, completes }
}

function chooseMode(before: ApiObject | undefined, after: ApiObject): Rollout['mode'] | undefined {
  if (before === undefined) return 'recreate'
  if (!isDeepStrictEqual(podTemplate(before), podTemplate(after))) return 'update'
  return countReplicas(before) === countReplicas(after) ? undefined : 'scale'
}

function selectService({ metadata: { labels = {} } }: ApiObject): Labels {
  return { [PROJECT_LABEL]: labels[PROJECT_LABEL] ?? '', [SERVICE_LABEL]: labels[SERVICE_LABEL] ?? '' }
}

/** An apply only tries to start such a service again, so its problem must not block the others. */
function isDownAndUnchanged({ workload: { object: wanted } }: ServicePlan, state: ProjectState): boolean {
  const deployed = state.own.find((each) => isServiceWorkload(each) && each.name === wanted.metadata.name)?.object
  if (deployed === undefined || readConfigHash(deployed) !== readConfigHash(wanted)) return false
  return !listServicePods(deployed, objectsOf(state, PODS)).some(isPodAvailable)
}
