/** Writes a checked plan: each service as soon as its dependencies allow, and independent ones concurrently. */

import { PROJECT_LABEL } from '../../../../crds/keys/compose.ts'
import { controllerOf } from '../../../../crds/kind/owners.ts'
import type { Dependency, Limits } from '../../../../crds/rollout/compose-plan.ts'
import { PODS } from '../../../client/resources.ts'
import { SERVICE_LABEL } from '../../compose/names.ts'
import type { Manifest } from '../../manifests/manifest-text.ts'
import { mayFailOver } from '../../workloads/compose-failover.ts'
import { isTerminal } from '../../workloads/pod-state.ts'
import { STABILITY_PERIOD_MS } from '../../workloads/startup.ts'
import { follow } from '../client/follow.ts'
import { listObjects } from '../client/objects.ts'
import { type Change, keyOf } from '../rollout/change.ts'
import { deleteAndWait } from '../rollout/deletions.ts'
import { beginWait } from '../rollout/journal.ts'
import type { Listed } from '../rollout/references.ts'
import { applyAll, type Transaction } from '../rollout/transaction.ts'
import { checkHealth, explainFailure } from '../workloads/wait.ts'
import type { DependencyCondition } from './conditions.ts'
import { ProjectError } from './error.ts'
import { type NamespaceWatch, watchNamespace } from './namespace-watch.ts'
import { serviceName } from './state.ts'
import { type ServiceWait, waitForService } from './wait-for-service.ts'

export interface ServiceWrites {
  readonly name: string
  readonly workload: Manifest
  /** The objects that must exist before its pods do. */
  readonly resources: readonly Manifest[]
  /** Only services that come earlier in the plan. */
  readonly dependsOn: readonly Dependency[]
  readonly limits: Limits
  /** The workloads that must be gone first: one of another kind, or a Job that runs again. */
  readonly replaced: readonly Listed[]
}

export interface ProjectWrites {
  /** The Namespace, the claims and the networks' policies. */
  readonly shared: readonly Manifest[]
  /** Dependencies come first. */
  readonly services: readonly ServiceWrites[]
  /** The objects to delete. Never claims or Secrets. */
  readonly obsolete: readonly Listed[]
}

export interface OrderedPlan extends ProjectWrites {
  readonly namespace: string
  /** The value of the project's label. */
  readonly label: string
  readonly isNamespaceNew: boolean
  readonly unchanged: ReadonlySet<Manifest>
}

interface Context {
  readonly transaction: Transaction
  readonly plan: OrderedPlan
  readonly watch: NamespaceWatch
  /** The services whose workload is written. */
  readonly changed: ReadonlySet<string>
  /** By service and condition. Services with the same dependency share one wait. */
  readonly waits: Map<string, Promise<string | undefined>>
  /** On the monotonic clock. */
  untilMs: number
}

/**
 * Skips the manifests in `transaction.applied`. With `--wait` or `--atomic`, also waits until every service is up.
 * Returns the deadline that is left for further checks.
 */
export async function rollOutProject(transaction: Transaction, plan: OrderedPlan, untilMs: number): Promise<number> {
  const { session, options } = transaction
  const changed = plan.services.filter(({ workload }) => !plan.unchanged.has(workload))
  const context: Context = {
    transaction,
    plan,
    watch: watchNamespace(session, plan.namespace),
    changed: new Set(changed.map(({ name }) => name)),
    waits: new Map(),
    untilMs,
  }
  await writeProject(context)
  if (options.wait || options.atomic) await waitUntilUp(context)
  return context.untilMs
}

/** The waits for dependencies and for health share one deadline. */
export function beginProjectWait(transaction: Transaction): Promise<number> {
  return beginWait(transaction, 'project')
}

async function writeProject(context: Context): Promise<void> {
  const { transaction, plan } = context
  const isShared = ({ object }: Listed): boolean => serviceName(object) === undefined
  await applyAll(transaction, plan.shared)
  // Another service may need their ports, host names or volumes.
  await remove(
    context,
    plan.obsolete.filter((each) => !isShared(each)),
  )
  const ordered = findOrderedServices(plan.services, context.changed)
  const steps = new Map<string, Promise<void>>()
  for (const service of plan.services) {
    const dependencies = ordered.has(service.name) ? service.dependsOn : []
    const waits = dependencies.map(async (dependency) => {
      await steps.get(dependency.service)
      await waitForDependency(context, service, dependency)
    })
    steps.set(
      service.name,
      settle(context, waits).then(() => writeService(context, service)),
    )
  }
  await settle(context, [...steps.values()])
  // The previous pods need the policies of their networks while the new ones wait for their dependencies.
  await remove(context, plan.obsolete.filter(isShared))
}

/** The services that wait for their dependencies: the changed ones, and those that a changed one depends on. Pure. */
function findOrderedServices(services: readonly ServiceWrites[], changed: ReadonlySet<string>): Set<string> {
  const ordered = new Set(changed)
  for (const { name, dependsOn } of services.toReversed())
    if (ordered.has(name)) for (const { service } of dependsOn) ordered.add(service)
  return ordered
}

