/** Gets a project's builds to the fleet: offers them by ID, and uploads those that the server cannot reuse. */

import type { ImageOffer } from '../../../lib/domain/server-api/namespace-images.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import type { Session } from '../../cli/client/session.ts'
import { withDockerSource } from '../../cli/images/docker-source.ts'
import type { ProjectStore } from '../../cli/images/index.ts'
import type { ImageContext } from './pins.ts'
import type { FoundImage } from './resolve.ts'

interface Build {
  readonly image: FoundImage
  readonly reference: string
}

interface Delivery {
  readonly builds: readonly Build[]
  /** The project's other images, which must not be removed to make room. */
  readonly kept: readonly string[]
  readonly dryRun: boolean
}

export async function deliverBuilds(context: ImageContext, store: ProjectStore, delivery: Delivery): Promise<void> {
  const { session, report } = context
  const { builds, kept, dryRun } = delivery
  if (builds.length === 0) return
  const images: ImageOffer['images'] = []
  for (const build of builds) images.push({ id: await readOfferedId(session, build), references: [build.reference] })
  const { reused, warnings } = await store.offer({ images, keep: kept, dryRun })
  const present = builds.filter(({ reference }) => reused.includes(reference))
  if (present.length > 0) report.note(`the fleet already has ${listNames(present)}`)
  for (const warning of warnings) report.warn(warning)

  const missing = builds.filter((build) => !present.includes(build))
  for (const [platform, group] of groupBy(missing, ({ image }) => image.platform)) {
    if (dryRun) report.note(`would send ${listNames(group)}`)
    else await sendBuilds(context, store, group, platform, [...kept, ...reused])
  }
}

/**
 * The fleet identifies an image by its configuration's digest, which the containerd store reveals only in an export.
 * A changed build is unlikely to be on the fleet, so it is not worth exporting twice.
 */
async function readOfferedId(session: Session, { image, reference }: Build): Promise<string> {
  const { local, platform, settings } = image
  if (!local.Descriptor || settings.build !== undefined) return local.Id
  const builds = await withDockerSource(session, [{ reference, local }], platform, async (source) => source.builds)
  return builds.find(({ architecture }) => architecture === local.Architecture)?.id ?? local.Id
}

function listNames(builds: readonly Build[]): string {
  return builds.map(({ image }) => image.name).join(', ')
}

/** One archive holds all images, so that the layers which they share are sent once. */
async function sendBuilds(
  { report }: ImageContext,
  store: ProjectStore,
  builds: readonly Build[],
  platform: string | undefined,
  keep: readonly string[],
): Promise<void> {
  const images = builds.map(({ image, reference }) => ({ reference, local: image.local }))
  const send = () => store.send(images, platform, keep)
  const { loaded, skipped, failed, warnings, summary } = await report.step(`sending ${listNames(builds)}`, send)
  report.note(summary)
  report.note(`loaded on ${loaded.map(({ machine }) => machine).join(', ')}`)
  for (const { machine, reason } of skipped) report.note(`skipped ${machine}: ${reason}`)
  for (const { machine, reason } of failed)
    report.warn(`${machine} will copy the image from another machine when it needs it: ${reason}`)
  for (const warning of warnings) report.warn(warning)
}
