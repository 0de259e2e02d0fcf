/**
 * Builds a project's images. Docker's legacy builder copies the whole context even if every step is cached, so it runs
 * only if an input has changed. BuildKit always runs, because it is incremental and also checks registries.
 */
import { hash } from 'node:crypto'
import { mkdir, writeFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { PassThrough } from 'node:stream'
import { isDeepStrictEqual } from 'node:util'
import { limiter } from '../../../lib/async/limiter.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { runConfig } from '../config.ts'
import type { ComposeProject } from '../project.ts'
import { type BuildInputs, readBuildInputs } from './build-inputs.ts'
import { buildServices, inspectImage } from './docker.ts'
import type { LocalImage } from './local-image.ts'
import type { ImageContext } from './pins.ts'
import type { ProjectImage } from './project-images.ts'

export interface BuildRequest {
  readonly image: ProjectImage
  /** The image of this name on the user's Docker. */
  readonly local: LocalImage | undefined
}

interface CheckedRequest extends BuildRequest {
  /** From before the build. */
  readonly inputs?: BuildInputs | undefined
  readonly isCurrent?: boolean
}

type BuiltImage = ProjectImage & { readonly local: LocalImage }

export const CONCURRENT_INSPECTIONS = 4
const BUILDER_LABEL = 'com.docker.compose.image.builder'

/** Rejects if a build fails. */
export async function buildImages(
  context: ImageContext,
  project: ComposeProject,
  requests: readonly BuildRequest[],
): Promise<BuiltImage[]> {
  const { signal } = context.session
  const limit = limiter(CONCURRENT_INSPECTIONS)
  const checked = await Promise.all(requests.map((request) => limit(() => checkRequest(project, request, signal))))
  const outdated = findOutdated(checked)
  const current = checked.filter((request) => !outdated.has(request))
  if (current.length > 0) context.report.note(`the build of ${listServices(current).join(', ')} is up to date`)
  const legacyIds = await runBuilder(context, project, listServices([...outdated]))
  const rechecking = findUnedited(project, legacyIds.length > 0 ? [...outdated] : [], signal)

  const readResult = async (request: CheckedRequest): Promise<BuiltImage> => {
    const { image, inputs } = request
    const local = outdated.has(request) ? await inspectImage(image.name, signal) : request.local
    if (local === undefined)
      throw new ProjectError(
        `Compose built service ${image.service}, but Docker has no image ${image.name}; ` +
          'choose a builder that loads its results, with "docker buildx use default"',
      )
    // A build in another checkout may have taken the name since.
    const isOwnResult = legacyIds.some((id) => local.Id.startsWith(`sha256:${id}`))
    const isReusable = isOwnResult && (await rechecking).includes(request)
    // Without a writable cache, every apply builds.
    if (inputs && isReusable) await writeStamp(image, formatStamp(inputs, local)).catch(() => undefined)
    return { ...image, local }
  }
  return await Promise.all(checked.map((request) => limit(() => readResult(request))))
}

function listServices(requests: readonly BuildRequest[]): string[] {
  return requests.map(({ image }) => image.service)
}

async function checkRequest(
  project: ComposeProject,
  request: BuildRequest,
  signal: AbortSignal,
): Promise<CheckedRequest> {
  const { image, local } = request
  if (local && local.Config?.Labels?.[BUILDER_LABEL] !== 'classic') return request
  try {
    const inputs = await readBuildInputs(project, image.settings, signal)
    const stamp = inputs && local && formatStamp(inputs, local)
    return { ...request, inputs, isCurrent: readTextOrEmpty(stampPath(image)) === stamp }
  } catch {
    // The builder reports an unreadable input, if it needs it.
    signal.throwIfAborted()
    return request
  }
}

/**
 * The builder reads the Compose files and all other inputs itself. If one was edited in the meantime, the image does
 * not match `inputs`, and would count as current once that edit is undone. Never rejects.
 */
async function findUnedited(
  project: ComposeProject,
  built: readonly CheckedRequest[],
  signal: AbortSignal,
): Promise<CheckedRequest[]> {
  const candidates = built.filter(({ inputs }) => inputs !== undefined)
  if (candidates.length === 0) return []
  const limit = limiter(CONCURRENT_INSPECTIONS)
  const reread = ({ image }: CheckedRequest) => limit(() => readBuildInputs(project, image.settings, signal))
  try {
    const [{ config }, ...latestInputs] = await Promise.all([
      runConfig([...project.command, 'config'], signal),
      ...candidates.map(reread),
    ])
    return candidates.filter(({ image: { service, settings }, inputs }, index) => {
      const { build, platform } = config.services[service] ?? {}
      const hasSameSettings = isDeepStrictEqual(build, settings.build) && platform === settings.platform
      return hasSameSettings && latestInputs[index]?.digest === inputs?.digest
    })
  } catch {
    return []
  }
}

/** Includes the images that are based on an outdated one, directly or not. */
function findOutdated(requests: readonly CheckedRequest[]): Set<CheckedRequest> {
  const outdated = new Set(requests.filter(({ isCurrent }) => !isCurrent))
  for (const { local } of outdated) {
    const dependents = requests.filter(({ inputs }) => local && inputs?.baseIds.includes(local.Id))
    for (const dependent of dependents) outdated.add(dependent)
  }
  return outdated
}

/** Returns the abbreviated IDs of the results, which only the legacy builder prints in this form. */
async function runBuilder(
  { session: { signal }, report }: ImageContext,
  project: ComposeProject,
  services: readonly string[],
): Promise<string[]> {
  if (services.length === 0) return []
  report.note(`building ${services.join(', ')}`)
  const ids: string[] = []
  const output = new PassThrough().on('data', report.relay)
  createInterface({ input: output }).on('line', (line) => {
    const id = /^Successfully built ([0-9a-f]{12})$/.exec(line)?.[1]
    if (id !== undefined) ids.push(id)
  })
  await buildServices(project, services, output, signal)
  return ids
}

function formatStamp({ digest }: BuildInputs, { Id }: LocalImage): string {
  return `${digest} ${Id}\n`
}

function stampPath({ name }: ProjectImage): string {
  return join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'flotilla/builds', hash('sha256', name))
}

async function writeStamp(image: ProjectImage, stamp: string): Promise<void> {
  const path = stampPath(image)
  await mkdir(dirname(path), { recursive: true, mode: 0o700 })
  await writeFile(path, stamp, { mode: 0o600 })
}
