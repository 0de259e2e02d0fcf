/** Writes a checked plan: each service as soon as its dependencies allow, and independent ones concurrently. */
import { setMaxListeners } from 'node:events'
import { controllerOf } from '../../../../crds/kind/owners.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { childController } from '../../../../lib/async/abort.ts'
import { PODS } from '../../../../lib/client/resources.ts'
import type { Manifest } from '../../../../lib/manifests/manifest-text.ts'
import { sleep, systemClock } from '../../../../lib/time/clock.ts'
import { isTerminal } from '../../../../lib/workloads/pod-state.ts'
import { listObjects } from '../../client/objects.ts'
import type { Session } from '../../client/session.ts'
import type { Run } from '../../objects/atomic/apply-and-wait.ts'
import type { Change } from '../../objects/atomic/change.ts'
import { deleteAndWait } from '../../objects/atomic/deletions.ts'
import type { Listed } from '../../objects/atomic/references.ts'
import { applyAll, type Transaction } from '../../objects/atomic/transaction.ts'
import { checkHealth, deadlineAfter, printFailure } from '../../workloads/wait.ts'
import { PROJECT_LABEL, SERVICE_LABEL } from '../mapping/names.ts'
import type { ServiceDependency } from '../mapping/result.ts'
import type { ComposeProject, DependencyCondition } from '../schema.ts'
import { type NamespaceWatch, watchNamespace } from './namespace-watch.ts'
import type { ProjectPlan, ServicePlan } from './plan.ts'
import { serviceName } from './state.ts'
import { type ServiceWait, waitForService } from './wait-for-service.ts'

interface Context {
  readonly run: Run
  /** Its `interrupted` also aborts after the first failure, as does the session's signal. */
  readonly transaction: Transaction
  readonly session: Session
  readonly stop: AbortController
  readonly project: ComposeProject
  readonly plan: ProjectPlan
  readonly watch: NamespaceWatch
  /** The services whose workload is written. */
  readonly changed: ReadonlySet<string>
  /** By service and condition. Services with the same dependency share one wait. */
  readonly waits: Map<string, Promise<string | undefined>>
  /** On the monotonic clock. */
  untilMs: number
}

/** Compose gives up at the first exit of a service without a restart policy. Here it gets a second chance. */
const MAX_RESTARTS_WITHOUT_POLICY = 2
/** A container without a health check is ready for a moment even if it exits at once. Compose waits as long. */
const HOLD_MS = 500
const POLL_MS = 200

/** The cause has been printed. */
class WriteFailure extends Error {}

class ServiceFailure extends Error {
  readonly workload: Change

  constructor(summary: string, workload: Change) {
    super(summary)
    this.workload = workload
  }
}

/**
 * Skips the manifests in `transaction.applied`. With `--wait` or `--atomic`, also waits until every service is up.
 * Returns the deadline that is left for further checks, or undefined after it has printed why it failed.
 */
export async function rollOutProject(
  run: Run,
  project: ComposeProject,
  plan: ProjectPlan,
): Promise<number | undefined> {
  const { interrupted, applied, options } = run.transaction
  const stop = childController(interrupted)
  setMaxListeners(0, stop.signal)
  const session = { ...run.transaction.session, signal: stop.signal }
  const context: Context = {
    run,
    transaction: { ...run.transaction, interrupted: stop.signal },
    session,
    stop,
    project,
    plan,
    watch: watchNamespace(session, plan.state.namespace),
    changed: new Set(plan.services.filter(({ workload }) => !applied.has(workload)).map(({ name }) => name)),
    waits: new Map(),
    untilMs: deadlineAfter(run.timeoutMs),
  }
  try {
    await writeProject(context)
    if (options.wait || options.atomic) await waitUntilUp(context)
    return context.untilMs
  } catch (error) {
    if (error instanceof ServiceFailure) await reportFailure(run, error)
    else if (!(error instanceof WriteFailure)) throw error
    return undefined
  } finally {
    stop.abort()
  }
}

