/** `flotilla apply -f compose.yaml` and `flotilla compose up`: checks a whole project, and then rolls it out. */

import { isDeepStrictEqual } from 'node:util'
import { namespaceName } from '../../lib/domain/compose/names.ts'
import { isDryRun } from '../../lib/domain/operations/apply/apply.ts'
import { describeProjectRemedy } from '../../lib/domain/operations/compose/deploy.ts'
import { ProjectError } from '../../lib/domain/operations/compose/error.ts'
import type { Session } from '../cli/client/session.ts'
import { executePlan, type ReviewedPlan } from './deploy/execute.ts'
import { type DeployOptions, type Operation, runOperation } from './deploy/operation.ts'
import { prepareProject } from './deploy/prepare.ts'
import { reviewPlan } from './deploy/rollout-review.ts'
import { selectServices, withScale } from './deploy/selection.ts'
import { findDockerProblem } from './images/docker.ts'
import { type PreparedImages, prepareImages } from './images/index.ts'
import { readPins, toPinnedReferences } from './images/pin-record.ts'
import { loadSelectedProject } from './options.ts'
import type { ComposeProject } from './schema.ts'

interface PreparedApply extends ReviewedPlan {
  readonly images: PreparedImages
}

export async function applyProject(session: Session, files: readonly string[], options: DeployOptions): Promise<void> {
  if (options.serverSide) throw new ProjectError('--server-side does not work with a Compose file; omit it')
  await applyLoadedProject(session, await loadSelectedProject(session, files, options), options)
}

export async function applyLoadedProject(
  session: Session,
  loaded: ComposeProject,
  options: DeployOptions,
): Promise<void> {
  const project = withScale(loaded, options)
  const prepare = (operation: Operation) => prepareWithImages(operation, project)
  const remedy = describeProjectRemedy({ isRollback: false })
  await runOperation(session, { projectName: project.name, options, remedy, prepare, execute: executePlan })
}

/** A build takes long, so the checks run before it, and again with its result. */
export async function prepareWithImages(operation: Operation, project: ComposeProject): Promise<PreparedApply> {
  const { transaction, options, report } = operation
  const { session } = transaction
  const namespace = namespaceName(project.name)
  const recorded = await readPins(session, namespace)
  const pinned = toPinnedReferences(project, recorded)
  const [draft, dockerProblem] = await Promise.all([
    prepareProject(operation, project, pinned),
    findDockerProblem(session.signal),
  ])
  const images = await prepareImages({ session, report, recorded, state: draft.plan.state }, project, {
    services: selectServices(project, options),
    pull: options.pull,
    dryRun: isDryRun(options.dryRun),
    noBuild: options.build === false,
    dockerProblem,
  })
  const isDraftFinal = isDeepStrictEqual(images.references, pinned)
  const prepared = isDraftFinal ? draft : await prepareProject(operation, project, images.references)
  // Another command may have deployed a newer digest during the build, which this plan would take back.
  if (prepared.isChanging && !isDeepStrictEqual(recorded, await readPins(session, namespace)))
    return await prepareWithImages(operation, project)
  // Only the final images show which services change.
  const review = await reviewPlan(transaction, prepared.plan)
  return {
    ...prepared,
    images,
    machines: review.machines,
    warnings: [...prepared.warnings, ...review.warnings, ...images.warnings],
  }
}
