/** `flotilla delete -f compose.yaml`: deletes the services that the files name, and their volumes only on request. */

import { PROJECT_LABEL } from '../../crds/keys/compose.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import { CLAIMS, NAMESPACES, PODS } from '../../lib/client/resources.ts'
import { listObjects } from '../../lib/domain/operations/client/objects.ts'
import { hasPermission, permissionFor, requirePermissions } from '../../lib/domain/operations/client/permissions.ts'
import { ProjectError } from '../../lib/domain/operations/compose/error.ts'
import { withProjectLock } from '../../lib/domain/operations/compose/lock.ts'
import { listServicePods } from '../../lib/domain/operations/compose/service-state.ts'
import {
  isServiceWorkload,
  objectsOf,
  type ProjectState,
  readProjectState,
  serviceName,
} from '../../lib/domain/operations/compose/state.ts'
import { findDependents } from '../../lib/domain/operations/rollout/cascade.ts'
import type { Listed } from '../../lib/domain/operations/rollout/references.ts'
import { isOnLostMachine } from '../../lib/domain/workloads/pod-state.ts'
import type { Session } from '../cli/client/session.ts'
import { DEFAULT_DELETE_SECONDS, type DeleteOptions, deleteTargets, shouldWait } from '../cli/objects/delete.ts'
import { listAttachments } from './data/attachments.ts'
import { reportKeptData, warnOfUnmountedData } from './data/kept-data.ts'
import { forgetMounts, readDeployedAttachments, recordMounts } from './data/record.ts'
import { readUnmountedData } from './data/unmounted-data.ts'
import { deleteWorkloads } from './delete-workloads.ts'
import { listDeclaredServices } from './deploy/declared-services.ts'
import { type DeletionRequest, describeRemaining, listWorkloads, planDeletion } from './deploy/deletion.ts'
import { findForeignOwner, findNamesake, toServiceLabel } from './deploy/ownership.ts'
import { describeClaims } from './fleet-facts.ts'
import { deletePins, readPins } from './images/pin-record.ts'
import { describeUnstoppable } from './lost-machines.ts'
import { EMPTY_FLEET } from './mapping/input.ts'
import { type ComposeOptions, loadSelectedProject } from './options.ts'
import { createReporter } from './report.ts'
import { isHistory, readHistory } from './revisions/store.ts'
import type { ComposeProject, ProjectOutline } from './schema.ts'
import { translateProject } from './translate.ts'
import { deleteByUid, withStopTimeout } from './writes.ts'

interface DownOptions {
  readonly stopSeconds?: number | undefined
  /** Keeps an otherwise empty namespace for the images' digests, as Compose keeps the images. */
  readonly keepsImages?: boolean
}

type Options = DeleteOptions & ComposeOptions & DownOptions

export async function deleteProject(session: Session, files: readonly string[], options: Options): Promise<void> {
  const project = await loadSelectedProject(session, files, options)
  await withProjectLock(session, project.name, (locked) => takeDown(locked, project.name, options, project))
}

/** Needs no files: the services, their order and their volumes are the deployed ones. */
export function deleteProjectByName(session: Session, name: string, options: Options): Promise<void> {
  return withProjectLock(session, name, (locked) => takeDown(locked, name, options))
}

