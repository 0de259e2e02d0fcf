/** Selects the container for `log`, `exec`, `attach` and `port-forward`. Errors use the kubelet's wording. */
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import { startsOnAttach } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { PodStatus } from '../../../crds/kubernetes/pod/status.ts'
import { hasExecSettings, parseExecSettings } from '../../../lib/domain/agent-api/exec-settings.ts'
import { isTrue } from '../../../lib/http/query.ts'
import { badRequest, StatusError } from '../../registry/errors.ts'

type ContainerStatus = NonNullable<PodStatus['containerStatuses']>[number]

/** Returns the container's path on the agent. Throws 400 or 404. */
export function containerPath(pod: Readonly<Pod>, verb: string, query: URLSearchParams): string {
  if (verb === 'attach' && startsOnAttach(pod) && pod.status?.phase === 'Pending')
    return `/pods/${pod.metadata.uid}/attach`
  if (verb === 'exec') checkExecSettings(pod, query)
  const id = verb === 'portforward' ? anyRunning(pod) : idOf(pod, verb, query)
  return `/containers/${id.replace('docker://', '')}/${verb}`
}

/** In other pods, the permission to exec must not grant more than it does in Kubernetes. */
function checkExecSettings(pod: Readonly<Pod>, query: URLSearchParams): void {
  const settings = parseExecSettings(query)
  if (!hasExecSettings(settings)) return
  if (!isComposeObject(pod)) refuse('the parameters env, user, workdir and detach require a pod of a Compose project')
  const { containers, initContainers = [], ephemeralContainers = [] } = pod.spec
  const scopes = [pod.spec, ...containers, ...initContainers, ...ephemeralContainers]
  if (settings.user !== undefined && scopes.some(({ securityContext }) => securityContext?.runAsNonRoot))
    refuse(`pod ${pod.metadata.name} has runAsNonRoot, so a command cannot run as another user`)
}

/** All containers of a pod share one network namespace. */
function anyRunning({ metadata, status }: Readonly<Pod>): string {
  const running = statusesOf(status).find(({ state, containerID }) => state?.running && containerID)
  if (running?.containerID) return running.containerID
  throw badRequest(`no container of pod "${metadata.name}" is running`)
}

function idOf(pod: Readonly<Pod>, verb: string, query: URLSearchParams): string {
  const name = nameOf(pod, query.get('container'))
  const status = statusesOf(pod.status).find((one) => one.name === name)
  const about = `container "${name}" in pod "${pod.metadata.name}"`
  if (verb === 'log')
    return status ? loggedId(status, about, isTrue(query.get('previous'))) : refuse(`${about} is not available`)
  if (status?.state?.running && status.containerID) return status.containerID
  throw new StatusError(404, 'NotFound', `container not found ("${name}")`)
}

function nameOf({ metadata, spec }: Readonly<Pod>, requested: string | null): string {
  const all = [...(spec.initContainers ?? []), ...spec.containers, ...(spec.ephemeralContainers ?? [])]
  const names = all.map(({ name }) => name)
  if (requested)
    return names.includes(requested)
      ? requested
      : refuse(`container ${requested} is not valid for pod ${metadata.name}`)
  const [first, ...others] = spec.containers
  if (first && others.length === 0) return first.name
  return refuse(`a container name must be specified for pod ${metadata.name}, choose one of: [${names.join(' ')}]`)
}

function statusesOf(status: PodStatus | undefined): readonly ContainerStatus[] {
  const { containerStatuses = [], initContainerStatuses = [], ephemeralContainerStatuses = [] } = status ?? {}
  return [...containerStatuses, ...initContainerStatuses, ...ephemeralContainerStatuses]
}

/** For a container that is waiting to restart, selects the previous instance. */
function loggedId({ state, lastState, containerID }: ContainerStatus, about: string, previous: boolean): string {
  const last = lastState?.terminated?.containerID
  if (previous) return last ?? refuse(`previous terminated ${about} not found`)
  const now = state?.running ? containerID : (state?.terminated?.containerID ?? last)
  return (
    now ??
    refuse(state?.terminated ? `${about} is terminated` : `${about} is waiting to start${describeWaiting(state)}`)
  )
}

const WAITING: Readonly<Record<string, string>> = {
  ErrImagePull: "image can't be pulled",
  ImagePullBackOff: 'trying and failing to pull image',
}

function describeWaiting(state: ContainerStatus['state']): string {
  const { reason } = state?.waiting ?? {}
  return reason ? `: ${WAITING[reason] ?? reason}` : ' - no logs yet'
}

function refuse(message: string): never {
  throw badRequest(message)
}
