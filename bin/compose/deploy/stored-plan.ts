/** Turns a checked plan into the form that a Rollout stores, which needs neither the files nor the earlier state. */

import type { ComposePlan, PinChanges } from '../../../crds/rollout/compose-plan.ts'
import { SECRETS } from '../../../lib/client/resources.ts'
import type { Manifest } from '../../../lib/domain/manifests/manifest-text.ts'
import { listSecretNames } from '../../../lib/domain/operations/compose/collect-secrets.ts'
import { describeCommand } from '../../../lib/domain/operations/compose/lock.ts'
import type { ProjectDeployment } from '../../../lib/domain/operations/compose/resolve.ts'
import { digestState, objectKey } from '../../../lib/domain/operations/compose/state.ts'
import type { Listed } from '../../../lib/domain/operations/rollout/references.ts'
import { isUnchanged } from '../../../lib/domain/operations/rollout/transaction.ts'
import { withoutAppliedMounts } from '../data/record.ts'
import { readFailingServices } from '../revisions/failures.ts'
import { type History, planHistory } from '../revisions/revision.ts'
import { isHistory, listRetainedObjects, readHistory, toHistorySecret } from '../revisions/store.ts'
import type { Operation } from './operation.ts'
import type { ProjectPlan } from './plan.ts'
import type { Prepared } from './prepare.ts'

type Records = Pick<ComposePlan, 'stateDigest' | 'history' | 'mountRecord' | 'supersededSecrets'>

const uidsOf = (objects: readonly Listed[]): string[] => objects.map(({ object }) => object.metadata.uid ?? '')

export async function toDeployment(
  operation: Operation,
  prepared: Prepared,
  pins: PinChanges,
): Promise<ProjectDeployment> {
  const { projectName, transaction, options } = operation
  const { session, planned, changes } = transaction
  const { manifests, shared, services, obsolete } = prepared.plan
  const indexOf = (manifest: Manifest): number => manifests.indexOf(manifest)
  const unchanged = manifests.filter((manifest) => !prepared.isChanging || isUnchanged(planned.get(manifest)))
  const wording = options.progress === 'quiet' ? 'quiet' : 'services'
  const plan: ComposePlan = {
    project: projectName,
    origin: describeCommand(),
    // Creating the namespace is the command's only write.
    createdNamespace: changes[0]?.after.metadata.uid,
    unchanged: unchanged.map(indexOf),
    shared: shared.map(indexOf),
    services: services.map(({ name, workload, resources, dependsOn, limits, replaced }) => ({
      name,
      workload: indexOf(workload),
      resources: resources.map(indexOf),
      dependsOn: dependsOn.map(({ service, condition, required }) => ({ service, condition, required })),
      limits: { unhealthyAfterMs: limits.unhealthyAfterMs, maxRestarts: limits.maxRestarts },
      replaced: uidsOf(replaced),
    })),
    obsolete: uidsOf(obsolete),
    wait: options.wait === true,
    isRollback: prepared.restored !== undefined,
    wording: session.wording && wording,
    pins,
    ...(prepared.isChanging ? await planRecords(operation, prepared) : { history: {}, supersededSecrets: [] }),
  }
  return { plan, manifests }
}

async function planRecords({ transaction, report }: Operation, { plan, restored }: Prepared): Promise<Records> {
  const { state } = plan
  const failing = await readFailingServices(transaction.session, state)
  const { before, after, afterFailure, broken } = planHistory(readHistory(state), plan, failing, new Date(), restored)
  if (broken?.length && !restored)
    report.note(`a rollback will skip the previous apply, which left ${broken.join(', ')} failing`)
  const toSecret = (history: History | undefined) => history && toHistorySecret(state, history)
  return {
    stateDigest: digestState(state),
    history: { before: toSecret(before), after: toSecret(after), afterFailure: toSecret(afterFailure) },
    mountRecord: withoutAppliedMounts(plan),
    supersededSecrets: uidsOf(listSupersededSecrets(plan, after)),
  }
}

/** Those that neither the project nor a rollback needs. Pure. */
function listSupersededSecrets({ state, manifests }: ProjectPlan, history: History): Listed[] {
  const wanted = new Set(manifests.map(({ object }) => objectKey(object)))
  const retained = new Set(listRetainedObjects(history).flatMap(listSecretNames))
  const secrets = state.own.filter((each) => each.type === SECRETS && !isHistory(each))
  return secrets.filter(({ name, object }) => !wanted.has(objectKey(object)) && !retained.has(name))
}

/** The size of a Rollout thus follows the change, and not the project's mounted files. Pure. */
export function withoutUnchangedContent({ plan, manifests }: ProjectDeployment): Manifest[] {
  return manifests.map((manifest, index) => {
    const { apiVersion, kind, metadata } = manifest.object
    const object = {
      apiVersion,
      kind,
      metadata: { name: metadata.name, ...(metadata.namespace && { namespace: metadata.namespace }) },
    }
    return plan.unchanged.includes(index) ? { ...manifest, object } : manifest
  })
}
