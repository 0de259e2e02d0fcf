/** `flotilla apply -f compose.yaml`: checks the whole project, builds its images, and rolls it out in a transaction. */
import { recordsAt } from '../../../crds/kind/record.ts'
import { podSources } from '../../../crds/kubernetes/pod/sources.ts'
import { CLAIMS, EVENTS, qualifiedName } from '../../../lib/client/resources.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import { HTTPS_REDIRECT } from '../../../lib/ingress/annotations.ts'
import type { Manifest } from '../../../lib/manifests/manifest-text.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { listObjects } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { type ApplyCommandOptions, isDryRun, printObjects, printOutcome } from '../objects/apply.ts'
import {
  confirmHealth,
  DEFAULT_TIMEOUT_MS,
  type Run,
  recordBaseline,
  runTransaction,
  stablePeriodMs,
} from '../objects/atomic/apply-and-wait.ts'
import type { Change } from '../objects/atomic/change.ts'
import { toDeletion } from '../objects/atomic/deletions.ts'
import { trackRegressions } from '../objects/atomic/regressions.ts'
import { applyAll, dryRunAll, hasWritten, isUnchanged, type Transaction } from '../objects/atomic/transaction.ts'
import { printable } from '../terminal/output.ts'
import { collectSecrets } from './deploy/collect-secrets.ts'
import { requireApplyPermissions } from './deploy/permissions.ts'
import type { ProjectPlan } from './deploy/plan.ts'
import { hasChanges, type Prepared, prepareProject } from './deploy/prepare.ts'
import { rollOutProject } from './deploy/roll-out.ts'
import { isServiceWorkload, objectKey, podTemplate, serviceName } from './deploy/state.ts'
import { prepareImages } from './images/index.ts'
import { parseDurationMs } from './mapping/duration.ts'
import { type ComposeOptions, loadSelectedProject } from './options.ts'
import type { ComposeProject } from './schema.ts'

type Options = ApplyCommandOptions & ComposeOptions

export async function applyProject(session: Session, files: readonly string[], options: Options): Promise<number> {
  if (options.serverSide) throw new Error('--server-side does not work with a Compose file; omit it')
  const project = await loadSelectedProject(session, files, options)
  // -n names the project, whose namespace may be spelled differently.
  const { namespace: _name, ...applyOptions } = options
  return await runTransaction(session, applyOptions, {
    run: (run) => deploy(run, project, options),
    remedy: 'the next apply continues from here',
    defaultTimeoutMs: DEFAULT_TIMEOUT_MS + longestStartPeriodMs(project),
  })
}

function longestStartPeriodMs({ services }: ComposeProject): number {
  return Math.max(...Object.values(services).map(({ healthcheck }) => parseDurationMs(healthcheck?.start_period) ?? 0))
}

async function deploy(run: Run, project: ComposeProject, options: Options): Promise<readonly Manifest[] | undefined> {
  const { transaction } = run
  const session = { ...transaction.session, signal: transaction.interrupted }
  const dryRun = isDryRun(options.dryRun)
  // A build takes long, so the checks run before it, and again with its result.
  let prepared = await prepareProject(transaction, project, new Map(), options)
  if (!passes(session, prepared)) return undefined
  const images = await prepareImages(session, project, { dryRun, noBuild: options.build === false })
  if (images.references.size > 0) prepared = await prepareProject(transaction, project, images.references, options)
  if (!passes(session, prepared)) return undefined

  const { plan } = prepared
  await requireApplyPermissions(transaction, plan)
  for (const warning of [
    ...prepared.warnings,
    ...images.warnings,
    ...describeOrphans(plan),
    ...describeAbandonedClaims(plan),
  ])
    session.out.note(`Warning: ${warning}`)
  // The namespace owns the images, so it must exist first.
  if (!dryRun && plan.state.isNamespaceMissing && images.references.size > 0) {
    const namespaces = plan.manifests.filter(({ object }) => object.kind === 'Namespace')
    if (!(await applyAll(transaction, namespaces))) return undefined
  }
  await images.send()
  if (dryRun) {
    await printPlan(transaction, plan)
    return []
  }
  return (await execute(run, project, plan)) ? plan.manifests : undefined
}

function passes({ out }: Session, { errors }: Prepared): boolean {
  for (const error of errors) out.note(error)
  return errors.length === 0
}

function describeOrphans({ orphans }: ProjectPlan): string[] {
  return orphans.map(
    ({ type, name, object }) =>
      `service ${serviceName(object)} has left the file, but ${type.singular}/${name} still exists; --remove-orphans deletes it`,
  )
}