/** The first failure stops the other tasks. Their writes in flight still finish, so that a revert knows of them. */
async function settle({ transaction }: Context, tasks: readonly Promise<void>[]): Promise<void> {
  await Promise.all(tasks.map((task) => task.catch(transaction.stop)))
  transaction.session.signal.throwIfAborted()
}

function remove(context: Context, targets: readonly Listed[]): Promise<void> {
  return settle(
    context,
    targets.map((target) => deleteAndWait(context.transaction, target, context.untilMs)),
  )
}

async function writeService(context: Context, service: ServiceWrites): Promise<void> {
  const { transaction, plan } = context
  await applyAll(transaction, service.resources)
  await remove(context, service.replaced)
  const workload = transaction.planned.get(service.workload) as Change
  // A previous process may have created the workload, whose pods are not earlier ones.
  const isMissing =
    workload.before === undefined && !transaction.changes.some((each) => keyOf(each) === keyOf(workload))
  if (isMissing && !plan.isNamespaceNew) await waitForEarlierPods(context, service)
  await applyAll(transaction, [service.workload])
}

/** Keeps two pods from writing to the same volumes: a workload that was deleted in the background leaves its pods. */
async function waitForEarlierPods({ transaction, plan, untilMs }: Context, service: ServiceWrites): Promise<void> {
  const { session } = transaction
  const { namespace, label } = plan
  const labelSelector = `${PROJECT_LABEL}=${label},${SERVICE_LABEL}=${serviceName(service.workload.object)}`
  const listEarlierPods = async (): Promise<string[]> => {
    const { items } = await listObjects(session.api, PODS, { namespace, labelSelector, signal: session.signal })
    return items
      .filter((pod) => controllerOf(pod.metadata) && !isTerminal(pod) && !mayFailOver(pod))
      .map(({ metadata }) => `pod/${namespace}/${metadata.name}`)
  }
  await follow(session, {
    subject: `the earlier pods of service ${service.name}`,
    read: listEarlierPods,
    check: (pods) => pods.length === 0 || undefined,
    describe: ([pod]) => `  waiting until ${pod} has stopped`,
    timeoutMs: untilMs - performance.now(),
    onTimeout: ([pod]) => {
      throw new ProjectError(
        `service ${service.name} was not started, because ${pod} has not stopped; run "flotilla why ${pod}"`,
      )
    },
  })
}

async function waitForDependency(context: Context, dependent: ServiceWrites, dependency: Dependency) {
  const { transaction, watch, waits } = context
  const { service, condition, required } = dependency
  const wait = describeWait(context, service, condition)
  const key = `${service} ${condition}`
  if (!waits.has(key)) waits.set(key, waitForService(transaction.session, watch, wait))
  const failure = await waits.get(key)
  if (failure === undefined) return
  if (required)
    throw await diagnose(
      context,
      `service ${dependent.name} was not applied, because ${service} ${failure}`,
      wait.workload,
    )
  transaction.session.out.note(`Warning: service ${dependent.name}: its optional dependency ${service} ${failure}`)
  // The wait may have used up the time of the services that follow.
  delete transaction.progress.wait
  context.untilMs = await beginProjectWait(transaction)
}

/** Only a task that another service waits for is known not to be a server. */
async function waitUntilUp(context: Context): Promise<void> {
  const { transaction, watch, plan, changed } = context
  const { session, options, minReadyMs = STABILITY_PERIOD_MS } = transaction
  // --atomic spends its own period afterward, when it also watches the rest of the fleet.
  const periodMs = options.atomic ? Math.min(minReadyMs, STABILITY_PERIOD_MS) : minReadyMs
  const dependencies = plan.services.flatMap(({ dependsOn }) => dependsOn)
  const completed: DependencyCondition = 'service_completed_successfully'
  const waitUntilServiceIsUp = async ({ name }: ServiceWrites): Promise<void> => {
    const mustComplete = dependencies.some(({ service, condition }) => service === name && condition === completed)
    const wait = describeWait(context, name, mustComplete ? completed : 'service_healthy')
    const failure = await waitForService(session, watch, { ...wait, holdMs: periodMs, isChanged: changed.has(name) })
    if (failure !== undefined) throw await diagnose(context, `service ${name} ${failure}`, wait.workload)
  }
  await settle(context, plan.services.map(waitUntilServiceIsUp))
}

function describeWait(context: Context, name: string, condition: DependencyCondition): ServiceWait {
  const { transaction, plan, untilMs } = context
  const service = plan.services.find((each) => each.name === name) as ServiceWrites
  const workload = transaction.applied.get(service.workload) as Change
  return { name, workload, condition, limits: service.limits, holdMs: 0, untilMs }
}

/** Adds the root cause and the last log lines to the failure of a service. */
async function diagnose({ transaction }: Context, summary: string, workload: Change): Promise<ProjectError> {
  const { session } = transaction
  transaction.unhealthyObjects = [...transaction.unhealthyObjects, workload]
  const unhealthy = await checkHealth(session, [workload]).catch(() => [])
  return new ProjectError([{ formatted: await explainFailure(session, { summary, unhealthy }) }])
}
