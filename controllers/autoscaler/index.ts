/**
 * The HorizontalPodAutoscaler controller. Every 15 seconds it reads the scale subresource of each target and the usage
 * of its replicas, and resizes the target (plan.ts).
 */
import { isDeepStrictEqual } from 'node:util'
import { UNITS_NAMESPACE } from '../../crds/group.ts'
import { activationCommand, isInactive } from '../../crds/kind/inactive.ts'
import type { Condition } from '../../crds/kind/metadata.ts'
import { HorizontalPodAutoscaler } from '../../crds/kubernetes/autoscaling.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { parentUid } from '../../crds/unit/unit-set.ts'
import { ApiError, isApiError, writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiClient, Resource, Scale } from '../../lib/client/client.ts'
import { createInformer, type Informer } from '../../lib/client/informer.ts'
import { type NewCondition, setCondition } from '../../lib/controller/conditions.ts'
import { type ControllerDeps, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { type History, initialHistory, recordHistory } from './behavior.ts'
import { condition, plan } from './plan.ts'
import type { MetricFailure, Replica } from './recommend.ts'
import { readInstances, readPods } from './replicas.ts'

type Autoscaler = Readonly<HorizontalPodAutoscaler>
type Status = NonNullable<Autoscaler['status']>

export interface AutoscalerOptions extends ControllerDeps {
  readonly client: ApiClient
  readonly units: Pick<Informer<Unit>, 'inGroup'>
}

interface Context extends AutoscalerOptions {
  readonly clock: Clock
  readonly resources: (signal: AbortSignal) => Promise<readonly Resource[]>
  /** The active autoscalers that name the same target, including the given one. */
  readonly withSameTarget: (autoscaler: Autoscaler) => readonly Autoscaler[]
}

/** The state of one autoscaler between evaluations. */
interface AutoscalerState {
  /** An evaluation is due early if this changes. Status updates do not change it. */
  inputs: string
  dueAtMs: number
  history?: History
}

interface Evaluation {
  readonly status?: Omit<Status, 'conditions'>
  readonly conditions: readonly NewCondition[]
}

const INTERVAL_MS = 15_000
const WORKERS = 4

/** Must be started by the leader. */
export function createAutoscalers(options: AutoscalerOptions): Runnable {
  const { client, events, log, clock = systemClock } = options
  const autoscalers = createInformer({
    client,
    kind: HorizontalPodAutoscaler,
    log,
    onChange: (key) => controller.enqueue(key),
  })
  const withSameTarget = (autoscaler: Autoscaler) => autoscalers.inGroup(targetKey, targetKey(autoscaler) ?? '')
  const context: Context = { ...options, clock, withSameTarget, resources: cacheDiscovery(client, clock) }
  const memories = new Map<string, AutoscalerState>()
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const autoscaler = autoscalers.get(key)
    if (autoscaler === undefined) {
      memories.delete(key)
      return DONE
    }
    const inputs = JSON.stringify([autoscaler.metadata.uid, targetKey(autoscaler), autoscaler.spec])
    const memory = memories.get(key) ?? { inputs, dueAtMs: 0 }
    memories.set(key, memory)
    if (memory.inputs !== inputs || clock.monotonicMs() >= memory.dueAtMs) {
      await report(
        context,
        autoscaler,
        await evaluate(context, autoscaler, memory, signal).catch(reportRejection),
        signal,
      )
      Object.assign(memory, { inputs, dueAtMs: clock.monotonicMs() + INTERVAL_MS })
    }
    return { requeueAfterMs: Math.max(1, memory.dueAtMs - clock.monotonicMs()) }
  }
  const warnings = { events, objectOf: autoscalers.get }
  const controller = createController({ name: 'autoscaler', reconcile, log, clock, workers: WORKERS, warnings })
  return group('autoscaler', [autoscalers, controller])
}

function targetGroup({ spec }: Autoscaler): string {
  const { apiVersion = '' } = spec.scaleTargetRef
  return apiVersion.includes('/') ? apiVersion.slice(0, apiVersion.indexOf('/')) : ''
}

function targetKey(autoscaler: Autoscaler): string | undefined {
  const { metadata, spec } = autoscaler
  if (isInactive(metadata)) return undefined
  return [metadata.namespace, targetGroup(autoscaler), spec.scaleTargetRef.kind, spec.scaleTargetRef.name].join('/')
}

function cacheDiscovery(client: ApiClient, clock: Clock): Context['resources'] {
  let cached: { readonly resources: readonly Resource[]; readonly atMs: number } | undefined
  return async (signal) => {
    if (cached === undefined || clock.monotonicMs() - cached.atMs >= INTERVAL_MS)
      cached = { resources: await client.metadata.resources({ signal }), atMs: clock.monotonicMs() }
    return cached.resources
  }
}

