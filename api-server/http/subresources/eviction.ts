/** Pod eviction. Each eviction is recorded in the status of the PodDisruptionBudget before the pod is deleted. */

import { UNITS_NAMESPACE } from '../../../crds/group.ts'
import { Pod, PodDisruptionBudget } from '../../../crds/index.ts'
import { PREEMPTION_ANNOTATION } from '../../../crds/keys/workloads.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { isRecord } from '../../../crds/kind/record.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import {
  type BudgetContext,
  type BudgetStatus,
  budgetSelects,
  canEvictCutOff,
  canEvictUnready,
  canIgnoreBudget,
  observeBudget,
  recordDisruptions,
  withBudgetStatus,
} from '../../../lib/domain/workloads/disruption.ts'
import { type Disruption, withDisruptionTarget } from '../../../lib/domain/workloads/disruption-target.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { admitPayload } from '../../admission/unstored-requests.ts'
import { type Entry, objectOf } from '../../registry/entry.ts'
import { badRequest, StatusError } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import { decodeBody, mediaTypeOf } from '../body.ts'
import { authorOf, type Call, objectRefOf } from '../call.ts'
import { evictMirror } from '../handlers/mirrors.ts'
import { requesterOf, SUCCESS } from '../handlers/write.ts'
import { parseDeleteOptions } from '../parameters.ts'
import { sendStatus } from '../reply.ts'
import { deferEviction, shouldDefer } from './deferred-eviction.ts'

const EVICTED: Disruption = { reason: 'EvictionByEvictionAPI', message: 'Eviction API: evicting' }
const PREEMPTED: Disruption = {
  reason: 'PreemptionByScheduler',
  message: 'default-scheduler: preempting to accommodate a higher priority pod',
}

/** `POST pods/NAME/eviction`: a deletion that the pod's disruption budget must allow. */
export async function evict(call: Call): Promise<void> {
  const { registry, request, query, guard, reply } = call
  const { value } = await decodeBody(request.body, mediaTypeOf(request.headers['content-type']), 'Eviction')
  const place = objectRefOf(call)
  checkEviction(value, place.name)
  const options = parseDeleteOptions(query, value.deleteOptions ?? {})
  const eviction = { apiVersion: 'policy/v1', ...value, kind: 'Eviction' }
  await admitPayload(registry, call.target, eviction, { ...requesterOf(call), dryRun: options.dryRun === true })
  if (!(await evictMirror(call, options.dryRun === true))) {
    await reserveDisruption(registry, objectOf(registry.get(place)), options.dryRun === true)
    const amend = (pod: ApiObject): ApiObject => markDisrupted(pod as Pod, isPreemption(value) ? PREEMPTED : EVICTED)
    const deletion = { ...options, guard, amend, viaSubresource: 'eviction', author: authorOf(call) }
    const isDeferred = !isPreemption(value) && shouldDefer(registry, objectOf(registry.get(place)) as Pod, deletion)
    await (isDeferred ? deferEviction(registry, place, deletion) : registry.delete(place, deletion))
  }
  sendStatus(reply, { ...SUCCESS, code: 201 })
}

function isPreemption({ metadata }: Record<string, unknown>): boolean {
  return isRecord(metadata) && isRecord(metadata.annotations) && metadata.annotations[PREEMPTION_ANNOTATION] === 'true'
}

/** The eviction is not the cause if the pod has finished or is already terminating. */
function markDisrupted(pod: Pod, disruption: Disruption): ApiObject {
  return isActive(pod) ? { ...pod, status: withDisruptionTarget(pod.status, disruption, new Date()) } : pod
}

function checkEviction(value: unknown, name: string): asserts value is Record<string, unknown> {
  if (!isRecord(value) || (value.kind ?? 'Eviction') !== 'Eviction')
    throw badRequest('the object provided is unrecognized (must be of type Eviction)')
  const { metadata = {} } = value
  if (isRecord(metadata) && (metadata.name ?? name) !== name)
    throw badRequest(`name in URL does not match name in Eviction object: ${name} in the URL`)
}

const BUDGET = PodDisruptionBudget as unknown as Kind
const POD = Pod as unknown as Kind
const UNIT = Unit as unknown as Kind

/** Reserves a disruption for `pod`, or throws 429 naming the budget that forbids it. */
export async function reserveDisruption(registry: Registry, pod: ApiObject, dryRun: boolean): Promise<void> {
  const { namespace = '' } = pod.metadata
  if (canIgnoreBudget(pod)) return
  const budgets = createRelatedLookup(registry, namespace)
    .list(BUDGET)
    .filter((budget) => budgetSelects(budget, pod))
  const [budget, another] = budgets
  if (budget === undefined) return
  if (another !== undefined)
    throw new StatusError(
      500,
      'InternalError',
      'This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.',
    )
  const place = { kind: BUDGET, namespace, name: budget.metadata.name }
  await registry.update(place, (current) => reserveInBudget(registry, current, pod), 'status', { dryRun })
}

function reserveInBudget(registry: Registry, budget: ApiObject, pod: ApiObject): ApiObject {
  const now = new Date()
  const context = loadBudgetContext(registry, budget)
  const status = observeBudget(budget, context, now)
  if (canEvictUnready(budget, pod, status)) return withBudgetStatus(budget, status, now)
  if (status.disruptionsAllowed <= 0 && !canEvictCutOff(budget, pod, context, now))
    throw refusal(budget.metadata.name, status)
  return recordDisruptions(budget, status, [pod.metadata.name], now)
}

/** Parses only the objects that the budget selects; the namespace may hold thousands of others. */
function loadBudgetContext(registry: Registry, budget: ApiObject): BudgetContext {
  const { namespace = '' } = budget.metadata
  const { find, list } = createRelatedLookup(registry, namespace)
  const isSelected = ({ labels }: Pick<Entry, 'labels'>) =>
    budgetSelects(budget, { metadata: { name: '', ...(labels && { labels }) } })
  return {
    find,
    findMachine: (name) => find(Machine as Kind, name) as Machine | undefined,
    pods: list(POD, isSelected),
    units: namespace === UNITS_NAMESPACE ? (list(UNIT, isSelected) as unknown as Unit[]) : [],
  }
}

function refusal(budget: string, { desiredHealthy, currentHealthy }: BudgetStatus): StatusError {
  const message = `The disruption budget ${budget} needs ${desiredHealthy} healthy pods and has ${currentHealthy} currently`
  return new StatusError(429, 'TooManyRequests', "Cannot evict pod as it would violate the pod's disruption budget.", {
    causes: [{ reason: 'DisruptionBudget', message, field: '' }],
  })
}
