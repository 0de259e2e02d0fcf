/** Validates the values of the annotations in ../docker-annotations.ts. */

import { SHARED_NETWORKS } from '../../keys/compose.ts'
import type { Annotated } from '../../keys/json/key.ts'
import { SERVICE_ALIASES } from '../../keys/network.ts'
import {
  DOCKER_DNS,
  DOCKER_INIT,
  FILE_OWNERS,
  FILL_FROM_IMAGE,
  IMAGE_HEALTH_CHECK,
  OWN_NAMES,
  RESTART_POLICY,
  RUN_AS_USER,
  START_ON_ATTACH,
  TMPFS,
} from '../../keys/workloads.ts'
import type { ApiObject, Path, Violation } from '../../kind/kind.ts'
import { type Json, recordAt, recordsAt } from '../../kind/record.ts'
import { checkServiceAlias, listAnnotation, parseHealthCheckTiming, parseRetryLimit } from '../docker-annotations.ts'
import { checkFileOwners, checkTmpfs } from '../docker-mounts.ts'
import { forbidden } from '../shared/violations.ts'
import { readSharedNetworks } from '../shared-networks.ts'

/** Every machine stores the addresses of a Service once for each alias. */
const MAX_ALIASES = 64
const MAX_NETWORKS = 256
const MAX_ID = 2 ** 31 - 1
const ACCOUNT_NAME = /^\w[\w.@$-]{0,255}$/

/** Returns the error, or undefined. */
type PodRule = (value: string, pod: Json) => string | undefined

const POD_RULES: Readonly<Record<string, PodRule>> = {
  [FILL_FROM_IMAGE]: checkFilledVolumes,
  [START_ON_ATTACH]: checkStartOnAttach,
  [IMAGE_HEALTH_CHECK]: checkHealthCheckTiming,
  [RESTART_POLICY]: checkRestartPolicy,
  [DOCKER_INIT]: checkInit,
  [TMPFS]: checkTmpfs,
  [FILE_OWNERS]: checkFileOwners,
  [RUN_AS_USER]: checkUser,
  [DOCKER_DNS]: checkDockerDns,
  [OWN_NAMES]: checkOwnNames,
}

function annotationPath(key: string): Path {
  return ['metadata', `annotations[${key}]`]
}

/** `pod` is a Pod or a pod template. */
export function checkPodAnnotations(pod: Json): Violation[] {
  const annotations = recordAt(pod.metadata, 'annotations') ?? {}
  return Object.entries(POD_RULES).flatMap(([key, rule]) => {
    const value = annotations[key]
    const message = typeof value === 'string' ? rule(value, pod) : undefined
    return message === undefined ? [] : [{ path: annotationPath(key), value, message }]
  })
}

/** Admission has checked the user that the pod was created with, and a restarted container would get the new one. */
export function checkRunAsUserUpdate({ metadata }: ApiObject, previous: ApiObject): Violation[] {
  if (metadata.annotations?.[RUN_AS_USER] === previous.metadata.annotations?.[RUN_AS_USER]) return []
  return [forbidden(annotationPath(RUN_AS_USER), 'may not be added, changed or removed; recreate the pod')]
}

function checkStartOnAttach(value: string, pod: Json): string | undefined {
  if (value !== 'true') return 'must be "true"'
  const containers = [...recordsAt(pod.spec, 'initContainers'), ...recordsAt(pod.spec, 'containers')]
  const runsOnce = containers.length === 1 && recordAt(pod, 'spec')?.restartPolicy === 'Never'
  return runsOnce ? undefined : 'requires a single container and the restartPolicy Never'
}

export function checkServiceAliases(service: ApiObject): Violation[] {
  const path = annotationPath(SERVICE_ALIASES)
  const aliases = listAnnotation(service, SERVICE_ALIASES)
  if (aliases.length > MAX_ALIASES) return [forbidden(path, `must not have more than ${MAX_ALIASES} aliases`)]
  return aliases.flatMap((alias) => {
    const message = checkServiceAlias(alias)
    return message === undefined ? [] : [{ path, value: alias, message }]
  })
}

export function checkSharedNetworks(service: ApiObject): Violation[] {
  const networks = readSharedNetworks(service)
  if (networks !== undefined && Object.keys(networks).length <= MAX_NETWORKS) return []
  const message = `must be a JSON object with at most ${MAX_NETWORKS} network names, each with a list of label selectors`
  return [forbidden(annotationPath(SHARED_NETWORKS), message)]
}

function checkFilledVolumes(_value: string, pod: Json): string | undefined {
  const volumes = new Map(recordsAt(pod.spec, 'volumes').map((volume) => [volume.name, volume]))
  for (const name of listAnnotation(pod as Annotated, FILL_FROM_IMAGE)) {
    const volume = volumes.get(name)
    if (volume === undefined) return `the pod has no volume ${JSON.stringify(name)}`
    const emptyDir = recordAt(volume, 'emptyDir')
    const canBeFilled = volume.persistentVolumeClaim || volume.ephemeral || (emptyDir && !emptyDir.medium)
    if (!canBeFilled) return `volume "${name}" must be a persistentVolumeClaim, ephemeral, or an emptyDir on disk`
  }
  return undefined
}

function checkHealthCheckTiming(value: string): string | undefined {
  const [issue] = parseHealthCheckTiming(value).error?.issues ?? []
  const isNoObject = issue?.code === 'invalid_type' && issue.path.length === 0
  if (isNoObject) return 'must be a JSON object, such as {} or {"periodSeconds":10}'
  return issue && [...issue.path, issue.message].join(': ')
}

function checkRestartPolicy(value: string): string | undefined {
  return parseRetryLimit(value) === undefined ? 'must be "no", "on-failure" or "on-failure:N"' : undefined
}

function checkUser(value: string): string | undefined {
  const parts = value.split(':')
  if (parts.length > 2 || !parts.every((part) => ACCOUNT_NAME.test(part)))
    return 'must be USER or USER:GROUP, each a name or a number'
  const isOutOfRange = parts.some((part) => /^\d+$/.test(part) && Number(part) > MAX_ID)
  return isOutOfRange ? `an ID must be between 0 and ${MAX_ID}, inclusive` : undefined
}

function checkInit(value: string): string | undefined {
  return value === 'true' || value === 'false' ? undefined : 'must be "true" or "false"'
}

function checkOwnNames(_value: string, pod: Json): string | undefined {
  const errors = listAnnotation(pod as Annotated, OWN_NAMES).map(checkServiceAlias)
  return errors.find((error) => error !== undefined)
}

function checkDockerDns(value: string, pod: Json): string | undefined {
  if (value !== 'true' && value !== 'false') return 'must be "true" or "false"'
  const isOnHostNetwork = recordAt(pod, 'spec')?.hostNetwork === true
  return value === 'true' && isOnHostNetwork ? 'may not be "true" when `hostNetwork` is true' : undefined
}
