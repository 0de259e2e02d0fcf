/** Chooses the digest of each tag: the one that the project has, unless it has none or its pull policy renews it. */

import { isGeneratedBuild, normalizeReference } from '../../../crds/image/reference.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import type { PullRequest } from '../../../lib/domain/agent-api/image-pulls.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import type { Session } from '../../cli/client/session.ts'
import { openProjectStore } from '../../cli/images/index.ts'
import { locateClaims } from '../fleet-facts.ts'
import type { ComposeService } from '../schema.ts'
import { findDeployedImage, listRunningImages, listServiceMachines } from './deployed-service.ts'
import { listCandidates, type PullContext, pullOnMachines } from './machine-pulls.ts'
import type { Pin } from './pin-record.ts'
import type { ProjectImage } from './project-images.ts'
import { refreshIntervalMs } from './pull-policy.ts'

export interface ImageContext extends PullContext {
  readonly session: Session
  readonly recorded: readonly Pin[]
}

export interface PinContext extends ImageContext {
  /** The services that the command is for, with the pull policy that applies to it. */
  readonly selected: ReadonlyMap<string, ComposeService>
}

/** A loaded image takes precedence over a registry's, even if its name was pinned before. */
export async function omitLoadedImages(
  session: Session,
  namespace: string,
  images: readonly ProjectImage[],
): Promise<ProjectImage[]> {
  const named = images.filter(({ name, settings }) => settings.image !== undefined && !isGeneratedBuild(name))
  if (named.length === 0) return []
  const store = await openProjectStore(session, namespace)
  // For a user who may not list them, the machine that resolves a name finds the loaded image.
  const loaded = await store.listAvailable(named.map(({ name }) => name)).catch(ignoreApiError(403))
  return named.filter(({ name }) => !loaded?.has(name))
}

/** Writes nothing, and returns a recorded pin itself if it is unchanged. A service without a pin runs by name. */
export async function choosePins(context: PinContext, image: ProjectImage): Promise<Pin[]> {
  const { state, recorded, selected } = context
  const { name, services } = image
  const settings = services.map((service) => selected.get(service)).filter((each) => each !== undefined)
  const found = await Promise.all(services.map((service) => findOwnPin(context, service, name)))
  const own = found.filter((pin) => pin !== undefined)
  if (settings.length === 0) return own

  const known = [...own, ...recorded.filter((pin) => pin.image === name && !services.includes(pin.service))]
  const [newest] = known.toSorted((a, b) => b.resolvedAtMs - a.resolvedAtMs)
  const intervalMs = Math.min(...settings.map(refreshIntervalMs))
  // The clock of the host that resolved the tag may be ahead.
  const ageMs = Math.max(0, Date.now() - (newest?.resolvedAtMs ?? 0))
  if (ageMs >= intervalMs) return await renewPins(context, image, known, intervalMs)

  // A container whose digest is unknown must not be replaced by whatever the tag names now.
  const added = services.filter(
    (service, index) => !found[index] && listRunningImages(state, service, name).length === 0,
  )
  if (!added.some((service) => selected.has(service))) return own
  const policy = settings.every(({ pull_policy }) => pull_policy === 'never') ? 'Never' : 'IfNotPresent'
  const shared = newest ?? (await resolveTag(context, image, policy))
  return shared ? [...own, ...added.map((service) => ({ ...shared, service }))] : own
}

/** The record comes first, because a pull changes only the record. */
async function findOwnPin(context: PinContext, service: string, image: string): Promise<Pin | undefined> {
  const { state, recorded } = context
  const pin = recorded.find((each) => each.service === service && each.image === image)
  if (pin) return pin
  const [tagged = '', digest] = findDeployedImage(state, service)?.split('@') ?? []
  if (digest && normalizeReference(tagged) === image) return { service, image, digest, resolvedAtMs: 0 }
  for (const { machine, id, sinceMs } of listRunningImages(state, service, image)) {
    const request: PullRequest = { image, policy: 'IfNotPresent', runningId: id }
    const [result] = await pullOnMachines(context, { service, request, machines: [machine], isDryRun: true })
    if (result) return result.digest ? { service, image, digest: result.digest, resolvedAtMs: sinceMs } : undefined
  }
  return undefined
}

/** Gives the registry's current digest to every service with the tag, including those of inactive profiles. */
async function renewPins(
  context: PinContext,
  image: ProjectImage,
  known: readonly Pin[],
  intervalMs: number,
): Promise<Pin[]> {
  const current = await resolveTag(context, image, 'Always')
  if (current === undefined) {
    if (known.length === 0) return []
    const remedy = 'try again later, or keep the current image with "--pull missing"'
    throw new ProjectError(`service ${image.service}: no machine is available to pull ${image.name}; ${remedy}`)
  }
  const services = new Set([...image.services, ...known.map(({ service }) => service)])
  return [...services].map((service) => {
    const same = known.find((pin) => pin.service === service && pin.digest === current.digest)
    // Only a periodic policy needs the time, and an unchanged project should write nothing.
    return same && intervalMs === 0 ? same : { ...current, service }
  })
}

async function resolveTag(
  context: PinContext,
  { name: image, service, services }: ProjectImage,
  policy: PullRequest['policy'],
): Promise<Pin | undefined> {
  const { session, state } = context
  const running = services.flatMap((each) => listServiceMachines(state, each))
  // The machine with the data of a stopped service still has the image that wrote it.
  const isStopped = running.length === 0 && !state.isNamespaceMissing && (await hasFeature(session, 'ImagePulls'))
  const withData = isStopped ? await locateClaims(session, state).catch(ignoreApiError(403)) : undefined
  const machines = await listCandidates(context, [...running, ...(withData?.values() ?? [])])
  const resolve = () => pullOnMachines(context, { service, request: { image, policy }, machines, isDryRun: true })
  const [result] = await context.report.progress(resolve, () => `resolving ${image}`)
  return result?.digest ? { service, image, digest: result.digest, resolvedAtMs: Date.now() } : undefined
}
