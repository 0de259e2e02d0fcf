/** Provides the images of a Compose project that no registry has, from the user's Docker. */
import type { Readable } from 'node:stream'
import { toNamespaceReference } from '../../../../crds/image/reference.ts'
import type { LoadResult } from '../../../../lib/server-api/namespace-images.ts'
import { groupBy } from '../../../../lib/util/group-by.ts'
import type { Session } from '../../client/session.ts'
import { openProjectStore } from '../../images/index.ts'
import { step } from '../../terminal/progress.ts'
import { namespaceName } from '../mapping/names.ts'
import type { ComposeProject } from '../project.ts'
import { matchArchitectures } from './architecture.ts'
import { listDeployedImages } from './deployed.ts'
import { saveImages, withTags } from './docker.ts'
import { buildReference, isBuildReference } from './local-image.ts'
import type { ProjectImage } from './project-images.ts'
import { type FoundImage, resolveImages } from './resolve.ts'

export interface ImageOptions {
  /** Builds on the user's Docker as usual, but sends nothing. */
  readonly dryRun?: boolean | undefined
  readonly noBuild?: boolean | undefined
}

export interface PreparedImages {
  /** By service, the reference that replaces its `image`. */
  readonly references: ReadonlyMap<string, string>
  readonly warnings: readonly string[]
  /** Sends the images that the fleet lacks, once the namespace exists. Rejects if no machine received them. */
  send(): Promise<void>
}

interface Choice {
  readonly image: ProjectImage
  readonly reference: string
  readonly warning?: string
}

interface Build extends Choice {
  readonly image: FoundImage
}

/** Writes nothing to the fleet. Rejects if an image cannot be built, or if no machine can run it. */
export async function prepareImages(
  session: Session,
  project: ComposeProject,
  { dryRun = false, noBuild = false }: ImageOptions = {},
): Promise<PreparedImages> {
  const { found, absent, warnings } = await resolveImages(session, project, noBuild)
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
  const existing = await chooseExistingImages(session, project.name, absent, available)
  const choices: Choice[] = [...builds, ...existing]
  const unsent = builds.filter(({ reference }) => !available.has(reference))
  if (unsent.length > 0) await store.requirePermission()
  const kept = choices.map(({ reference }) => reference).filter((reference) => available.has(reference))
  return {
    references: new Map(choices.flatMap(({ image, reference }) => image.services.map((name) => [name, reference]))),
    warnings: [...warnings, ...runnable.warnings, ...choices.flatMap(({ warning }) => warning ?? [])],
    send: async () => {
      for (const [platform, group] of groupBy(unsent, ({ image }) => image.platform)) {
        if (dryRun) session.out.note(`would send ${listNames(group)}`)
        else await sendBuilds(session, group, platform, (archive) => store.send(archive, kept))
      }
    },
  }
}

/** An apply from another host, or while Docker is stopped, must not replace a build with a name that no registry has. */
async function chooseExistingImages(
  session: Session,
  projectName: string,
  images: readonly ProjectImage[],
  available: ReadonlySet<string>,
): Promise<Choice[]> {
  const deployed = images.length > 0 ? await listDeployedImages(session, projectName) : []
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
    throw new Error(
      `service ${service}: neither your Docker nor the fleet has the image ${name}; apply without --no-build, ` +
        `or use "flotilla image load -n ${namespace}"`,
    )
  })
}

function listNames(builds: readonly Build[]): string {
  return builds.map(({ image }) => image.name).join(', ')
}

/** One archive holds all images, so that the layers which they share are sent once. */
async function sendBuilds(
  session: Session,
  builds: readonly Build[],
  platform: string | undefined,
  sendArchive: (archive: Readable) => Promise<LoadResult>,
): Promise<void> {
  const { out, signal } = session
  const tags = new Map(builds.map(({ image, reference }) => [reference, image.local.Id]))
  const send = () => sendArchive(saveImages([...tags.keys()], platform, signal))
  const title = `sending ${listNames(builds)}`
  const { loaded, skipped, failed, warnings } = await step(out, title, () => withTags(tags, send, signal))
  out.note(`loaded on ${loaded.map(({ machine }) => machine).join(', ')}`)
  for (const { machine, reason } of skipped) out.note(`skipped ${machine}: ${reason}`)
  for (const { machine, reason } of failed)
    out.note(`Warning: ${machine} will copy the image from another machine when it needs it: ${reason}`)
  for (const warning of warnings) out.note(`Warning: ${warning}`)
}
