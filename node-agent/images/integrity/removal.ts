/** Removes a damaged layer. Docker reuses a layer, whatever its state, until no image or container refers to it. */

import type { ContainerInfo, ImageInfo as ImageSummary } from 'dockerode'
import { LABEL } from '../../../crds/keys/containers.ts'
import { listIfExists } from '../../../lib/os/files.ts'
import type { LogArchive } from '../../logs/archive.ts'
import { call, type Engine, isRefusal } from '../../pods/engine.ts'
import { FILL_CONTAINER_PREFIX } from '../../pods/volumes/image-copy.ts'
import { isAlias } from '../digest-aliases.ts'
import type { Damage, Layer, LayerStore } from './layer.ts'
import { describeImage, listDigests, listImages } from './names.ts'

interface AffectedImage {
  readonly image: ImageSummary
  /** The damaged layer and those above it. */
  readonly layers: readonly Layer[]
}

export interface LayerUsers {
  /** Children before their parents. */
  readonly images: readonly AffectedImage[]
  readonly containers: readonly ContainerInfo[]
}

export interface Ownership {
  /** The images that the agent loaded, copied or pulled. */
  readonly managedIds: ReadonlySet<string>
  /** The images whose source has been reached, so that their pods can start again. */
  readonly replaceableIds: ReadonlySet<string>
}

const STOP_GRACE_SECONDS = 30

export async function findLayerUsers(engine: Engine, store: LayerStore, { path }: Damage): Promise<LayerUsers> {
  const images: AffectedImage[] = []
  for (const image of await listImages(engine)) {
    const layers = await store.listLayers(image.Id)
    const position = layers.findIndex(({ directory, index }) => directory === path || index === path)
    if (position >= 0) images.push({ image, layers: layers.slice(position) })
  }
  const containers = await call(() => engine.docker.listContainers({ all: true }))
  return {
    images: images.toSorted((a, b) => b.layers.length - a.layers.length),
    containers: containers.filter(({ ImageID }) => images.some(({ image }) => image.Id === ImageID)),
  }
}

/** Why the agent must not remove the layer, with the next step. Pure. */
export function findObstacle({ images, containers }: LayerUsers, ownership: Ownership): string | undefined {
  const { managedIds, replaceableIds } = ownership
  const podContainers = containers.filter(({ Labels }) => Labels?.[LABEL.uid] !== undefined)
  const isManaged = (image: ImageSummary): boolean => {
    // A power cut can also lose the agent's record of a pull.
    const isPulledForPod = listDigests(image).length > 0 && podContainers.some(({ ImageID }) => ImageID === image.Id)
    return managedIds.has(image.Id) || isPulledForPod || isAlias(image)
  }
  const fillsVolume = ({ Names }: ContainerInfo): boolean =>
    Names?.[0]?.startsWith(`/${FILL_CONTAINER_PREFIX}`) === true
  const foreignContainers = containers.filter(
    (container) => !podContainers.includes(container) && !fillsVolume(container),
  )
  const foreignImages = images.map(({ image }) => image).filter((image) => !isManaged(image))
  const commands = [
    ...foreignContainers.map(({ Names, Id }) => `docker rm -f ${Names?.[0]?.slice(1) ?? Id}`),
    ...foreignImages.map((image) => `docker rmi ${describeImage(image)}`),
  ]
  if (commands.length > 0)
    return `containers or images that Flotilla does not manage use the damaged layer; remove them on that machine with "${commands.join('; ')}"`
  const busy = podContainers.find((container) => isRunning(container) && !replaceableIds.has(container.ImageID))
  if (busy === undefined) return undefined
  const pod = `${busy.Labels[LABEL.name]} -n ${busy.Labels[LABEL.namespace]}`
  return `a pod of another image still runs on the damaged layer; stop it with "kubectl delete pod ${pod}"`
}

export async function removeLayerUsers(
  engine: Engine,
  store: LayerStore,
  { images, containers }: LayerUsers,
  damage: Damage,
  logArchive: Pick<LogArchive, 'keep'> | undefined,
): Promise<void> {
  const stop = ({ Id, Labels }: ContainerInfo): Promise<void> =>
    engine.stop(Id, Labels[LABEL.container] === undefined ? 0 : STOP_GRACE_SECONDS)
  await Promise.all(containers.filter(isRunning).map(stop))
  for (const { Id } of containers) {
    // A container with a damaged layer must be removed even if Docker cannot describe it.
    const container = await engine.inspect(Id).catch(() => undefined)
    if (container) await logArchive?.keep(container)
    // The pod's next container takes over the volumes that have files (pods/files).
    const contents = await Promise.all((container?.anonymousVolumes ?? []).map(({ source }) => listIfExists(source)))
    await engine.remove(Id, container === undefined || contents.flat().length > 0)
  }
  for (const { image } of images) {
    // Without `noprune`, Docker also removes the untagged parents, which may be healthy.
    await call(() => engine.docker.getImage(image.Id).remove({ force: true, noprune: true })).catch((error) => {
      if (!isRefusal(error)) throw error
    })
  }
  for (const { layers } of images) if (layers[0]?.directory === damage.path) await store.discard?.(layers)
}

function isRunning({ State }: ContainerInfo): boolean {
  return State === 'running' || State === 'paused'
}
