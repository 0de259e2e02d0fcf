/** An image on the user's Docker: where it came from, and the name that it gets on the fleet. Pure. */
import { createHash } from 'node:crypto'
import * as z from 'zod'
import { BUILD_REGISTRY, splitReference } from '../../../crds/image/reference.ts'
import { namespaceName, toObjectName } from '../../../lib/domain/compose/names.ts'
import { classifyOrigin } from '../../../lib/domain/images/origin.ts'
import { InspectedImage } from '../../cli/images/docker.ts'

/** The output of `docker image inspect`. */
export const LocalImage = InspectedImage.extend({
  RepoDigests: z.array(z.string()).nullish(),
  Os: z.string().default(''),
  Architecture: z.string().default(''),
  Config: z.looseObject({ Labels: z.record(z.string(), z.string()).nullish() }).nullish(),
  RootFS: z.object({ Layers: z.array(z.string()).nullish() }).nullish(),
  Identity: z.object({ Pull: z.array(z.unknown()).nullish(), Build: z.array(z.unknown()).nullish() }).nullish(),
})
export type LocalImage = z.output<typeof LocalImage>

const COMPOSE_LABEL_PREFIX = 'com.docker.compose.'
/** The settings that affect a container. The others differ between builders and between versions of the API. */
const RUN_SETTINGS = [
  'Cmd',
  'Entrypoint',
  'Env',
  'ExposedPorts',
  'Healthcheck',
  'Shell',
  'StopSignal',
  'User',
  'Volumes',
  'WorkingDir',
]
const FINGERPRINT_LENGTH = 16
const MAX_TAG_LENGTH = 128

/** Whether Compose built the image from this project, here or on another host. */
export function isBuildOfProject(image: LocalImage, projectName: string): boolean {
  return image.Config?.Labels?.[`${COMPOSE_LABEL_PREFIX}project`] === projectName
}

/** Whether the image may have been pulled or pushed. Such an image may be private, so only its registry hands it out. */
export function mayBeFromRegistry(image: LocalImage, projectName: string): boolean {
  const origin = classifyOrigin(image)
  return origin === 'unknown' ? !isBuildOfProject(image, projectName) : origin === 'registry'
}

/** The image's name on the fleet, which changes exactly when its files or settings do. `name` is normalized. */
export function buildReference(projectName: string, name: string, image: LocalImage): string {
  return `${referencePrefix(projectName, name)}${fingerprint(image)}`
}

/** Whether `buildReference` returns `reference` for some version of the named image. */
export function isBuildReference(reference: string, projectName: string, name: string): boolean {
  return reference.slice(0, -FINGERPRINT_LENGTH) === referencePrefix(projectName, name)
}

function referencePrefix(projectName: string, name: string): string {
  const { repository, tag } = splitReference(name)
  const tagPrefix = tag === 'latest' ? '' : `${tag.slice(0, MAX_TAG_LENGTH - FINGERPRINT_LENGTH - 1)}-`
  return `${BUILD_REGISTRY}/${namespaceName(projectName)}/${toObjectName(repository)}:${tagPrefix}`
}

/**
 * Hashes the image's configuration as its ID does, but without timestamps and Compose's labels. The ID itself changes
 * with Compose's version, and in the containerd image store with every build, because it covers the provenance.
 */
function fingerprint({ Id, Os, Architecture, Config, RootFS }: LocalImage): string {
  const settings = RUN_SETTINGS.map((key) => (isEmpty(Config?.[key]) ? null : Config?.[key]))
  const labels = Object.entries(Config?.Labels ?? {}).filter(([key]) => !key.startsWith(COMPOSE_LABEL_PREFIX))
  const layers = RootFS?.Layers?.length ? RootFS.Layers : Id
  const content = JSON.stringify([Os, Architecture, layers, settings, labels.toSorted()])
  return createHash('sha256').update(content).digest('hex').slice(0, FINGERPRINT_LENGTH)
}

/** Versions of Docker report an unset value as empty, as null or not at all. */
function isEmpty(value: unknown): boolean {
  return !value || (typeof value === 'object' && Object.keys(value).length === 0)
}