async function writeProject(context: Context): Promise<void> {
  const { plan } = context
  const isShared = ({ object }: Listed): boolean => serviceName(object) === undefined
  await write(context, plan.shared)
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
function findOrderedServices(services: readonly ServicePlan[], changed: ReadonlySet<string>): Set<string> {
  const ordered = new Set(changed)
  for (const { name, dependsOn } of services.toReversed())
    if (ordered.has(name)) for (const { service } of dependsOn) ordered.add(service)
  return ordered
}

/** The first failure stops the other tasks. Their writes in flight still finish, so that a revert knows of them. */
async function settle({ stop }: Context, tasks: readonly Promise<void>[]): Promise<void> {
  await Promise.all(tasks.map((task) => task.catch((error: unknown) => stop.abort(error))))
  stop.signal.throwIfAborted()
}

async function write({ transaction }: Context, manifests: readonly Manifest[]): Promise<void> {
  if (!(await applyAll(transaction, manifests))) throw new WriteFailure()
}

function remove(context: Context, targets: readonly Listed[]): Promise<void> {
  return settle(
    context,
    targets.map((target) => deleteAndWait(context.transaction, target, context.untilMs)),
  )
}

async function writeService(context: Context, service: ServicePlan): Promise<void> {
  const { transaction, plan } = context
  await write(context, service.resources)
  await remove(context, service.replaced)
  const isNew = transaction.planned.get(service.workload)?.before === undefined
  if (isNew && !plan.state.isNamespaceMissing) await waitForEarlierPods(context, service)
  await write(context, [service.workload])
}

/** A workload that was deleted in the background leaves pods that still write to the volumes. */
async function waitForEarlierPods({ session, plan, untilMs }: Context, service: ServicePlan): Promise<void> {
  const { api, out, signal } = session
  const { namespace, label } = plan.state
  const labelSelector = `${PROJECT_LABEL}=${label},${SERVICE_LABEL}=${serviceName(service.workload.object)}`
  for (let checks = 0; ; checks++) {
    const { items } = await listObjects(api, PODS, { namespace, labelSelector, signal })
    const earlier = items.find((pod) => controllerOf(pod.metadata) !== undefined && !isTerminal(pod as Pod))
    if (earlier === undefined) return
    const pod = `pod/${namespace}/${earlier.metadata.name}`
    if (performance.now() >= untilMs)
      throw new Error(
        `service ${service.name} was not started, because ${pod} has not stopped; run "flotilla why ${pod}"`,
      )
    if (checks === 0) out.note(`  waiting until ${pod} has stopped`)
    await sleep(systemClock, POLL_MS, signal)
    signal.throwIfAborted()
  }
}

async function waitForDependency(context: Context, dependent: ServicePlan, dependency: ServiceDependency) {
  const { run, session, watch, waits } = context
  const { service, condition, required } = dependency
  const wait = describeWait(context, service, condition)
  const key = `${service} ${condition}`
  if (!waits.has(key)) waits.set(key, waitForService(session, watch, wait))
  const failure = await waits.get(key)
  if (failure === undefined) return
  if (required)
    throw new ServiceFailure(`service ${dependent.name} was not applied, because ${service} ${failure}`, wait.workload)
  session.out.note(`Warning: service ${dependent.name}: its optional dependency ${service} ${failure}`)
  // The wait may have used up the time of the services that follow.
  context.untilMs = deadlineAfter(run.timeoutMs)
}

/** Only a task that another service waits for is known not to be a server. */
async function waitUntilUp(context: Context): Promise<void> {
  const { session, watch, plan, changed } = context
  const dependencies = plan.services.flatMap(({ dependsOn }) => dependsOn)
  const completed: DependencyCondition = 'service_completed_successfully'
  const waitUntilServiceIsUp = async ({ name }: ServicePlan): Promise<void> => {
    const isTask = dependencies.some(({ service, condition }) => service === name && condition === completed)
    const wait = describeWait(context, name, isTask ? completed : 'service_healthy')
    const holdMs = changed.has(name) && wait.healthcheck?.test === undefined ? HOLD_MS : 0
    const failure = await waitForService(session, watch, { ...wait, holdMs })
    if (failure !== undefined) throw new ServiceFailure(`service ${name} ${failure}`, wait.workload)
  }
  await settle(context, plan.services.map(waitUntilServiceIsUp))
}

function describeWait(context: Context, name: string, condition: DependencyCondition): ServiceWait {
  const { transaction, project, plan, untilMs } = context
  const service = plan.services.find((each) => each.name === name) as ServicePlan
  const workload = transaction.applied.get(service.workload) as Change
  const { healthcheck, restart, deploy } = project.services[name] ?? {}
  const hasRestartPolicy = restart !== undefined || deploy?.restart_policy !== undefined
  const maxRestarts = hasRestartPolicy ? Number.POSITIVE_INFINITY : MAX_RESTARTS_WITHOUT_POLICY
  return { name, workload, condition, healthcheck, holdMs: 0, maxRestarts, untilMs }
}

async function reportFailure(run: Run, { message, workload }: ServiceFailure): Promise<void> {
  const session = { ...run.transaction.session, signal: run.transaction.interrupted }
  run.unhealthyObjects = [workload]
  const unhealthy = await checkHealth(session, [workload]).catch(() => [])
  await printFailure(session, { summary: message, unhealthy })
}
