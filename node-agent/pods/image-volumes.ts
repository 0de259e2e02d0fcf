/** Finds the `VOLUME` paths of an image whose files a container loses when it restarts. Pure. */
import { posix } from 'node:path'
import { hasDockerAnnotation } from '../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import { isEphemeral, type PodContainer } from './plan.ts'
import { targetOf } from './volumes/mount-paths.ts'

const MAX_PATHS = 10

/**
 * The message of the Warning Event, if one is due. Only pods that ask for Docker's behavior get it: in Kubernetes such
 * paths are temporary, and many manifests rely on that. A mount of a parent directory does not help, because Docker
 * mounts a temporary volume inside it.
 */
export function describeUnmountedVolumes(
  pod: Readonly<Pod>,
  container: PodContainer,
  imageVolumes: readonly string[],
): string | undefined {
  if (!hasDockerAnnotation(pod) || isEphemeral(pod, container)) return undefined
  const mounted = new Set((container.volumeMounts ?? []).map(targetOf))
  const unmounted = imageVolumes.map((path) => posix.resolve('/', path)).filter((path) => !mounted.has(path))
  if (unmounted.length === 0) return undefined
  return (
    `the image of container "${container.name}" declares VOLUME ${abbreviateList(unmounted, MAX_PATHS)}. ` +
    'Files there are lost whenever the container restarts; to keep them, mount a volume at exactly that path'
  )
}
