/** The next steps for a pod that waits for a loaded image that no machine can provide. */
import { BackupRepository, REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { currentImageStatus, LoadedImage } from '../../../crds/image/loaded-image.ts'
import { isComposeBuild, isNamespaceReference, normalizeReference } from '../../../crds/image/reference.ts'
import { Machine, type Pod } from '../../../crds/index.ts'
import { canSendImage, selectBuild } from '../../../lib/domain/images/holders.ts'
import { listContainerStatuses } from '../containers.ts'
import type { View } from '../view.ts'

const IMAGE_FAILURES = new Set(['ErrImagePull', 'ImagePullBackOff', 'ImageDamaged'])
const REBUILD = "build the image again, in the project's directory: flotilla compose up"

/** By container. Omits those for which loading the image is the only remedy. */
export function findImageRemedies(pod: Readonly<Pod>, view: View): Map<string, string[]> {
  const { namespace = '' } = pod.metadata
  const containers = [...(pod.spec.initContainers ?? []), ...pod.spec.containers]
  const remedies = new Map<string, string[]>()
  for (const { name, state } of listContainerStatuses(pod)) {
    if (!IMAGE_FAILURES.has(state?.waiting?.reason ?? '')) continue
    const reference = normalizeReference(containers.find((container) => container.name === name)?.image ?? '')
    // A tenant cannot read the records, but may know the state of an image that its pod may run.
    const steps = suggestRestore(reference, pod, view.unrestricted())
    if (isNamespaceReference(namespace, reference) && isComposeBuild({ reference, namespace }))
      steps.push(steps.length > 0 ? `or ${REBUILD}` : REBUILD)
    if (steps.length > 0) remedies.set(name, steps)
  }
  return remedies
}

function suggestRestore(reference: string, pod: Readonly<Pod>, fleet: View): string[] {
  const builds = fleet.list<LoadedImage>(LoadedImage).filter(({ spec }) => spec.reference === reference)
  const machine = fleet.get<Machine>(Machine, undefined, pod.spec.nodeName ?? '')
  const build = selectBuild(builds, machine?.status?.architecture)
  if (build === undefined || currentImageStatus(build)?.backup === undefined) return []
  if (fleet.list<Machine>(Machine).some((holder) => canSendImage(holder, build.spec.id))) return []
  const repository = fleet.get<BackupRepository>(BackupRepository, undefined, REPOSITORY_NAME)
  if (repository?.status?.imageRestore?.error)
    return [
      `an image's restore has failed and is retried; as an administrator: flotilla why backuprepository/${REPOSITORY_NAME}`,
    ]
  return ['wait: the image is being restored from the backup repository, and the container then starts automatically']
}
