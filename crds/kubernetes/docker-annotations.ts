/** Annotations that turn on behavior which Docker has and Kubernetes lacks. Compose projects depend on them. */
import type * as z from 'zod'
import type { Annotated, ValueOf } from '../keys/json/key.ts'
import { HealthCheckTimingJson } from '../keys/json/workloads.ts'
import { ALL_PORTS } from '../keys/network.ts'
import { DOCKER_DNS, FILL_FROM_IMAGE, IMAGE_HEALTH_CHECK, RUN_AS_USER, START_ON_ATTACH } from '../keys/workloads.ts'

export type HealthCheckTiming = ValueOf<typeof HealthCheckTimingJson>

/** The entries of an annotation whose value is a comma-separated list. */
export function listAnnotation({ metadata }: Annotated, key: string): string[] {
  const value = metadata?.annotations?.[key]
  return value ? value.split(',').map((entry) => entry.trim()) : []
}

/** Undefined if the pod lacks the annotation. An invalid value, which an older server may have stored, overrides nothing. */
export function healthCheckOverrides({ metadata }: Annotated): HealthCheckTiming | undefined {
  const value = metadata?.annotations?.[IMAGE_HEALTH_CHECK]
  if (value === undefined) return undefined
  return HealthCheckTimingJson.parse(value) ?? {}
}

export function parseHealthCheckTiming(text: string): z.ZodSafeParseResult<HealthCheckTiming> {
  try {
    return HealthCheckTimingJson.schema.safeParse(JSON.parse(text))
  } catch {
    return HealthCheckTimingJson.schema.safeParse(text)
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
