/** Maps a project, plans its changes and runs every check, without writing to the fleet. */

import { NAMESPACES } from '../../../lib/client/resources.ts'
import { hasPermission, permissionFor } from '../../../lib/domain/operations/client/permissions.ts'
import { dryRunProject } from '../../../lib/domain/operations/compose/dry-run.ts'
import { type Problem, ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { isServiceWorkload, type ProjectState, readProjectState } from '../../../lib/domain/operations/compose/state.ts'
import type { Change } from '../../../lib/domain/operations/rollout/change.ts'
import { isUnchanged, type Transaction } from '../../../lib/domain/operations/rollout/transaction.ts'
import { checkDetachments, warnOfMovedMounts } from '../data/check.ts'
import { readDeployedAttachments } from '../data/record.ts'
import { warnOfTwin } from '../data/twin.ts'
import { readUnmountedData } from '../data/unmounted-data.ts'
import { readFleetFacts } from '../fleet-facts.ts'
import type { Revision } from '../revisions/revision.ts'
import type { ComposeProject } from '../schema.ts'
import { translateProject } from '../translate.ts'
import { checkBlankedValues } from '../variables/index.ts'
import { checkPlan } from './checks.ts'
import { listDeclaredServices } from './declared-services.ts'
import { withDirectory, withoutDirectory } from './directory-record.ts'
import { findMissingInputs, listInputs, warnOfMissingInputs, withInputs, withoutInputs } from './input-record.ts'
import type { Operation } from './operation.ts'
import { findForeignOwner, findNamesake, toServiceLabel } from './ownership.ts'
import { type ProjectPlan, planProject } from './plan.ts'
import { isPublishingService, warnOfUncheckedPorts } from './ports.ts'
import { selectDesired, selectServices } from './selection.ts'
import { listClosedNetworks, warnOfSharedNetworks } from './shared-networks.ts'
import { warnOfRemovedUploads } from './warnings.ts'

/** A plan that has passed its checks. The transaction has its dry-run results. */
export interface Prepared {
  readonly plan: ProjectPlan
  readonly warnings: readonly string[]
  readonly isChanging: boolean
  /** The revision that a rollback returns to. */
  readonly restored?: Revision
}

/** `images` replace the images of the services that are built. Rejects with all problems at once. */
export async function prepareProject(
  operation: Operation,
  project: ComposeProject,
  images: ReadonlyMap<string, string>,
): Promise<Prepared> {
  const { transaction, options } = operation
  const { session } = transaction
  const state = await readProjectState(session, project.name)
  const fleet = await readFleetFacts(session, project, state)
  const mapped = await translateProject(project, { images, fleet })
  const declaredServices = await listDeclaredServices(session, project, state.own.filter(isServiceWorkload))
  const planOptions = {
    declaredServices,
    removeOrphans: options.removeOrphans === true,
    keepsNetworks: options.noRecreate,
    rerunsTasks: options.rerunsTasks,
    scalesJobs: fleet.honorsRestartPolicies,
  }
  const patchNamespace = permissionFor('patch', NAMESPACES, { name: state.namespace })
  const writesNamespace = state.isNamespaceMissing || (await hasPermission(session, patchNamespace))
  const inputs = listInputs(project, state, omitsServices(operation, project, state))
  const objects = mapped.objects
    .filter(({ kind }) => writesNamespace || kind !== NAMESPACES.kind)
    .map((object) => withInputs(withDirectory(object, project.directory), inputs))
  const plan = planProject(selectDesired(project, { ...mapped, objects }, state, options), state, planOptions)

  const foreignOwner = findForeignOwner(state)
  if (foreignOwner !== undefined) throw new ProjectError([foreignOwner, ...mapped.refusals, ...checkPlan(plan)])
  const problems = await findProblems(transaction, plan, mapped.refusals)
  const missing = findMissingInputs(project, state, process.env)
  problems.push(...(await checkBlankedValues(project, plan, missing.variables, session.signal)))
  const isChanging = hasChanges(transaction, plan, listClosedNetworks(project, state).length > 0)
  const namesake = isChanging ? findNamesake(project, state, session.api.namespace) : undefined
  if (namesake !== undefined) problems.unshift(namesake)
  else if (mapped.refusals.length === 0) {
    const source = { declaredServices, vacantPaths: mapped.vacantPaths ?? new Map() }
    problems.push(...checkDetachments(operation, plan, source, await readUnmountedData(session, state)))
  }
  if (problems.length > 0) throw new ProjectError(problems)

  const warnings = [
    ...(await warnOfTwin(session, project, plan)),
    ...mapped.warnings,
    ...(isChanging ? warnOfMissingInputs(missing) : []),
    ...warnOfRemovedUploads(plan),
    ...warnOfMovedMounts(plan),
    ...(await warnOfUncheckedPorts(session, plan)),
    ...(await warnOfSharedNetworks(session, project, state, writesNamespace)),
  ]
  return { plan, warnings, isChanging }
}

/** Runs the checks that need no Compose file, so that a rollback passes them too. */
export async function findProblems(
  transaction: Transaction,
  plan: ProjectPlan,
  refusals: readonly string[] = [],
): Promise<Problem[]> {
  // The other objects of a refused project are incomplete.
  const manifests = plan.manifests.filter((each) => refusals.length === 0 || isPublishingService(each))
  const { isNamespaceMissing } = plan.state
  transaction.planned.clear()
  const objections = await dryRunProject(transaction, { manifests, isNamespaceMissing, services: plan.services })
  return [...refusals, ...checkPlan(plan), ...objections.map((formatted) => ({ formatted }))]
}

/** The directory and the inputs are recorded only along with another change, so that a second checkout writes nothing. */
export function hasChanges({ planned }: Transaction, plan: ProjectPlan, needsLabel = false): boolean {
  const { manifests, obsolete, services } = plan
  const relevant = manifests.filter(({ object }) => object.kind !== 'Namespace' || needsLabel)
  const isWritten = relevant.some((each) => changesContent(planned.get(each)))
  return isWritten || obsolete.length > 0 || services.some(({ replaced }) => replaced.length > 0)
}

function changesContent(change: Change | undefined): boolean {
  if (change?.before === undefined) return true
  const before = withoutInputs(withoutDirectory(change.before))
  const after = withoutInputs(withoutDirectory(change.after))
  return !isUnchanged({ ...change, before, after })
}

/** Whether a service that is deployed, or was taken down, keeps the settings of an earlier apply. */
function omitsServices({ options }: Operation, project: ComposeProject, state: ProjectState): boolean {
  const selected = [...selectServices(project, options)].map((name) => toServiceLabel(project, name))
  return [...readDeployedAttachments(state).keys()].some((label) => options.noRecreate || !selected.includes(label))
}
