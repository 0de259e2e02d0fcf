/** `flotilla compose stop`, `start`, `restart` and `scale`. They change the deployed services, in dependency order. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { JOBS } from '../../../lib/client/resources.ts'
import { namespaceName } from '../../../lib/domain/compose/names.ts'
import { specOf } from '../../../lib/domain/history/content.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { createObject, patchObject } from '../../../lib/domain/operations/client/objects.ts'
import { permissionFor, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { collectProblems, ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { withProjectLock } from '../../../lib/domain/operations/compose/lock.ts'
import {
  countReplicas,
  isJob,
  isStopped,
  planScale,
  planStart,
  planStop,
  recreateJob,
  type WorkloadChange,
} from '../../../lib/domain/operations/compose/service-state.ts'
import { type ProjectState, readProjectState } from '../../../lib/domain/operations/compose/state.ts'
import { inServiceTerms } from '../../../lib/domain/operations/compose/wording.ts'
import { RESTARTED_AT } from '../../../lib/domain/operations/workloads/restart.ts'
import { listWritableClaims } from '../../../lib/domain/workloads/writable-claims.ts'
import type { Session } from '../../cli/client/session.ts'
import { describeDeletedClaims } from '../data/deleted-claims.ts'
import { describeTransfers } from '../deploy/checks.ts'
import { requireUnpaused } from '../deploy/paused.ts'
import { requireStartable } from '../deploy/rollout-review.ts'
import { createReporter, type Reporter } from '../report.ts'
import { readHistory } from '../revisions/store.ts'
import { deleteByUid, deleteJob, SILENT_DRY_RUN, uninterrupted, withStopTimeout } from '../writes.ts'
import { createServiceWaiter, type ServiceWaiter } from './await-service.ts'
import {
  type DeployedProject,
  type DeployedService,
  hasEnded,
  readDeployed,
  SERVICE_TYPES,
  selectServices,
} from './deployed.ts'
import { dependsOn, expandSelection, inOrder, isNeededBy, type Relation, triggersRestartOf } from './order.ts'
import { findInactive, findUndeclared } from './profiles.ts'
import { findProjectName, type ProjectFlags } from './project-name.ts'

export interface LifecycleOptions extends ProjectFlags {
  /** The seconds until a container is killed. */
  readonly timeout?: number
  readonly deps?: boolean
  readonly wait?: boolean
  readonly waitTimeout?: number
}

interface Context {
  readonly session: Session
  readonly state: ProjectState
  readonly project: DeployedProject
  readonly options: LifecycleOptions
  readonly report: Reporter
  readonly waiter: ServiceWaiter
}

export function stop(session: Session, names: readonly string[], options: LifecycleOptions): Promise<void> {
  return changeProject(session, options, async (context) =>
    inOrder(await selectActive(context, names), isNeededBy, async (service) => {
      for (const warning of describeDeletedClaims(service.workload, context.state)) context.report.warn(warning)
      const change = planStop(service.workload, context.project.pods)
      if (change) await applyChange(context, service, change)
      await context.waiter.until(service.name, 'stopped')
      await context.report.outcome({ ...service, outcome: 'stopped' })
    }),
  )
}

export function start(session: Session, names: readonly string[], options: LifecycleOptions): Promise<void> {
  return changeProject(session, options, async (context) => {
    const { waiter } = context
    const services = await selectActive(context, names, dependsOn)
    requireClaims(context, services)
    await inOrder(services, dependsOn, (service) =>
      startService(context, service, services, names.includes(service.name)),
    )
    if (!options.wait) return
    const wasStarted = ({ workload }: DeployedService): boolean =>
      planStart(workload, context.project.pods) !== undefined
    await collectProblems(services.map((service) => waiter.untilUp(service.name, wasStarted(service))))
  })
}

