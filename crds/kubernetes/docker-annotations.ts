/** Annotations that turn on behavior which Docker has and Kubernetes lacks. Compose projects depend on them. */
import * as z from 'zod'

/** On a pod: comma-separated names of its volumes. Each is filled from the image if it is new and empty. */
export const FILL_FROM_IMAGE = 'flotilla.dev/fill-from-image'

/**
 * On a pod: the image's HEALTHCHECK is the readiness probe of each container that has none, and every readiness probe
 * starts as Docker's health checks do. The value is a JSON object of `HealthCheckTiming`, which overrides the image's.
 */
export const IMAGE_HEALTH_CHECK = 'flotilla.dev/image-health-check'

/** On a pod: the `USER[:GROUP]`, by name or number, of each container that has no `runAsUser`. It is immutable. */
export const RUN_AS_USER = 'flotilla.dev/run-as-user'

/** On a pod, if `true`: DNS also answers at 127.0.0.11, and resolves the namespace's names without a search domain. */
export const DOCKER_DNS = 'flotilla.dev/docker-dns'

/** On a pod, if `true`: Docker's init is process 1 of each container that has a process namespace of its own. */
export const DOCKER_INIT = 'flotilla.dev/init'

/** On a pod: mount options by path. An in-memory emptyDir there becomes the container's own tmpfs, empty at each start. */
export const TMPFS = 'flotilla.dev/tmpfs'

/** On a pod: `UID:GID:MODE` by path, for the files and directories of Secrets that are mounted with a `subPath`. */
export const FILE_OWNERS = 'flotilla.dev/file-owners'

/** On a pod with one container, if `true`: it starts only when a client attaches, which then gets its exit code. */
export const START_ON_ATTACH = 'flotilla.dev/start-on-attach'

/** On a Service: comma-separated additional DNS names within its namespace. They may contain `_` and dots. */
export const SERVICE_ALIASES = 'flotilla.dev/aliases'

/** On a Service, if `true`: its cluster IP forwards every port and protocol unchanged, so it needs no `ports`. */
export const ALL_PORTS = 'flotilla.dev/all-ports'

/** On a pod: comma-separated names that resolve to its own address, so that its programs can listen on them. */
export const OWN_NAMES = 'flotilla.dev/own-names'

/**
 * On a pod: `no`, `on-failure` or `on-failure:N`. It replaces a `restartPolicy` of Always or OnFailure for a container's
 * own exits. A ReplicaSet or StatefulSet does not replace a pod that has ended in this way.
 */
export const RESTART_POLICY = 'flotilla.dev/restart-policy'

/** A Pod, a pod template or a Service. */
export interface Annotated {
  readonly metadata?: { readonly annotations?: Readonly<Record<string, string>> | undefined } | undefined
}

/** A week. Timers overflow at 24 days. */
export const MAX_HEALTH_CHECK_SECONDS = 604_800

export const HealthCheckTiming = z.strictObject({
  periodSeconds: z.number().positive().max(MAX_HEALTH_CHECK_SECONDS).optional(),
  timeoutSeconds: z.number().positive().max(MAX_HEALTH_CHECK_SECONDS).optional(),
  failureThreshold: z.int().positive().optional(),
  startPeriodSeconds: z.number().nonnegative().max(MAX_HEALTH_CHECK_SECONDS).optional(),
})
export type HealthCheckTiming = z.output<typeof HealthCheckTiming>

/** The entries of an annotation whose value is a comma-separated list. */
export function listAnnotation({ metadata }: Annotated, key: string): string[] {
  const value = metadata?.annotations?.[key]
  return value ? value.split(',').map((entry) => entry.trim()) : []
}

/** Undefined if the pod lacks the annotation. An invalid value, which an older server may have stored, overrides nothing. */
export function healthCheckOverrides({ metadata }: Annotated): HealthCheckTiming | undefined {
  const value = metadata?.annotations?.[IMAGE_HEALTH_CHECK]
  if (value === undefined) return undefined
  return parseHealthCheckTiming(value).data ?? {}
}

export function parseHealthCheckTiming(text: string): z.ZodSafeParseResult<HealthCheckTiming> {
  try {
    return HealthCheckTiming.safeParse(JSON.parse(text))
  } catch {
    return HealthCheckTiming.safeParse(text)
  }
}

/** The number of retries that a value of `RESTART_POLICY` allows. Undefined if it is invalid. */
export function parseRetryLimit(policy: string): number | undefined {
  if (policy === 'no') return 0
  const match = /^on-failure(?::([1-9]\d*))?$/.exec(policy)
  return match ? Number(match[1] ?? Number.POSITIVE_INFINITY) : undefined
}

export function startsOnAttach({ metadata }: Annotated): boolean {
  return metadata?.annotations?.[START_ON_ATTACH] === 'true'
}

export function wantsDockerDns({ metadata }: Annotated): boolean {
  return metadata?.annotations?.[DOCKER_DNS] === 'true'
}

export function forwardsAllPorts({ metadata }: Annotated): boolean {
  return metadata?.annotations?.[ALL_PORTS] === 'true'
}

/** Whether the pod's author expects it to behave as a Docker container does. */
export function hasDockerAnnotation({ metadata }: Annotated): boolean {
  const keys = [FILL_FROM_IMAGE, IMAGE_HEALTH_CHECK, RUN_AS_USER, DOCKER_DNS]
  return keys.some((key) => metadata?.annotations?.[key] !== undefined)
}

/** With the longest namespace and the cluster's domain, the name stays within the 253 characters of DNS. */
const MAX_ALIAS_LENGTH = 160
const ALIAS_LABEL = /^[\w-]{1,63}$/

/** Returns the error, or undefined for a valid alias. */
export function checkServiceAlias(alias: string): string | undefined {
  if (alias.length > MAX_ALIAS_LENGTH) return `must be no more than ${MAX_ALIAS_LENGTH} characters`
  if (alias.split('.').every((label) => ALIAS_LABEL.test(label))) return undefined
  return "must consist of labels of 1 to 63 letters, digits, '-' or '_', separated by '.'"
}