async function evaluate(
  context: Context,
  autoscaler: Autoscaler,
  memory: AutoscalerState,
  signal: AbortSignal,
): Promise<Evaluation> {
  const { client, events, clock } = context
  const { metadata, spec } = autoscaler
  if (isInactive(metadata)) {
    const message = `to activate it, run: ${activationCommand(`-n ${metadata.namespace} hpa/${metadata.name}`)}`
    return { conditions: [condition('ScalingActive', false, 'Inactive', message)] }
  }
  const target = await findTarget(context, autoscaler, signal)
  if (typeof target === 'string') return { conditions: [condition('AbleToScale', false, 'FailedGetScale', target)] }
  const current = target.scale.spec.replicas ?? 0
  const replicas = await readReplicas(context, autoscaler, target, signal)
  const nowMs = clock.monotonicMs()
  memory.history ??= initialHistory(current, nowMs)
  const { desired, reason, recommended, metrics, conditions } = plan({
    spec,
    current,
    replicas,
    history: memory.history,
    nowMs,
  })
  if (recommended !== undefined)
    memory.history = recordHistory(memory.history, 'recommendations', { atMs: nowMs, value: recommended }, spec)
  const status = { currentReplicas: current, desiredReplicas: desired, currentMetrics: [...metrics] }
  if (desired === current) return { status, conditions }
  await client.updateScale(target.resource, { ...target.scale, spec: { replicas: desired } }, { signal })
  memory.history = recordHistory(memory.history, 'changes', { atMs: nowMs, value: desired - current }, spec)
  events.record(autoscaler, {
    type: 'Normal',
    reason: 'SuccessfulRescale',
    message: `New size: ${desired}; reason: ${reason}`,
  })
  return {
    status: { ...status, lastScaleTime: `${clock.now().toISOString().slice(0, 19)}Z` },
    conditions: [
      ...conditions,
      condition('AbleToScale', true, 'SucceededRescale', `the target was scaled to ${desired}`),
    ],
  }
}

/** A request that the API server rejects, such as a scale that admission denies, is retried at the next evaluation. */
function reportRejection(error: unknown): Evaluation {
  if (!(error instanceof ApiError) || error.code === 409) throw error
  return { conditions: [condition('AbleToScale', false, 'FailedUpdateScale', error.message)] }
}

interface Target {
  readonly resource: Resource
  readonly scale: Scale
}

const isUnit = ({ group, kind }: Resource): boolean => group === Unit.group && kind === Unit.kind

/** Returns a message if the target cannot be scaled. */
async function findTarget(context: Context, autoscaler: Autoscaler, signal: AbortSignal): Promise<Target | string> {
  const { namespace = '' } = autoscaler.metadata
  const { kind, name, apiVersion = '' } = autoscaler.spec.scaleTargetRef
  const resource = (await context.resources(signal)).find(
    (each) => each.kind === kind && each.group === targetGroup(autoscaler),
  )
  if (resource === undefined) return `no matches for kind "${kind}" in "${apiVersion}"; check spec.scaleTargetRef`
  if (isUnit(resource) && namespace !== UNITS_NAMESPACE)
    return `the autoscaler of a Unit must be in the namespace "${UNITS_NAMESPACE}"`
  if (resource.scope === 'Cluster' && !isUnit(resource))
    return `${kind} is cluster-scoped; the target must be namespaced or a Unit`
  try {
    return { resource, scale: await context.client.getScale(resource, name, { namespace, signal }) }
  } catch (error) {
    if (!isApiError(error, 404, 405)) throw error
    return `cannot get the scale of ${kind} ${name}: ${error.message}`
  }
}

async function readReplicas(
  { client, units, clock, withSameTarget }: Context,
  autoscaler: Autoscaler,
  { resource, scale }: Target,
  signal: AbortSignal,
): Promise<readonly Replica[] | MetricFailure> {
  const { namespace = '', name } = autoscaler.metadata
  const rival = withSameTarget(autoscaler).find(({ metadata }) => metadata.name !== name)
  if (rival)
    return {
      reason: 'AmbiguousSelector',
      message: `the autoscaler ${rival.metadata.name} has the same target; delete one of them`,
    }
  if (isUnit(resource))
    return readInstances(client, units.inGroup(parentUid, scale.metadata.uid ?? ''), signal, clock.now().getTime())
  const labelSelector = scale.status.selector
  if (!labelSelector)
    return {
      reason: 'InvalidSelector',
      message: "the target's scale has no selector; set labelSelectorPath in its definition",
    }
  return readPods(client, { namespace, labelSelector, signal }, clock.now().getTime())
}

async function report(
  { client, events, clock }: Context,
  autoscaler: Autoscaler,
  evaluation: Evaluation,
  signal: AbortSignal,
): Promise<void> {
  const before = autoscaler.status?.conditions as Condition[] | undefined
  const latest = new Map(evaluation.conditions.map((each) => [each.type, each]))
  const conditions = [...latest.values()].reduce((list, each) => setCondition(list, each, clock.now()), before ?? [])
  for (const { type, status, reason, message } of latest.values())
    if (status === 'False' && type !== 'ScalingLimited' && !EXPECTED.has(reason))
      events.record(autoscaler, { type: 'Warning', reason, message })
  const { generation } = autoscaler.metadata
  const status = {
    ...autoscaler.status,
    ...evaluation.status,
    conditions,
    ...(generation !== undefined && { observedGeneration: generation }),
  }
  if (isDeepStrictEqual(status, autoscaler.status)) return
  await writeUnlessChanged(async () => {
    await client.update(HorizontalPodAutoscaler, { ...autoscaler, status }, { subresource: 'status', signal })
  })
}

/** Reasons for not scaling that the user has chosen. */
const EXPECTED: ReadonlySet<string> = new Set(['Inactive', 'ScalingDisabled'])