export function restart(session: Session, names: readonly string[], options: LifecycleOptions): Promise<void> {
  return changeProject(session, options, async (context) => {
    const services = await selectActive(context, names, options.deps === false ? undefined : triggersRestartOf)
    requireClaims(context, services)
    const running = services.filter(({ containers }) => !containers.every(hasEnded))
    requireUnpaused(running.map(({ workload }) => workload))
    await requireStartable(
      context.session,
      running.map(({ workload }) => ({ workload, mode: 'update' })),
    )
    await inOrder(services, dependsOn, async (service) => {
      await awaitDependencies(context, service, services)
      await restartService(context, service)
    })
  })
}

export function scale(
  session: Session,
  [counts]: readonly [ReadonlyMap<string, number>],
  options: LifecycleOptions,
): Promise<void> {
  return changeProject(session, options, async (context) => {
    const { project, report, waiter } = context
    const named = selectServices(project, [...counts.keys()])
    const starting = named.filter(({ name }) => options.deps !== false && counts.get(name) !== 0)
    const services = [...new Set([...named, ...expandSelection(project.services, starting, dependsOn)])]
    requireClaims(
      context,
      services.filter(({ name }) => counts.get(name) !== 0),
    )
    for (const service of named) await checkScale(context, service, counts.get(service.name) ?? 0)
    const scaled = named.map(({ name, workload }) => withReplicas(workload, counts.get(name) ?? 0))
    await requireStartable(
      context.session,
      scaled.map((workload) => ({ workload, mode: workload.kind === JOBS.kind ? 'recreate' : 'scale' })),
    )
    await inOrder(services, dependsOn, async (service) => {
      const replicas = counts.get(service.name)
      if (replicas === undefined) return await startService(context, service, services, false)
      await awaitDependencies(context, service, services)
      const scalesJobs = await hasFeature(session, 'RestartPolicies')
      const change = planScale(service.workload, replicas, project.pods, scalesJobs)
      if (change) await applyChange(context, service, change)
      await waiter.until(service.name, 'service_started')
      await report.outcome({ ...service, outcome: `scaled to ${replicas}` })
    })
  })
}

async function changeProject(
  outer: Session,
  options: LifecycleOptions,
  change: (context: Context) => Promise<void>,
): Promise<void> {
  const name = await findProjectName(options, outer.signal)
  const scope = { namespace: namespaceName(name) }
  const replacing = [permissionFor('delete', JOBS, scope), permissionFor('create', JOBS, scope)]
  await requirePermissions(outer, [...SERVICE_TYPES.map((type) => permissionFor('patch', type, scope)), ...replacing])
  await withProjectLock(inServiceTerms(outer, options), name, async (session) => {
    const report = createReporter(session)
    const state = await readProjectState(session, name)
    const { settings } = readHistory(state)
    const waiter = createServiceWaiter(session, report, name, options.waitTimeout)
    await change({ session, state, project: await readDeployed(session, name, settings), options, report, waiter })
  })
}

/** The named services, or all, and those to which the relation leads. Naming a service enables its profiles. */
async function selectActive(
  { session, project, options, report }: Context,
  names: readonly string[],
  leadsTo: Relation = () => false,
): Promise<DeployedService[]> {
  const undeclared = names.length === 0 ? await findUndeclared(project, options, session.signal) : []
  for (const { name } of undeclared) report.note(`service ${name} skipped; it is not in these files`)
  const selected = selectServices(project, names).filter((service) => !undeclared.includes(service))
  const enabled = names.length > 0 ? selected.flatMap(({ profiles }) => profiles) : []
  const services = expandSelection(project.services, selected, leadsTo)
  const implied = services.filter(({ profiles }) => !profiles.some((profile) => enabled.includes(profile)))
  const inactive = await findInactive(implied, options, session.signal)
  for (const { name, profiles } of inactive) report.note(`service ${name} skipped; it needs --profile ${profiles[0]}`)
  return services.filter((service) => !inactive.includes(service))
}

function requireClaims({ state }: Context, services: readonly DeployedService[]): void {
  const problems = services.flatMap(({ workload }) => {
    const transfers = describeTransfers(workload, state)
    return transfers.length > 0 ? transfers : describeDeletedClaims(workload, state)
  })
  if (problems.length > 0) throw new ProjectError(problems)
}

