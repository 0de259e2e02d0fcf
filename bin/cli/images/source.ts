/** The images that a command is about to send. Their layers are read only if the fleet lacks them. */
import type { ArchivedImage } from '../../../lib/domain/images/archive.ts'
import { selectBuilds } from '../../../lib/domain/images/oci-layout.ts'
import type { SourceDigests } from '../../../lib/domain/images/source-digests.ts'
import type { Content } from './content.ts'

export interface SourceBuild extends ArchivedImage, SourceDigests {
  /** Equal for the builds of an image for several platforms. */
  readonly image: string
  readonly config: Buffer
  /** The digests of the uncompressed layers, lowest first. */
  readonly diffIds: readonly string[]
}

export interface ImageSource {
  readonly builds: readonly SourceBuild[]
  /** Returns at least these layers by diff ID, compressed, except for those that an incomplete archive lacks. */
  readLayers(diffIds: readonly string[]): Promise<ReadonlyMap<string, Content>>
  /** The user's archive, compressed. Undefined unless both image stores would load these builds from it. */
  readOriginal?(builds: readonly SourceBuild[]): Promise<Content> | undefined
}

/** The builds for machines of these architectures. Throws if none of them can run one of the images. */
export function requireBuilds({ builds }: ImageSource, architectures: readonly (string | undefined)[]): SourceBuild[] {
  const targets = architectures.length > 0 ? architectures : [undefined]
  const needed = [...new Set(targets.flatMap((architecture) => selectBuilds(builds, architecture)))]
  const unusable = builds.find((build) => !needed.some(({ image }) => image === build.image))
  if (unusable === undefined) return needed
  const { references, id, architecture } = unusable
  throw new Error(
    `${references[0] ?? id} is for the architecture ${architecture}, but the machines are ${architectures.join(' and ')}; build it with "docker build --platform linux/${architectures[0]}"`,
  )
}
