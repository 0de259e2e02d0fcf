/** Maps a project, plans its changes and runs every check, without writing to the fleet. */
import { isComposeObject } from '../../../../crds/kubernetes/compose-labels.ts'
import { NAMESPACES } from '../../../../lib/client/resources.ts'
import { run } from '../../../../lib/os/command.ts'
import { hasPermission, permissionFor } from '../../client/permissions.ts'
import type { Session } from '../../client/session.ts'
import type { Change } from '../../objects/atomic/change.ts'
import { isUnchanged, type Transaction } from '../../objects/atomic/transaction.ts'
import { readFleetFacts } from '../fleet-facts.ts'
import { describeClosedNetwork, listFleetWideNetworks } from '../mapping/networks.ts'
import type { ComposeOptions } from '../options.ts'
import type { ComposeProject } from '../schema.ts'
import { translateProject } from '../translate.ts'
import { checkPlan } from './checks.ts'
import { withDirectory, withoutDirectory } from './directory-record.ts'
import { dryRunProject } from './dry-run.ts'
import { findForeignOwner, findNamesake, toServiceLabel } from './ownership.ts'
import { type ProjectPlan, planProject } from './plan.ts'
import { isPublishingService, warnOfUncheckedPorts } from './ports.ts'
import { isServiceWorkload, type ProjectState, readProjectState, serviceName } from './state.ts'

export interface Prepared {
  readonly plan: ProjectPlan
  readonly warnings: readonly string[]
  /** Complete messages. If there is none, the transaction has the dry-run results. */
  readonly errors: readonly string[]
}

const LIST_SERVICES_TIMEOUT_MS = 120_000

/** `images` replace the images of the services that are built. */
export async function prepareProject(
  transaction: Transaction,
  project: ComposeProject,
  images: ReadonlyMap<string, string>,
  options: ComposeOptions,
): Promise<Prepared> {
  const session = { ...transaction.session, signal: transaction.interrupted }
  const state = await readProjectState(session, project.name)
  const fleet = await readFleetFacts(session, project, state)
  const mapped = await translateProject(project, { images, fleet })
  const declaredServices = await listDeclaredServices(session, project, state)
  const planOptions = { declaredServices, removeOrphans: options.removeOrphans === true }
  const patchNamespace = permissionFor('patch', NAMESPACES, { name: state.namespace })
  const writesNamespace = state.isNamespaceMissing || (await hasPermission(session, patchNamespace))
  const objects = mapped.objects
    .filter(({ kind }) => writesNamespace || kind !== NAMESPACES.kind)
    .map((object) => withDirectory(object, project.directory))
  const plan = planProject({ ...mapped, objects }, state, planOptions)

  const foreignOwner = findForeignOwner(state)
  // The other objects of a refused project are incomplete, and those in a foreign namespace are not the project's.
  const manifests = plan.manifests.filter((each) => mapped.refusals.length === 0 || isPublishingService(each))
  const problems = checkPlan(plan)
  const objections = foreignOwner === undefined ? await dryRunProject(transaction, { ...plan, manifests }) : []
  const owner =
    foreignOwner ??
    (hasChanges(transaction, project, plan) ? findNamesake(project, state, session.api.namespace) : undefined)
  const errors = [...(owner ? [owner] : []), ...mapped.refusals, ...problems].map((problem) => `error: ${problem}`)
  const closedNetworks = writesNamespace ? [] : listClosedNetworks(project, state)
  const warnings = [
    ...mapped.warnings,
    ...(await warnOfUncheckedPorts(session, plan)),
    ...closedNetworks.map((key) => describeClosedNetwork(key, state.namespace)),
  ]
  return { plan, warnings, errors: [...errors, ...objections] }
}

/** The external networks that the project cannot join until its namespace is labeled. */
function listClosedNetworks(project: ComposeProject, { namespaceObject }: ProjectState): string[] {
  return namespaceObject && isComposeObject(namespaceObject) ? [] : listFleetWideNetworks(project)
}

/** The project's directory is recorded only along with another change, so that a second checkout writes nothing. */
export function hasChanges({ planned }: Transaction, project: ComposeProject, plan: ProjectPlan): boolean {
  const { state, manifests, obsolete, services } = plan
  const needsLabel = listClosedNetworks(project, state).length > 0
  const relevant = manifests.filter(({ object }) => object.kind !== 'Namespace' || needsLabel)
  const isWritten = relevant.some((each) => changesContent(planned.get(each)))
  return isWritten || obsolete.length > 0 || services.some(({ replaced }) => replaced.length > 0)
}

function changesContent(change: Change | undefined): boolean {
  if (change?.before === undefined) return true
  return !isUnchanged({ ...change, before: withoutDirectory(change.before), after: withoutDirectory(change.after) })
}

/** Runs Compose again only if a deployed service is not among the active ones. */
async function listDeclaredServices(
  { signal }: Session,
  project: ComposeProject,
  state: ProjectState,
): Promise<Set<string>> {
  const toLabels = (names: readonly string[]): string[] => names.map((name) => toServiceLabel(project, name))
  const active = new Set(toLabels(Object.keys(project.services)))
  const deployed = state.own.filter(isServiceWorkload)
  if (deployed.every(({ object }) => active.has(serviceName(object) ?? ''))) return active

  const [program, ...flags] = project.command
  const { code, stdout, stderr } = await run(program, [...flags, '--profile', '*', 'config', '--services'], {
    env: process.env,
    cwd: process.cwd(),
    timeoutMs: LIST_SERVICES_TIMEOUT_MS,
    what: 'docker compose config',
    signal,
  })
  if (code !== 0) throw new Error(`Compose cannot list the services of all profiles: ${stderr.trim()}`)
  return new Set([...active, ...toLabels(stdout.split('\n').filter((name) => name !== ''))])
}