function awaitDependencies(
  { waiter }: Context,
  { dependencies }: DeployedService,
  among: readonly DeployedService[],
): Promise<void> {
  return waiter.untilMet(dependencies.filter(({ service }) => among.some(({ name }) => name === service)))
}

async function startService(
  context: Context,
  service: DeployedService,
  among: readonly DeployedService[],
  isNamed: boolean,
): Promise<void> {
  const { project, report, waiter } = context
  const { name, workload, containers } = service
  // An old migration must not run on newer data by accident.
  if (!isNamed && containers.some(({ isRestored }) => isRestored))
    return report.note(`service ${name} skipped; a rollback has restored it, so it runs only if you name it`)
  const change = planStart(workload, project.pods)
  if (change === undefined && isStopped(workload)) return report.note(describeScaledToZero(name))
  if (change) {
    await awaitDependencies(context, service, among)
    await applyChange(context, service, change)
  }
  await waiter.until(name, 'service_started', new Set(containers.filter(hasEnded).map(({ pod }) => pod?.metadata.uid)))
  await report.outcome({ ...service, outcome: change ? 'started' : 'is already started' })
}

/** A changed template replaces the containers as an update does, so `start-first` and replicas avoid an outage. */
async function restartService(context: Context, service: DeployedService): Promise<void> {
  const { project, report, waiter } = context
  const { name, workload, containers } = service
  const annotations = { [RESTARTED_AT]: new Date().toISOString() }
  const replacement: WorkloadChange = isJob(workload)
    ? recreateJob(workload, countReplicas(workload))
    : { do: 'patch', patch: { spec: { template: { metadata: { annotations } } } } }
  const change = isStopped(workload) || containers.every(hasEnded) ? planStart(workload, project.pods) : replacement
  if (change === undefined) return report.note(describeScaledToZero(name))
  await applyChange(context, service, change)
  await waiter.until(name, 'service_started', new Set(containers.map(({ pod }) => pod?.metadata.uid)))
  await report.outcome({ ...service, outcome: 'restarted' })
}

function withReplicas(workload: ApiObject, replicas: number): ApiObject {
  const size =
    workload.kind === JOBS.kind ? { parallelism: replicas, completions: replicas, suspend: false } : { replicas }
  return { ...workload, spec: { ...specOf(workload), ...size } }
}

function describeScaledToZero(name: string): string {
  return `service ${name} is scaled to 0; run "flotilla compose scale ${name}=1"`
}

/** Finds a refusal before any service is changed. The server cannot check a Job that does not exist yet. */
async function checkScale(
  { session: { api, signal } }: Context,
  { name, type, workload }: DeployedService,
  replicas: number,
): Promise<void> {
  const [claim] = listWritableClaims(workload)
  if (claim === undefined || replicas <= 1) return
  const refusal = new ProjectError(
    `service ${name}: ${replicas} containers would write to the volume ${claim}; run one, or mount it ":ro"`,
  )
  if (type === JOBS) throw refusal
  const dryRun = { ...SILENT_DRY_RUN, namespace: workload.metadata.namespace, body: { spec: { replicas } }, signal }
  await patchObject(api, type, workload.metadata.name, dryRun).catch((error: unknown) => {
    throw isApiError(error, 403, 422) ? refusal : error
  })
}

async function applyChange(
  { session, options }: Context,
  { type, workload, containers }: DeployedService,
  change: WorkloadChange,
): Promise<void> {
  const pods = containers.flatMap(({ pod }) => pod ?? [])
  const { name, namespace } = workload.metadata
  if (change.do === 'patch')
    return await withStopTimeout(session, pods, options.timeout, () =>
      patchObject(session.api, type, name, { namespace, body: change.patch, signal: session.signal }),
    )
  // Between the deletion and the creation, only this process has the service's definition.
  const client = uninterrupted(session)
  await withStopTimeout(client, pods, options.timeout, () => deleteByUid(client, JOBS, workload))
  await deleteJob(client, workload, options.timeout)
  await createObject(client.api, JOBS, change.object, { signal: client.signal })
}
