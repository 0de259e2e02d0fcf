/** Checks that the machines can run the images from the user's Docker. */

import { canRun } from '../../../lib/domain/images/holders.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import type { Session } from '../../cli/client/session.ts'
import { fleetArchitectures } from '../../cli/images/index.ts'
import { inspectPlatform } from './docker.ts'
import type { LocalImage } from './local-image.ts'
import type { ProjectImage } from './project-images.ts'
import type { FoundImage } from './resolve.ts'

/** Rejects if no machine can run one of the images. */
export async function matchArchitectures(
  session: Session,
  found: readonly FoundImage[],
): Promise<{ readonly images: readonly FoundImage[]; readonly warnings: readonly string[] }> {
  const architectures = found.length > 0 ? await fleetArchitectures(session) : []
  const images: FoundImage[] = []
  for (const image of found) images.push(await selectPlatform(image, architectures, session.signal))
  const problems = images.flatMap((image) => checkArchitecture(image, image.local, architectures) ?? [])
  const messages = problems.map(({ message }) => message)
  if (problems.some(({ isFatal }) => isFatal)) throw new ProjectError(messages)
  return { images, warnings: messages }
}

async function selectPlatform(
  image: FoundImage,
  architectures: readonly string[],
  signal: AbortSignal,
): Promise<FoundImage> {
  const requested = image.settings.platform?.split('/')[1]
  const candidates = requested !== undefined && architectures.includes(requested) ? [requested] : architectures
  if (candidates.includes(image.local.Architecture)) return image
  for (const architecture of candidates) {
    const platform = `linux/${architecture}`
    const local = await inspectPlatform(image.local.Id, platform, signal)
    if (local !== undefined) return { ...image, local, platform }
  }
  return image
}

/** Returns what is wrong if some machines cannot run the image. It is fatal if none can. */
export function checkArchitecture(
  { name, service, settings }: ProjectImage,
  { Os, Architecture }: LocalImage,
  architectures: readonly string[],
): { readonly isFatal: boolean; readonly message: string } | undefined {
  const unsuitable = architectures.filter((architecture) => !canRun(architecture, Architecture))
  if (unsuitable.length === 0) return undefined
  const [platform, wanted] = [`${Os}/${Architecture}`, `linux/${unsuitable[0]}`]
  const mismatch = `service ${service}: the image ${name} is for ${platform}`
  if (unsuitable.length < architectures.length) {
    const remedy = `add "platform: ${platform}" to keep the service off them`
    const message = `${mismatch}, but some machines are ${unsuitable.join(' or ')}; ${remedy}`
    return settings.platform === undefined ? { isFatal: false, message } : undefined
  }
  const remedy =
    settings.build === undefined
      ? `rebuild it with "docker build --platform ${wanted}"`
      : `set "platform: ${wanted}" on the service, and build it again`
  return { isFatal: true, message: `${mismatch}, but the machines are ${unsuitable.join(' and ')}; ${remedy}` }
}
