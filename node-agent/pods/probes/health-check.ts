/**
 * Docker's health checks as readiness probes. The image's HEALTHCHECK is stored in a label of the container, so a
 * restarted agent needs no image. Pure.
 */

import { HEALTH_CHECK_LABEL } from '../../../crds/keys/containers.ts'
import { ImageHealthCheckJson } from '../../../crds/keys/json/containers.ts'
import type { ValueOf } from '../../../crds/keys/json/key.ts'
import { MAX_HEALTH_CHECK_SECONDS } from '../../../crds/keys/json/workloads.ts'
import { healthCheckOverrides } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'

type Container = Pod['spec']['containers'][number]

/** The part of an image's configuration that is read here. Durations are in nanoseconds, and 0 selects the default. */
export interface ImageHealthConfig {
  readonly Healthcheck?: {
    readonly Test?: readonly string[] | null
    readonly Interval?: number
    readonly Timeout?: number
    readonly StartPeriod?: number
    readonly Retries?: number
  } | null
  readonly Shell?: readonly string[] | null
}

export type ImageHealthCheck = ValueOf<typeof ImageHealthCheckJson>

export interface HealthCheck {
  readonly probe: NonNullable<Container['readinessProbe']>
  /** How long the container may take to become healthy before Docker would call it unhealthy. */
  readonly startupMs: number
}

const DOCKER_DEFAULTS = { periodSeconds: 30, timeoutSeconds: 30, failureThreshold: 3 }
const DEFAULT_SHELL = ['/bin/sh', '-c']
/** Docker accepts an interval of 1 ms, which would keep the agent busy. */
const MIN_PERIOD_SECONDS = 0.25

/** Undefined if the image has no HEALTHCHECK, or disables that of its base. */
export function parseImageHealthCheck({ Healthcheck, Shell }: ImageHealthConfig): ImageHealthCheck | undefined {
  const [form, ...words] = Healthcheck?.Test ?? []
  if (!Healthcheck || words.length === 0 || (form !== 'CMD' && form !== 'CMD-SHELL')) return undefined
  const shell = Shell?.length ? Shell : DEFAULT_SHELL
  const { Interval, Timeout, StartPeriod, Retries = 0 } = Healthcheck
  return {
    command: form === 'CMD' ? words : [...shell, ...words],
    periodSeconds: toSeconds(Interval),
    timeoutSeconds: toSeconds(Timeout),
    startPeriodSeconds: toSeconds(StartPeriod),
    failureThreshold: Retries > 0 ? Retries : undefined,
  }
}

function toSeconds(nanoseconds = 0): number | undefined {
  return nanoseconds > 0 ? Math.min(nanoseconds / 1e9, MAX_HEALTH_CHECK_SECONDS) : undefined
}

/** The label is set even if it is empty, because a container would otherwise inherit it from its image. */
export function healthCheckLabels(pod: Readonly<Pod>, check: ImageHealthCheck | undefined): Record<string, string> {
  if (healthCheckOverrides(pod) === undefined) return {}
  return { [HEALTH_CHECK_LABEL]: check ? JSON.stringify(check) : '' }
}

/** Undefined unless the pod asks for Docker's behavior, and the container or its image has a check. */
export function findHealthCheck(
  pod: Readonly<Pod>,
  container: Container,
  labels: Readonly<Record<string, string>>,
): HealthCheck | undefined {
  const overrides = healthCheckOverrides(pod)
  if (overrides === undefined || !pod.spec.containers.some(({ name }) => name === container.name)) return undefined
  const ofImage = ImageHealthCheckJson.parse(labels[HEALTH_CHECK_LABEL])
  const probe = container.readinessProbe ?? (ofImage && toProbe({ ...ofImage, ...overrides }))
  if (probe === undefined) return undefined
  const { initialDelaySeconds = 0, periodSeconds = 10, failureThreshold = 3 } = probe
  const startPeriodSeconds = overrides.startPeriodSeconds ?? ofImage?.startPeriodSeconds ?? 0
  const startupSeconds = initialDelaySeconds + startPeriodSeconds + periodSeconds * failureThreshold
  return { probe, startupMs: startupSeconds * 1_000 }
}

function toProbe(check: ImageHealthCheck): HealthCheck['probe'] {
  return {
    exec: { command: check.command },
    periodSeconds: Math.max(MIN_PERIOD_SECONDS, check.periodSeconds ?? DOCKER_DEFAULTS.periodSeconds),
    timeoutSeconds: check.timeoutSeconds ?? DOCKER_DEFAULTS.timeoutSeconds,
    failureThreshold: check.failureThreshold ?? DOCKER_DEFAULTS.failureThreshold,
    successThreshold: 1,
  }
}
