/** Chooses the image of each service: a build from the user's Docker, or a registry's image by its digest. */

import { toNamespaceReference } from '../../../crds/image/reference.ts'
import type { PinChanges } from '../../../crds/rollout/compose-plan.ts'
import { namespaceName } from '../../../lib/domain/compose/names.ts'
import { collectProblems, ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { isServiceWorkload, type ProjectState } from '../../../lib/domain/operations/compose/state.ts'
import { openProjectStore } from '../../cli/images/index.ts'
import type { ComposeOptions } from '../options.ts'
import type { ComposeProject } from '../project.ts'
import { matchArchitectures } from './architecture.ts'
import { deliverBuilds } from './deliver.ts'
import { mainContainer } from './deployed-service.ts'
import { buildReference, isBuildReference } from './local-image.ts'
import { planPins, toPinnedReferences } from './pin-record.ts'
import { choosePins, type ImageContext, omitLoadedImages } from './pins.ts'
import { listProjectImages, type ProjectImage } from './project-images.ts'
import { overridePolicy } from './pull-policy.ts'
import { resolveImages } from './resolve.ts'

export interface ImageOptions extends Pick<ComposeOptions, 'pull'> {
  /** The services whose tags may be resolved. The others keep the digests that they have. */
  readonly services: ReadonlySet<string>
  /** Builds on the user's Docker as usual, but sends nothing. */
  readonly dryRun?: boolean | undefined
  readonly noBuild?: boolean | undefined
  /** Why the user's Docker cannot be used. */
  readonly dockerProblem: string | undefined
}

export interface PreparedImages {
  /** By service, the reference that replaces its `image`. */
  readonly references: ReadonlyMap<string, string>
  readonly warnings: readonly string[]
  /** Sends the images that the fleet lacks, once the namespace exists. Rejects if no machine received them. */
  send(): Promise<void>
  /** The digests to store for later applies. */
  readonly pins: PinChanges
}

interface Choice {
  readonly image: ProjectImage
  readonly reference: string
  readonly warning?: string
}

/** Writes nothing to the fleet. Rejects if an image cannot be built or found, or if no machine can run it. */
export async function prepareImages(
  context: ImageContext,
  project: ComposeProject,
  options: ImageOptions,
): Promise<PreparedImages> {
  const { session, state, recorded } = context
  const entries = Object.entries(project.services).filter(([name]) => options.services.has(name))
  const selected = new Map(entries.map(([name, settings]) => [name, overridePolicy(settings, options.pull)]))
  // Another service may build the image of a selected one.
  const used = listProjectImages(project).filter((image) => image.services.some((name) => selected.has(name)))
  const builders = used.map(({ service, settings }) => [service, settings] as const)
  const services = Object.fromEntries([...builders, ...selected])
  const [builds, pullable] = await Promise.all([
    prepareBuilds(context, { ...project, services }, options),
    omitLoadedImages(session, state.namespace, listProjectImages(project)),
  ])
  const pulled = pullable.filter(({ service }) => !builds.references.has(service))
  const pins = (await collectProblems(pulled.map((image) => choosePins({ ...context, selected }, image)))).flat()
  return {
    ...builds,
    references: new Map([...toPinnedReferences(project, pins), ...builds.references]),
    pins: planPins(recorded, pins),
  }
}

async function prepareBuilds(
  context: ImageContext,
  project: ComposeProject,
  { dryRun = false, noBuild = false, dockerProblem }: ImageOptions,
): Promise<Omit<PreparedImages, 'pins'>> {
  const { session, state } = context
  const { found, absent, warnings } = await resolveImages(context, project, { noBuild, dockerProblem })
  const store = await openProjectStore(session, namespaceName(project.name))
  const unbuiltNames = absent.filter(({ settings }) => settings.image === undefined).map(({ name }) => name)
  // A project that uses only registries needs no permission to list images.
  const needsStore = found.length > 0 || unbuiltNames.length > 0
  const available = needsStore ? await store.listAvailable(unbuiltNames) : new Set<string>()
  const runnable = await matchArchitectures(session, found)

  const builds = runnable.images.map((image) => ({
    image,
    reference: buildReference(project.name, image.name, image.local),
  }))
  const existing = chooseExistingImages(state, project.name, absent, available)
  const choices: Choice[] = [...builds, ...existing]
  const unsent = builds.filter(({ reference }) => !available.has(reference))
  if (unsent.length > 0) await store.requirePermission()
  const kept = choices.map(({ reference }) => reference).filter((reference) => available.has(reference))
  return {
    references: new Map(choices.flatMap(({ image, reference }) => image.services.map((name) => [name, reference]))),
    warnings: [...warnings, ...runnable.warnings, ...choices.flatMap(({ warning }) => warning ?? [])],
    send: () => deliverBuilds(context, store, { builds: unsent, kept, dryRun }),
  }
}

/** An apply from another host, or while Docker is stopped, must not replace a build with a name that no registry has. */
function chooseExistingImages(
  state: ProjectState,
  projectName: string,
  images: readonly ProjectImage[],
  available: ReadonlySet<string>,
): Choice[] {
  const deployed = state.own.filter(isServiceWorkload).flatMap(({ object }) => mainContainer(object)?.image ?? [])
  return images.flatMap((image): Choice[] => {
    const { name, service, settings } = image
    const reference = deployed.find((candidate) => isBuildReference(candidate, projectName, name))
    if (reference !== undefined) {
      const alternative = settings.image === undefined ? '' : '; to use a registry instead, set "pull_policy: always"'
      const warning = `service ${service} keeps its deployed build, because ${name} was not found on your Docker`
      return [{ image, reference, warning: `${warning}${alternative}` }]
    }
    if (settings.image !== undefined) return []
    const namespace = namespaceName(projectName)
    const loaded = [toNamespaceReference(namespace, name), name].find((candidate) => available.has(candidate))
    if (loaded !== undefined) return [{ image, reference: loaded }]
    throw new ProjectError(
      `service ${service}: neither your Docker nor the fleet has the image ${name}; apply without --no-build, ` +
        `or use "flotilla image load -n ${namespace}"`,
    )
  })
}
