/** Lists the images that a project's services use, and how each can be built. */
import { existsSync } from 'node:fs'
import { isAbsolute, resolve } from 'node:path'
import { normalizeReference } from '../../../crds/image/reference.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import type { ComposeProject, ComposeService } from '../project.ts'

export interface ProjectImage {
  /** The `image` key, or the name that Compose gives to a build, in its normalized form. */
  readonly name: string
  /** All services that run it. */
  readonly services: readonly string[]
  /** The service whose settings apply: the first that has `build`, or else the first. */
  readonly service: string
  readonly settings: ComposeService
  /** The build context or Dockerfile that does not exist. */
  readonly missingPath: string | undefined
}

/** Omits the images that are pinned by digest, which only a registry can provide. */
export function listProjectImages(project: ComposeProject): ProjectImage[] {
  const uses = Object.entries(project.services).flatMap(([service, settings]) => {
    const name = settings.image ?? (settings.build && `${project.name}-${service}`)
    return name === undefined || name.includes('@') ? [] : { service, settings, name: normalizeReference(name) }
  })
  const groups = groupBy(uses, ({ name }) => name)
  return [...groups.values()].flatMap((group) => {
    const owner = group.find(({ settings }) => settings.build !== undefined) ?? group[0]
    if (owner === undefined) return []
    return { ...owner, services: group.map(({ service }) => service), missingPath: findMissingPath(owner.settings) }
  })
}

function findMissingPath({ build }: ComposeService): string | undefined {
  // Compose makes a local context absolute. Any other is a URL, which only the builder can check.
  if (build?.context === undefined || !isAbsolute(build.context)) return undefined
  if (!existsSync(build.context)) return build.context
  if (build.dockerfile_inline !== undefined) return undefined
  const dockerfile = resolve(build.context, build.dockerfile ?? 'Dockerfile')
  const isPresent = existsSync(dockerfile) || existsSync(dockerfile.replace(/Dockerfile$/, 'dockerfile'))
  return isPresent ? undefined : dockerfile
}