/** A renamed volume starts empty, which would look like lost data. */
function describeAbandonedClaims({ state, manifests, services }: ProjectPlan): string[] {
  const declared = new Set(manifests.map(({ object }) => objectKey(object)))
  const activeNames = new Set(services.map(({ workload }) => serviceName(workload.object)))
  const deployed = state.own.filter((each) => isServiceWorkload(each) && activeNames.has(serviceName(each.object)))
  const mounted = new Set(deployed.flatMap(({ object }) => podSources(podTemplate(object).spec).claims))
  // After "flotilla delete", no workload shows which claims were mounted, so a new claim suggests the rename.
  const existing = new Set([...state.own, ...state.others].map(({ object }) => objectKey(object)))
  const addsClaim = manifests.some(({ object }) => object.kind === CLAIMS.kind && !existing.has(objectKey(object)))
  const workloads = [...state.own, ...manifests].filter(isServiceWorkload)
  const used = new Set(workloads.flatMap(({ object }) => podSources(podTemplate(object).spec).claims))
  return state.own
    .filter(({ type, object }) => type === CLAIMS && !declared.has(objectKey(object)))
    .filter(({ name }) => mounted.has(name) || (addsClaim && !used.has(name)))
    .map(({ name }) => `the volume pvc/${name} is no longer mounted; its data is kept, but not copied to a new volume`)
}

/** `-o yaml` prints the manifests and not the server's results, so that any tool can apply them. */
async function printPlan({ session, planned, options }: Transaction, plan: ProjectPlan): Promise<void> {
  const toDelete = [...plan.obsolete, ...plan.services.flatMap(({ replaced }) => replaced)]
  for (const { type, name } of options.output === undefined ? toDelete : [])
    await session.out.line(`${qualifiedName(type, name)} deleted (server dry run)`)
  for (const manifest of plan.manifests) {
    const change = planned.get(manifest)
    const outcome = change?.before === undefined ? 'created' : isUnchanged(change) ? 'unchanged' : 'configured'
    for (const warning of change?.warnings ?? []) session.out.note(warning)
    if (change) await printChange(session, change, `${outcome} (server dry run)`, options)
  }
  const objects = plan.manifests.map(({ object }) => object)
  await printObjects(session, objects, options)
}

function printChange(session: Session, change: Change, outcome: string, options: ApplyCommandOptions): Promise<void> {
  const { type, name, after: object } = change
  const line = `${qualifiedName(type, name)} ${outcome}`
  return printOutcome(session, { line, type, object, notes: [], isFailed: false }, options)
}

async function execute(run: Run, project: ComposeProject, plan: ProjectPlan): Promise<boolean> {
  const { transaction } = run
  const { session, options, changes } = transaction
  const isWaiting = options.wait || options.atomic
  const isChanging = hasChanges(transaction, project, plan)
  if (isWaiting && isChanging) run.baseline = { ...run.baseline, regressions: await trackRegressions(session, changes) }
  // Only for a caller who could not check the objects without creating the namespace.
  if (!(await dryRunAll(transaction, plan.manifests))) return false
  if (isWaiting && isChanging && !plan.state.isNamespaceMissing)
    await recordBaseline(run, [...plan.obsolete, ...plan.services.flatMap(({ replaced }) => replaced)].map(toDeletion))
  await skipUnchanged(transaction, plan, isChanging)

  const untilMs = await rollOutProject(run, project, plan)
  if (untilMs === undefined) return false
  // As under Compose, --wait returns as soon as everything is up. --atomic must be sure that it stays so.
  const stableMs = options.atomic ? stablePeriodMs(run) : (run.minReadyMs ?? 0)
  if (isWaiting && !(await confirmHealth(run, untilMs, stableMs))) return false
  if (!hasWritten(transaction)) return true

  // The apply has succeeded, and must not be reverted because of what follows.
  await collectSecrets(transaction, plan).catch((error: unknown) =>
    session.out.note(`Warning: superseded Secrets were not deleted: ${errorMessage(error)}`),
  )
  if (isWaiting) await printImageVolumeWarnings(session, plan).catch(() => undefined)
  printAddresses(session, plan)
  if (!isWaiting) session.out.note('the project was applied; --wait also waits until its services are healthy')
  return true
}

/** Counts the unchanged objects as applied, so that no request is sent for them. */
async function skipUnchanged(transaction: Transaction, plan: ProjectPlan, isChanging: boolean): Promise<void> {
  const { session, options, planned, applied } = transaction
  for (const [manifest, change] of planned) {
    if (applied.has(manifest) || (isChanging && !isUnchanged(change))) continue
    applied.set(manifest, change)
    await printChange(session, change, 'unchanged', options)
  }
  if (!isChanging) session.out.note(`the project in the namespace ${plan.state.namespace} is up to date`)
}

/** Only the agent knows which directories an image declares as volumes. */
async function printImageVolumeWarnings({ api, out, signal }: Session, { state }: ProjectPlan): Promise<void> {
  const fieldSelector = fieldEquals('reason', 'UnmountedImageVolume')
  const { items } = await listObjects(api, EVENTS, { namespace: state.namespace, fieldSelector, signal })
  for (const message of new Set(items.map((event) => String(event.message)))) out.note(`Warning: ${printable(message)}`)
}

function printAddresses({ out }: Session, { services }: ProjectPlan): void {
  for (const { name, resources } of services) {
    for (const { object } of resources.filter((each) => each.object.kind === 'Ingress')) {
      const scheme = object.metadata.annotations?.[HTTPS_REDIRECT] === 'true' ? 'https' : 'http'
      for (const { host } of recordsAt(object.spec, 'rules')) out.note(`${scheme}://${host} is routed to ${name}`)
    }
  }
}