async function takeDown(
  session: Session,
  projectName: string,
  options: Options,
  loaded?: ComposeProject,
): Promise<void> {
  const report = createReporter(session)
  const state = await readProjectState(session, projectName)
  const project = loaded ?? outlineDeployed(projectName, state)
  const ownsNamespace = isOwnNamespace(state)
  const hasPins = (await readPins(session, state.namespace)).length > 0
  const hasRecords = state.mountRecord !== undefined || (hasPins && options.volumes)
  if (!ownsNamespace && state.own.length === 0 && !hasRecords) {
    if (options.ignoreNotFound) return
    throw new ProjectError(`the project ${project.name} is not deployed; if it was applied with -n, pass the same name`)
  }
  const owner = findForeignOwner(state) ?? (loaded && findNamesake(loaded, state, session.api.namespace))
  if (owner !== undefined) throw new ProjectError(`${owner}; nothing was deleted`)

  const deleteOptions = {
    ...options,
    ignoreNotFound: true,
    timeout: options.timeout ?? defaultTimeout(state, options.stopSeconds),
  }
  const request = await buildRequest(session, state, options, loaded)
  const deletion = planDeletion(project, state, request)
  const { deleted, isPartial } = deletion
  await requirePermissions(
    session,
    deleted.map(({ type, namespace, name }) => permissionFor('delete', type, { namespace, name })),
  )
  if (shouldWait(options)) requireStoppable(state, deleted)
  const unmountedData = await readUnmountedData(session, state)
  const recording =
    options.volumes && !isPartial
      ? forgetMounts(session, state, deletion)
      : recordMounts(session, state, isPartial || !ownsNamespace)
  // A quota or a role that forbids ConfigMaps must not keep a project running.
  await recording.catch((error: unknown) => {
    if (!isApiError(error, 403)) throw error
    report.warn(`the next apply cannot be compared with the current mounts: ${error.message}`)
  })
  // The pods need their names, policies and Secrets until they have stopped.
  for (const workloads of groupInStopOrder(project, deleted.filter(isServiceWorkload))) {
    await applyStopTimeout(session, state, workloads, options.stopSeconds)
    await deleteWorkloads(session, state.namespace, workloads, deleteOptions)
  }
  const rest = deleted.filter((each) => !isServiceWorkload(each) && !isHistory(each))
  await deleteTargets(session, rest, deleteOptions)
  // The output lists only the objects that an apply has listed.
  for (const { type, object } of deleted.filter(isHistory)) await deleteByUid(session, type, object, {})
  for (const note of describeRemaining(deletion, request)) report.note(note)
  warnOfUnmountedData(session, deleted, unmountedData)
  if (shouldWait(options)) await reportKeptData(session, state.namespace, deleted)
  if (!isPartial) await releaseNamespace(session, state, deleted, { ...deleteOptions, hasPins })
}

async function buildRequest(
  session: Session,
  state: ProjectState,
  { services = [], volumes, removeOrphans = false }: Options,
  loaded: ComposeProject | undefined,
): Promise<DeletionRequest> {
  const listClaims = () => (loaded ? listDeclaredClaims(loaded, state, services) : listMountedClaims(state, services))
  return {
    services,
    declared: loaded && (await listDeclaredServices(session, loaded, listWorkloads(state))),
    removeOrphans,
    claims: volumes ? await listClaims() : new Set(),
  }
}

/** Until the machine returns, a half-deleted service could be neither removed nor applied again. */
function requireStoppable(state: ProjectState, deleted: readonly Listed[]): void {
  const workloads = deleted.filter(isServiceWorkload).map(({ object }) => object)
  const problems = describeUnstoppable(workloads, objectsOf(state, PODS))
  const formatted = 'nothing was deleted; "flotilla compose stop SERVICE" stops the containers on the other machines'
  if (problems.length > 0) throw new ProjectError([...problems, { formatted }])
}

function isOwnNamespace({ namespaceObject, label }: ProjectState): boolean {
  return namespaceObject?.metadata.labels?.[PROJECT_LABEL] === label
}

/** Deletes the namespace, or reports what it is kept for. */
async function releaseNamespace(
  session: Session,
  state: ProjectState,
  deleted: readonly Listed[],
  { hasPins, ...options }: Options & { readonly hasPins: boolean },
): Promise<void> {
  const report = createReporter(session)
  const keptClaims = state.own.filter((each) => each.type === CLAIMS && !deleted.includes(each))
  if (keptClaims.length > 0) {
    const names = keptClaims.map(({ name }) => `pvc/${name}`).join(', ')
    report.note(`kept the namespace ${state.namespace} and its volumes: ${names}`)
    const remedy = options.volumes
      ? `the project's active services do not use them; to delete one, run: flotilla delete pvc/NAME -n ${state.namespace}`
      : 'the next apply uses their data again; --volumes deletes them'
    report.note(remedy)
    return
  }
  if (hasPins && options.volumes) await deletePins(session, state.namespace)
  else if (hasPins && (options.keepsImages || !isOwnNamespace(state)))
    return report.note(`kept the namespace ${state.namespace} and its images' digests; --volumes deletes them`)
  if (isOwnNamespace(state)) await deleteNamespaceIfEmpty(session, state, options)
}

function listPodsOf(workloads: readonly Listed[], state: ProjectState): Readonly<Pod>[] {
  return workloads.flatMap(({ object }) => listServicePods(object, objectsOf(state, PODS)))
}

