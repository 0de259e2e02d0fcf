/** Selects what the user is told before and after a plan is executed. */

import { age } from '../../../crds/kind/age.ts'
import { recordAt, recordsAt } from '../../../crds/kind/record.ts'
import { EVENTS, PODS, SECRETS } from '../../../lib/client/resources.ts'
import { describeWorkloadChange } from '../../../lib/domain/history/workload-changes.ts'
import { HTTPS_REDIRECT } from '../../../lib/domain/ingress/annotations.ts'
import { isDryRun } from '../../../lib/domain/operations/apply/apply.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { objectsOf } from '../../../lib/domain/operations/compose/state.ts'
import { isUnchanged, type Transaction } from '../../../lib/domain/operations/rollout/transaction.ts'
import { UNMOUNTED_IMAGE_VOLUME } from '../../../lib/domain/workloads/container-files.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../../cli/client/session.ts'
import { isOneShotInRevision } from '../revisions/plan.ts'
import { listInterruptions } from './interruptions.ts'
import type { Operation } from './operation.ts'
import { listDeletions, type ProjectPlan, type ServicePlan } from './plan.ts'
import type { Prepared } from './prepare.ts'
import { listPlanWarnings } from './warnings.ts'

export function reportPlan({ transaction, options, report }: Operation, { plan, warnings, restored }: Prepared): void {
  for (const warning of [...warnings, ...listPlanWarnings(plan)]) report.warn(warning)
  const { restarted: replaced, removed } = listInterruptions(plan, transaction.planned)
  const verb = isDryRun(options.dryRun) ? 'would' : 'will'
  if (restored?.appliedAt)
    report.note(`the project ${verb} return to the apply of ${age(restored.appliedAt, new Date())} ago`)
  if (restored) for (const line of describeRestoredServices(plan, transaction)) report.note(line)
  const aborted = replaced.filter((name) => restored && isOneShotInRevision(name, restored))
  for (const name of aborted) report.warn(`the task ${name} is still running and ${verb} be stopped; check its data`)
  const restarted = replaced.filter((name) => !aborted.includes(name))
  if (restarted.length > 0) report.note(`running services that ${verb} restart: ${restarted.join(', ')}`)
  if (removed.length > 0) report.note(`running services that ${verb} be removed: ${removed.join(', ')}`)
}

/** The user has no file in which to see what a rollback changes. */
function describeRestoredServices({ services, state }: ProjectPlan, { planned }: Transaction): string[] {
  const findSecret = (name: string) => objectsOf(state, SECRETS).find(({ metadata }) => metadata.name === name)
  return services.flatMap(({ name, workload }) => {
    const change = planned.get(workload)
    if (change?.before === undefined || sameJson(change.before.spec, change.after.spec)) return []
    const summary = describeWorkloadChange(change.before, change.after, { findSecret, verb: 'changes' })
    return [printable(`service ${name}: ${summary}`)]
  })
}

/** `-o yaml` prints the manifests and not the server's results, so that any tool can apply them. */
export async function reportDryRun({ transaction, report }: Operation, plan: ProjectPlan): Promise<void> {
  for (const target of listDeletions(plan)) await report.outcome({ ...target, outcome: 'deleted', isDryRun: true })
  for (const change of plan.manifests.flatMap((manifest) => transaction.planned.get(manifest) ?? [])) {
    const outcome = change.before === undefined ? 'created' : isUnchanged(change) ? 'unchanged' : 'configured'
    for (const warning of change.warnings ?? []) report.note(warning)
    await report.outcome({ ...change, outcome, isDryRun: true })
  }
  await report.objects(plan.manifests.map(({ object }) => object))
}

/** Never rejects, because a successful apply must not be reverted. */
export async function reportResult(
  { transaction, options, report }: Operation,
  { plan, restored }: Prepared,
  hasWritten: boolean,
): Promise<void> {
  if (restored && !hasWritten) report.note('the project already matches its last successful apply')
  if (!hasWritten) return
  const isWaiting = options.wait || options.atomic
  const warnings = isWaiting ? await readImageVolumeWarnings(transaction.session, plan).catch(() => []) : []
  for (const warning of warnings) report.warn(warning)
  for (const route of plan.services.flatMap(describeRoutes)) report.note(route)
  const announce = options.deferSuccess ?? report.note
  if (restored) announce('the project is back at its previous apply; no data was reverted, and no task was repeated')
  if (!isWaiting && !options.services?.length)
    announce(`${restored ? '' : 'the project was applied; '}--wait also waits until its services are healthy`)
}

/** Only the agent knows which directories an image declares as volumes. */
async function readImageVolumeWarnings({ api, signal }: Session, { state }: ProjectPlan): Promise<string[]> {
  const fieldSelector = fieldEquals('reason', UNMOUNTED_IMAGE_VOLUME)
  const { items } = await listObjects(api, EVENTS, { namespace: state.namespace, fieldSelector, signal })
  if (items.length === 0) return []
  // The Events of a replaced pod remain, although its successor may have the mount.
  const pods = await listObjects(api, PODS, { namespace: state.namespace, signal })
  const uids = new Set(
    pods.items.filter(({ metadata }) => !metadata.deletionTimestamp).map(({ metadata }) => metadata.uid),
  )
  const current = items.filter((event) => uids.has(String(recordAt(event, 'involvedObject')?.uid)))
  return [...new Set(current.map((event) => printable(String(event.message))))]
}

function describeRoutes({ name, resources }: ServicePlan): string[] {
  const ingresses = resources.filter(({ object }) => object.kind === 'Ingress')
  return ingresses.flatMap(({ object }) => {
    const scheme = object.metadata.annotations?.[HTTPS_REDIRECT] === 'true' ? 'https' : 'http'
    return recordsAt(object.spec, 'rules').map(({ host }) => `${scheme}://${host} is routed to ${name}`)
  })
}
