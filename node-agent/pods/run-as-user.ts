/** The user of a container that has no `runAsUser`, and the enforcement of `runAsNonRoot`. Pure. */
import { RUN_AS_USER } from '../../crds/keys/workloads.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { isEphemeral, type PodContainer } from './plan.ts'
import { ContainerError } from './start-failure.ts'

/** The `USER[:GROUP]` that replaces the image's. A debugging container has another image, which lacks that user. */
export function annotatedUser(pod: Readonly<Pod>, container: PodContainer): string | undefined {
  if (isEphemeral(pod, container)) return undefined
  return pod.metadata.annotations?.[RUN_AS_USER] || undefined
}

/** Throws a ContainerError if the container must not run as root, and does or might. */
export function refuseRoot(pod: Readonly<Pod>, container: PodContainer, imageUser: string): void {
  const { securityContext: own } = container
  const mustNotBeRoot = own?.runAsNonRoot ?? pod.spec.securityContext?.runAsNonRoot
  if (mustNotBeRoot !== true) return
  const runAsUser = own?.runAsUser ?? pod.spec.securityContext?.runAsUser
  const annotated = runAsUser === undefined ? annotatedUser(pod, container) : undefined
  const user = runAsUser ?? (annotated ?? imageUser).split(':')[0]
  const source = annotated === undefined ? 'image' : `annotation ${RUN_AS_USER}`
  const refusal = (problem: string) =>
    new ContainerError('CreateContainerConfigError', `container has runAsNonRoot and ${source} ${problem}`)
  if (Number(user) === 0 || user === 'root') throw refusal('will run as root')
  if (typeof user === 'string' && !/^\d+$/.test(user))
    throw refusal(`has non-numeric user (${user}), cannot verify user is non-root`)
}
