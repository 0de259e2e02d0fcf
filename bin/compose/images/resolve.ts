/** Finds or builds each image of a project on the user's Docker. */

import { limiter } from '../../../lib/async/limiter.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import type { ComposeProject } from '../project.ts'
import { type BuildRequest, buildImages, CONCURRENT_INSPECTIONS } from './build.ts'
import { inspectImage, tryPull } from './docker.ts'
import type { LocalImage } from './local-image.ts'
import { addOrigin } from './origin.ts'
import type { ImageContext } from './pins.ts'
import { findPlanWarnings, planImage, type Situation } from './plan.ts'
import { listProjectImages, type ProjectImage } from './project-images.ts'

export interface FoundImage extends ProjectImage {
  readonly local: LocalImage
  /** Selects `local` from an image for several platforms. */
  readonly platform?: string
}

/** The images that the machines pull are in neither list. */
export interface ResolvedImages {
  /** Only the user's Docker can provide these. */
  readonly found: readonly FoundImage[]
  /** The user's Docker lacks these, or is not available. */
  readonly absent: readonly ProjectImage[]
  readonly warnings: readonly string[]
}

/** Rejects with all reasons, before the first build, if any image cannot be built. */
export async function resolveImages(
  context: ImageContext,
  project: ComposeProject,
  { noBuild, dockerProblem }: Pick<Situation, 'noBuild' | 'dockerProblem'>,
): Promise<ResolvedImages> {
  const { signal } = context.session
  const limit = limiter(CONCURRENT_INSPECTIONS)
  const inspect = async ({ name }: ProjectImage): Promise<LocalImage | undefined> => {
    const local = await inspectImage(name, signal)
    return local && (await addOrigin(local, project.name, signal))
  }
  const planned = await Promise.all(
    listProjectImages(project).map(async (image) => {
      const local = dockerProblem === undefined ? await limit(() => inspect(image)) : undefined
      const situation = { projectName: project.name, noBuild, dockerProblem, local }
      const plan = planImage(image, situation)
      return { image, local, plan, warnings: findPlanWarnings(image, plan, situation) }
    }),
  )
  const reasons = planned.flatMap(({ plan }) => (plan.source === 'none' ? plan.reason : []))
  if (reasons.length > 0) throw new ProjectError(reasons)

  const found: FoundImage[] = []
  const absent: ProjectImage[] = []
  const unbuilt: BuildRequest[] = []
  for (const { image, local, plan } of planned) {
    if (plan.source === 'local') found.push({ ...image, local: plan.local })
    else if (plan.source === 'fleet') absent.push(image)
    else if (plan.source === 'build') unbuilt.push({ image, local })
    else if (plan.source === 'pull-or-build' && !(await pull(context, image))) unbuilt.push({ image, local })
    else if (image.settings.build !== undefined && !noBuild)
      context.report.note(
        `${image.service} uses ${image.name} from its registry; to build it, set "pull_policy: build"`,
      )
  }
  found.push(...(await buildImages(context, project, unbuilt)))
  return { found, absent, warnings: planned.flatMap(({ warnings }) => warnings) }
}

/** Resolves with whether the registry provided the image. */
async function pull(
  { session: { signal }, recorded, report }: ImageContext,
  { name, settings }: ProjectImage,
): Promise<boolean> {
  // A tag that is pinned stays the registry's, also on a host that cannot reach it.
  if (recorded.some(({ image }) => image === name)) return true
  const failure = await report.step(`pulling ${name}`, () => tryPull(name, settings.platform, signal))
  if (failure !== undefined) report.note(`${name} is built instead, because it cannot be pulled: ${failure}`)
  return failure === undefined
}
