/** Fills the volumes that a pod lists in `FILL_FROM_IMAGE` from the image of a container that mounts them. */
import { existsSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { FILL_FROM_IMAGE } from '../../../crds/keys/workloads.ts'
import { listAnnotation } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { EventRecorder } from '../../../lib/controller/events.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { uidOf } from '../../bound-objects.ts'
import { EngineUnavailableError } from '../engine.ts'
import { isEphemeral, type PodContainer } from '../plan.ts'
import { ContainerError } from '../start-failure.ts'
import { fillIfEmpty } from './fill.ts'
import { applyFsGroup } from './fs-group.ts'
import { copyFromImage, removeCopyContainer } from './image-copy.ts'
import type { VolumeMount } from './mounts.ts'
import { podDirectory } from './pod-directories.ts'
import type { VolumeHost } from './types/volume-type.ts'

export interface FillRequest {
  readonly pod: Readonly<Pod>
  readonly container: PodContainer
  readonly mounts: readonly VolumeMount[]
  readonly imageId: string
  readonly events: Pick<EventRecorder, 'record'>
}

/** Exists if Docker may have a container to remove. */
function copyMarker(dataDir: string, uid: string): string {
  return join(podDirectory(dataDir, uid), 'copies-from-image')
}

/** The calls for one pod must not overlap. */
export async function fillFromImage(request: FillRequest, host: VolumeHost): Promise<void> {
  const { pod, container, mounts, events } = request
  if (isEphemeral(pod, container)) return
  const wanted = listAnnotation(pod, FILL_FROM_IMAGE)
  for (const { volumeName, root, subPath, settings } of mounts) {
    if (!wanted.includes(volumeName)) continue
    if (root?.origin === 'external') {
      const message = `volume "${volumeName}" is not filled from the image, because Flotilla did not provision it`
      const subject = { apiVersion: 'v1', kind: 'Pod', metadata: pod.metadata }
      events.record(subject, { type: 'Warning', reason: 'VolumeNotFilled', message })
    }
    if (root?.origin !== 'provisioned') continue
    try {
      await fillIfEmpty({ root: root.path, subPath }, (destination) =>
        copyForPod(request, settings.Target, destination, host),
      )
    } catch (error) {
      if (error instanceof EngineUnavailableError) throw error
      const message = `cannot fill volume "${volumeName}" from ${settings.Target} of the image: ${errorMessage(error)}`
      throw new ContainerError('FailedMount', message)
    }
  }
}

/** Copies a directory of the image, and applies the pod's fsGroup. Resolves with false if the image lacks it. */
export async function copyForPod(
  request: FillRequest,
  imagePath: string,
  destination: string,
  host: VolumeHost,
): Promise<boolean> {
  const { pod, imageId } = request
  const uid = uidOf(pod)
  const marker = copyMarker(host.dataDir, uid)
  await mkdir(dirname(marker), { recursive: true })
  await writeFile(marker, '')
  const isCopied = await copyFromImage(host.engine, { uid, imageId, imagePath, destination })
  const fsGroup = pod.spec.securityContext?.fsGroup
  if (isCopied && fsGroup !== undefined) await applyFsGroup(destination, fsGroup, 'Always')
  return isCopied
}

/** Call it before the pod's directory is removed. */
export async function cleanUpFills(uid: string, { engine, dataDir }: VolumeHost): Promise<void> {
  if (existsSync(copyMarker(dataDir, uid))) await removeCopyContainer(engine, uid)
}
