/** `flotilla apply -f compose.yaml` and `flotilla compose up`: checks a whole project, and then rolls it out. */

import type { Session } from '../client/session.ts'
import { isDryRun } from '../objects/apply.ts'
import { executePlan } from './deploy/execute.ts'
import { type DeployOptions, lockAndPrepare, type Operation, runOperation } from './deploy/operation.ts'
import { type Prepared, prepareProject } from './deploy/prepare.ts'
import { reviewPlan } from './deploy/rollout-review.ts'
import { selectServices, withScale } from './deploy/selection.ts'
import { reportDryRun, reportPlan, reportResult } from './deploy/summary.ts'
import { readWaitLimits } from './deploy/wait-limits.ts'
import { ProjectError } from './error.ts'
import { type PreparedImages, prepareImages } from './images/index.ts'
import { loadSelectedProject } from './options.ts'
import type { ComposeProject } from './schema.ts'

export async function applyProject(session: Session, files: readonly string[], options: DeployOptions): Promise<void> {
  if (options.serverSide) throw new ProjectError('--server-side does not work with a Compose file; omit it')
  const project = withScale(await loadSelectedProject(session, files, options), options)
  const limits = [...selectServices(project, options)].map((name) => readWaitLimits(project.services[name]))
  const settings = { projectName: project.name, options, limits, remedy: 'the next apply continues from here' }
  await runOperation(session, settings, async (operation) => {
    const prepared = await lockAndPrepare(operation, () => prepareWithImages(operation, project))
    reportPlan(operation, prepared)
    await prepared.images.send()
    if (isDryRun(options.dryRun)) {
      await reportDryRun(operation, prepared.plan)
      return []
    }
    await executePlan(operation, prepared)
    await reportResult(operation, prepared)
    return prepared.plan.manifests
  })
}

/** A build takes long, so the checks run before it, and again with its result. */
async function prepareWithImages(
  operation: Operation,
  project: ComposeProject,
): Promise<Prepared & { readonly images: PreparedImages }> {
  const { transaction, options } = operation
  const draft = await prepareProject(operation, project, new Map())
  const imageOptions = { dryRun: isDryRun(options.dryRun), noBuild: options.build === false }
  const images = await prepareImages(transaction.session, project, imageOptions)
  const prepared = images.references.size > 0 ? await prepareProject(operation, project, images.references) : draft
  // Only the final images show which services change.
  const review = await reviewPlan(transaction, prepared.plan)
  return { ...prepared, images, warnings: [...prepared.warnings, ...review.warnings, ...images.warnings] }
}
