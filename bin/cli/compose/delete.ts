/** `flotilla delete -f compose.yaml`: deletes a project's objects by their label, and its volumes only on request. */

import { CLAIMS, NAMESPACES } from '../../../lib/client/resources.ts'
import { hasPermission, permissionFor, requirePermissions } from '../client/permissions.ts'
import type { Session } from '../client/session.ts'
import { findDependents } from '../objects/atomic/cascade.ts'
import type { Listed } from '../objects/atomic/references.ts'
import { type DeleteOptions, deleteTargets } from '../objects/delete.ts'
import { forgetMounts, recordMounts } from './data/record.ts'
import { findForeignOwner, findNamesake, toServiceLabel } from './deploy/ownership.ts'
import { isServiceWorkload, type ProjectState, readProjectState, serviceName } from './deploy/state.ts'
import { ProjectError } from './error.ts'
import { describeClaims } from './fleet-facts.ts'
import { EMPTY_FLEET } from './mapping/input.ts'
import { PROJECT_LABEL } from './mapping/names.ts'
import { type ComposeOptions, loadSelectedProject } from './options.ts'
import { createReporter } from './report.ts'
import type { ComposeProject } from './schema.ts'
import { translateProject } from './translate.ts'

type Options = DeleteOptions & ComposeOptions

export async function deleteProject(session: Session, files: readonly string[], options: Options): Promise<void> {
  const report = createReporter(session)
  const project = await loadSelectedProject(session, files, options)
  const state = await readProjectState(session, project.name)
  const ownsNamespace = state.namespaceObject?.metadata.labels?.[PROJECT_LABEL] === state.label
  if (!ownsNamespace && state.own.length === 0 && state.mountRecord === undefined) {
    if (options.ignoreNotFound) return
    throw new ProjectError(`the project ${project.name} is not deployed; if it was applied with -n, pass the same name`)
  }
  const owner = findForeignOwner(state) ?? findNamesake(project, state, session.api.namespace)
  if (owner !== undefined) throw new ProjectError(`${owner}; nothing was deleted`)

  const deleteOptions = { ...options, ignoreNotFound: true }
  const claims = state.own.filter(({ type }) => type === CLAIMS)
  const keptClaims = options.volumes ? await findUndeclaredClaims(project, state, claims) : claims
  const deleted = state.own.filter((each) => !keptClaims.includes(each))
  await requirePermissions(
    session,
    deleted.map(({ type, namespace, name }) => permissionFor('delete', type, { namespace, name })),
  )
  await (options.volumes ? forgetMounts(session, state) : recordMounts(session, state, !ownsNamespace))
  // The pods need their names, policies and Secrets until they have stopped.
  for (const workloads of groupInStopOrder(project, state.own.filter(isServiceWorkload)))
    await deleteTargets(session, workloads, deleteOptions, 'Foreground')
  const rest = deleted.filter((each) => !isServiceWorkload(each))
  await deleteTargets(session, rest, deleteOptions)

  if (keptClaims.length > 0) {
    const names = keptClaims.map(({ name }) => `pvc/${name}`).join(', ')
    report.note(`kept the namespace ${state.namespace} and its volumes: ${names}`)
    const remedy = options.volumes
      ? `the project's active services do not use them; to delete one, run: flotilla delete pvc/NAME -n ${state.namespace}`
      : 'the next apply uses their data again; --volumes deletes them'
    report.note(remedy)
    return
  }
  if (ownsNamespace) await deleteNamespaceIfEmpty(session, state, deleteOptions)
}

/** As with Compose, `--volumes` does not delete a volume that has left the file. */
async function findUndeclaredClaims(
  project: ComposeProject,
  state: ProjectState,
  claims: readonly Listed[],
): Promise<Listed[]> {
  const fleet = { ...EMPTY_FLEET, claims: describeClaims(state) }
  const { objects } = await translateProject(project, { images: new Map(), fleet })
  const declared = new Set(objects.filter(({ kind }) => kind === CLAIMS.kind).map(({ metadata }) => metadata.name))
  return claims.filter(({ name }) => !declared.has(name))
}

/** Dependents come first, so that an application can still reach its database while it stops. Pure. */
function groupInStopOrder(project: ComposeProject, workloads: readonly Listed[]): Listed[][] {
  const dependencies = new Map(
    Object.entries(project.services).map(([name, service]) => [
      toServiceLabel(project, name),
      Object.keys(service.depends_on ?? {}).map((dependency) => toServiceLabel(project, dependency)),
    ]),
  )
  const groups: Listed[][] = []
  let remaining = workloads
  // Compose has rejected cycles, so every round removes a service.
  while (remaining.length > 0) {
    const needed = new Set(remaining.flatMap(({ object }) => dependencies.get(serviceName(object) ?? '') ?? []))
    const isNeeded = ({ object }: Listed): boolean => needed.has(serviceName(object) ?? '')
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
  const reason = mayDelete ? await findDependents(session, namespaceObject) : 'you may not delete namespaces'
  if (reason === undefined)
    return await deleteTargets(session, [{ type: NAMESPACES, namespace: undefined, name }], options)
  createReporter(session).note(`kept the namespace ${name}, because ${reason}`)
}