async function applyStopTimeout(
  session: Session,
  state: ProjectState,
  workloads: readonly Listed[],
  stopSeconds: number | undefined,
): Promise<void> {
  if (stopSeconds === undefined) return
  const pods = listPodsOf(workloads, state)
  const deleteAll = () => Promise.all(workloads.map(({ type, object }) => deleteByUid(session, type, object)))
  await withStopTimeout(session, pods, stopSeconds, deleteAll)
}

/** The pods have the `stop_grace_period` that was deployed, which may not be the file's. */
function defaultTimeout(state: ProjectState, stopSeconds = 0): string {
  const gracePeriods = objectsOf(state, PODS).map(({ spec }) => Number(spec.terminationGracePeriodSeconds ?? 0))
  return `${DEFAULT_DELETE_SECONDS + Math.max(stopSeconds, ...gracePeriods)}s`
}

/** The claims of the named services, or of all. As with Compose, `--volumes` spares a volume that has left the file. */
async function listDeclaredClaims(
  project: ComposeProject,
  state: ProjectState,
  names: readonly string[],
): Promise<Set<string>> {
  const fleet = { ...EMPTY_FLEET, claims: describeClaims(state) }
  const { objects, services } = await translateProject(project, { images: new Map(), fleet })
  const declared = objects.filter(({ kind }) => kind === CLAIMS.kind).map(({ metadata }) => metadata.name)
  const named = services.filter(({ name }) => names.includes(name))
  const mounted = named.flatMap(({ workload }) => listAttachments(workload)).map(({ store }) => store)
  return new Set(declared.filter((name) => names.length === 0 || mounted.includes(name)))
}

/** The claims that the named services, or all, mount or have last mounted. Pure. */
function listMountedClaims(state: ProjectState, names: readonly string[]): Set<string> {
  const selected = [...readDeployedAttachments(state)].filter(([name]) => names.length === 0 || names.includes(name))
  return new Set(selected.flatMap(([, attachments]) => attachments.map(({ store }) => store)))
}

function outlineDeployed(name: string, state: ProjectState): ProjectOutline {
  const services = Object.values(readHistory(state).settings).map((settings) => {
    const dependencies = settings.dependsOn.map((dependency) => [dependency.service, dependency])
    return [settings.name, { depends_on: Object.fromEntries(dependencies) }]
  })
  return { name, services: Object.fromEntries(services) }
}

/** Dependents come first, so that an application can still reach its database while it stops. Pure. */
function groupInStopOrder(project: ProjectOutline, workloads: readonly Listed[]): Listed[][] {
  const dependencies = new Map(
    Object.entries(project.services).map(([name, service]) => [
      toServiceLabel(project, name),
      Object.keys(service.depends_on ?? {}).map((dependency) => toServiceLabel(project, dependency)),
    ]),
  )
  const groups: Listed[][] = []
  let remaining = workloads
  while (remaining.length > 0) {
    const needed = new Set(remaining.flatMap(({ object }) => dependencies.get(serviceName(object) ?? '') ?? []))
    const isNeeded = ({ object }: Listed): boolean => needed.has(serviceName(object) ?? '')
    // Services that were deployed from different versions of the file can form a cycle.
    if (remaining.every(isNeeded)) return [...groups, [...remaining]]
    groups.push(remaining.filter((each) => !isNeeded(each)))
    remaining = remaining.filter(isNeeded)
  }
  return groups
}

/** The namespace may also hold external volumes, backups, or objects that the user has added. */
async function deleteNamespaceIfEmpty(session: Session, state: ProjectState, options: Options): Promise<void> {
  const { namespace: name, namespaceObject } = state
  if (namespaceObject === undefined) return
  const mayDelete = await hasPermission(session, permissionFor('delete', NAMESPACES, { namespace: name, name }))
  const reason = mayDelete
    ? ((await findDependents(session, namespaceObject)) ?? (await describeLostPod(session, name)))
    : 'you may not delete namespaces'
  if (reason === undefined)
    return await deleteTargets(session, [{ type: NAMESPACES, namespace: undefined, name }], options)
  createReporter(session).note(`kept the namespace ${name}, because ${reason}`)
}

/** Such a pod can outlive its workload. It would keep the namespace terminating, which blocks the next apply. */
async function describeLostPod({ api, signal }: Session, namespace: string): Promise<string | undefined> {
  const { items } = await listObjects(api, PODS, { namespace, signal })
  const lost = items.find(isOnLostMachine)
  return lost && `pod/${lost.metadata.name} is on ${lost.spec.nodeName}, which does not respond`
}
