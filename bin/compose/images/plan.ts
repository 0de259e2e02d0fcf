/** Decides where an image comes from, as `docker compose up` does, except that a local build is renewed. Pure. */
import { splitReference } from '../../../crds/image/reference.ts'
import { isBuildOfProject, type LocalImage, mayBeFromRegistry } from './local-image.ts'
import type { ProjectImage } from './project-images.ts'

export interface Situation {
  readonly projectName: string
  readonly noBuild: boolean
  /** Why the user's Docker cannot be used. */
  readonly dockerProblem: string | undefined
  /** The image of this name on the user's Docker. */
  readonly local: LocalImage | undefined
}

export type ImagePlan =
  /** `pull-or-build` builds only if the registry does not provide the image. */
  | { readonly source: 'build' | 'pull-or-build' }
  | { readonly source: 'local'; readonly local: LocalImage }
  /** The machines pull the image by its name. */
  | { readonly source: 'registry' }
  /** This host lacks the image. The fleet keeps the build that it runs, or else uses the name. */
  | { readonly source: 'fleet' }
  | { readonly source: 'none'; readonly reason: string }

/** Whether `pull_policy` prefers the registry to a local image: `always`, `daily`, `weekly` or `every_DURATION`. */
function prefersRegistry({ settings }: ProjectImage): boolean {
  const policy = settings.pull_policy ?? 'missing'
  return settings.image !== undefined && !['missing', 'if_not_present', 'never', 'build'].includes(policy)
}

export function planImage(image: ProjectImage, situation: Situation): ImagePlan {
  const { service, settings, missingPath } = image
  const { projectName, noBuild, dockerProblem, local } = situation
  if (settings.build === undefined || noBuild) return planExistingImage(image, situation)

  const mustBuild = settings.image === undefined || settings.pull_policy === 'build'
  const refuse = (cause: string, remedy: string): ImagePlan => ({
    source: 'none',
    reason: `service ${service} cannot be built: ${cause}; ${remedy}, or pass --no-build to use an existing image`,
  })
  if (missingPath !== undefined) {
    if (mustBuild) return refuse(`${missingPath} does not exist`, 'correct "build"')
    return planExistingImage(image, situation)
  }
  if (dockerProblem !== undefined)
    return refuse(`Docker is not available (${dockerProblem})`, 'start Docker or set DOCKER_HOST')
  if (mustBuild) return { source: 'build' }
  if (prefersRegistry(image)) return { source: 'pull-or-build' }
  if (local === undefined) return { source: settings.pull_policy === 'never' ? 'build' : 'pull-or-build' }
  const isPulled = mayBeFromRegistry(local, projectName) && !isBuildOfProject(local, projectName)
  return { source: isPulled ? 'registry' : 'build' }
}

function planExistingImage(image: ProjectImage, { projectName, local }: Situation): ImagePlan {
  if (prefersRegistry(image)) return { source: 'registry' }
  if (local === undefined) return { source: 'fleet' }
  return mayBeFromRegistry(local, projectName) ? { source: 'registry' } : { source: 'local', local }
}

/** Explains a plan that may surprise the user. */
export function findPlanWarnings(image: ProjectImage, plan: ImagePlan, { noBuild, local }: Situation): string[] {
  const { name, service, missingPath } = image
  const warnings: string[] = []
  if (missingPath !== undefined && !noBuild)
    warnings.push(`service ${service} is not built, because ${missingPath} does not exist; it uses the image ${name}`)
  const origins = (local?.RepoDigests ?? []).map((digest) => digest.split('@')[0])
  const isRenamed = origins.length > 0 && !origins.includes(splitReference(name).repository)
  if (plan.source === 'registry' && isRenamed)
    warnings.push(
      `service ${service}: ${name} is your Docker's name for an image from ${origins[0]}, and pulled images are not ` +
        'sent; name that repository in "image", or the name that "flotilla image load -n NAMESPACE" prints',
    )
  return warnings
}
